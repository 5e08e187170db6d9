package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the image has no time zones

	cron "github.com/netresearch/go-cron"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/resource"
)

// How many finished RaftBackups of one owner stay. The stored backups do not depend on them.
const (
	maxComplete = 30
	maxFailed   = 3
)

// scheduleInterval is the longest time between two reconciles of a schedule, for retries and in case the clock is
// corrected.
const scheduleInterval = time.Minute

// nameTime is the format of the time in the name of a RaftBackup.
const nameTime = "20060102150405"

// reconcileSchedule creates the RaftBackup that is due, unless another one is unfinished.
func (c *Controller) reconcileSchedule(ctx context.Context, key client.ObjectKey) (time.Duration, error) {
	s := &api.RaftBackupSchedule{}
	if err := c.Objects.Get(ctx, key, s); err != nil {
		return 0, err
	}
	if s.DeletionTimestamp != nil {
		return 0, nil
	}
	backups, err := c.history(ctx, s, api.LabelSchedule)
	if err != nil {
		return 0, err
	}

	before, now := s.Status.DeepCopy(), time.Now()
	ready := describeHistory(&s.Status, backups)
	last := cmp.Or(s.Status.LastScheduleTime, &s.CreationTimestamp).Time
	due, next, err := runs(s.Spec, last, now)

	s.Status.NextScheduleTime = nil
	switch {
	case err != nil:
		ready = notReady(api.ScheduleReasonInvalid, err.Error())
	case s.Spec.Suspend:
		ready = notReady(api.ScheduleReasonSuspended, "spec.suspend is true: no backups are taken")
	default:
		s.Status.NextScheduleTime = &metav1.Time{Time: next}
		if err := c.runIfDue(ctx, s, backups, due); err != nil {
			ready = notReady(api.BackupReasonFailed, err.Error())
		}
	}

	ready.ObservedGeneration = s.Generation
	meta.SetStatusCondition(&s.Status.Conditions, ready)
	if !equality.Semantic.DeepEqual(*before, s.Status) {
		if err := c.Objects.Status().Update(ctx, s); err != nil {
			return 0, err
		}
	}

	if next.IsZero() {
		return scheduleInterval, nil
	}
	return min(next.Sub(now), scheduleInterval), nil
}

// scheduled returns the condition Ready of a schedule that takes its backups.
func scheduled(message string) metav1.Condition {
	return metav1.Condition{
		Type:    api.ConditionReady,
		Status:  metav1.ConditionTrue,
		Reason:  api.ScheduleReasonScheduled,
		Message: message,
	}
}

func notReady(reason, message string) metav1.Condition {
	return metav1.Condition{Type: api.ConditionReady, Status: metav1.ConditionFalse, Reason: reason, Message: message}
}

// runs returns the latest run after last that is due, or the zero time, and the first run after now.
func runs(spec api.RaftBackupScheduleSpec, last, now time.Time) (due, next time.Time, err error) {
	schedule, err := parseSchedule(spec)
	if err != nil {
		return time.Time{}, time.Time{}, err
	}

	if last.Sub(now) > time.Minute { // the clock was wrong, so the age of the last backup is unknown
		due, last = now.Truncate(time.Second), now
	}
	// Skip most of a long pause, but not its latest run.
	for window := 24 * time.Hour; window < now.Sub(last)/2; window *= 2 {
		if from := now.Add(-window); !schedule.Next(from).After(now) {
			last = from
		}
	}

	for next = schedule.Next(last); !next.IsZero() && !next.After(now); next = schedule.Next(next) {
		due = next
	}
	if next.IsZero() {
		return time.Time{}, next, fmt.Errorf("schedule %q names a date that never comes: correct it", spec.Schedule)
	}
	return due, next, nil
}

// parseSchedule returns the schedule of a spec in its time zone. Its error is the message for the status.
func parseSchedule(spec api.RaftBackupScheduleSpec) (cron.Schedule, error) {
	zone, err := time.LoadLocation(spec.TimeZone)
	if err != nil || spec.TimeZone == "Local" {
		return nil, fmt.Errorf("timeZone %q is unknown: use a name such as Europe/Berlin", spec.TimeZone)
	}
	if strings.Contains(spec.Schedule, "TZ=") {
		return nil, fmt.Errorf("schedule %q names a time zone: set timeZone instead", spec.Schedule)
	}

	schedule, err := cron.ParseStandard(fmt.Sprintf("CRON_TZ=%s %s", zone, spec.Schedule))
	if err != nil {
		return nil, fmt.Errorf("schedule %q is invalid: %w; write it as minute, hour, day, month and weekday",
			spec.Schedule, err)
	}
	return schedule, nil
}

// runIfDue creates a RaftBackup. Its name is the same for a repeated attempt.
func (c *Controller) runIfDue(
	ctx context.Context,
	s *api.RaftBackupSchedule,
	backups []api.RaftBackup,
	due time.Time,
) error {
	if due.IsZero() || slices.ContainsFunc(backups, isUnfinished) {
		return nil
	}

	b := &api.RaftBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       s.Namespace,
			Name:            s.Name + "-" + due.UTC().Format(nameTime),
			Labels:          map[string]string{api.LabelSchedule: s.Name},
			OwnerReferences: []metav1.OwnerReference{resource.Controller(s, api.KindBackupSchedule)},
		},
		Spec: s.Spec.Backup,
	}
	if err := c.Objects.Create(ctx, b); client.IgnoreAlreadyExists(err) != nil {
		return fmt.Errorf("cannot create RaftBackup %s: %w", b.Name, err)
	}
	s.Status.LastScheduleTime = &metav1.Time{Time: due}
	return nil
}

func isUnfinished(b api.RaftBackup) bool { return !isComplete(&b) && !isFailed(&b) }

// describeHistory records the newest complete backup, and returns the condition Ready as the backups determine it.
func describeHistory(s *api.RaftBackupScheduleStatus, newestFirst []api.RaftBackup) metav1.Condition {
	ready := scheduled("no backup has finished yet")
	for _, b := range slices.Backward(newestFirst) {
		switch {
		case isComplete(&b):
			s.LastSuccessfulTime = b.Status.StartedAt
			s.LastSuccessfulBackup = b.Name
			s.Pruning = b.Status.Pruning
			ready = scheduled(fmt.Sprintf("RaftBackup %s is complete", b.Name))
		case isFailed(&b):
			ready = notReady(api.BackupReasonFailed, fmt.Sprintf("RaftBackup %s has failed: %s", b.Name, message(&b)))
		default:
			ready.Message += fmt.Sprintf("; RaftBackup %s is not finished: %s", b.Name, message(&b))
		}
	}
	return ready
}

// history returns the RaftBackups of an owner, the newest first. It deletes those that were pruned, and those beyond
// the limits. It reads from the API server, because the cache may lack a backup that was just created.
func (c *Controller) history(
	ctx context.Context,
	owner metav1.Object,
	label string,
) (kept []api.RaftBackup, err error) {
	list := &api.RaftBackupList{}
	labelled := client.MatchingLabels{label: owner.GetName()}
	if err := c.Live.List(ctx, list, client.InNamespace(owner.GetNamespace()), labelled); err != nil {
		return nil, err
	}
	slices.SortFunc(list.Items, func(a, b api.RaftBackup) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), strings.Compare(b.Name, a.Name))
	})

	var pruned []string
	complete, failed := 0, 0
	for _, b := range list.Items {
		if !metav1.IsControlledBy(&b, owner) {
			continue
		}
		pruned = append(pruned, b.Status.Pruned...)

		switch {
		case isUnfinished(b):
			kept = append(kept, b)
		case isComplete(&b) && complete < maxComplete && !slices.Contains(pruned, b.Name):
			complete++
			kept = append(kept, b)
		case isFailed(&b) && failed < maxFailed:
			failed++
			kept = append(kept, b)
		default:
			if err := c.Objects.Delete(ctx, &b); client.IgnoreNotFound(err) != nil {
				return nil, err
			}
		}
	}
	return kept, nil
}
