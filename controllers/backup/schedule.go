package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// This file reconciles RaftBackupSchedules. A schedule creates a RaftBackup whenever one is due, and deletes old
// RaftBackup objects. Its condition Ready reports whether the schedule is valid, BackingUp whether its backups succeed,
// and PruningFailed whether the latest of them has failed to prune.
//
// A RaftBackup is in one of four states. The first two are "unfinished":
//
//	pending    something blocks it from running; a newer backup replaces it
//	running    a newer backup waits for it
//	complete
//	failed
//
// A tool such as Velero restores objects without their status, and with a new creation time. Each RaftBackup therefore
// has a "record": an annotation with its original identity, creation time and final status.

// The number of finished RaftBackup objects that are kept per schedule. Deleting one does not delete the stored backup.
const (
	maxComplete = 30
	maxFailed   = 3
)

// scheduleInterval is the maximum interval between reconciles of a schedule. It provides retries, and limits the effect
// of clock corrections.
const scheduleInterval = time.Minute

// nameTime is the format of the timestamp in a scheduled RaftBackup's name.
const nameTime = "20060102150405"

// reconcileSchedule creates a RaftBackup if one is due and no other is running, and updates the schedule's status. It
// returns the delay until the next reconcile.
func (c *Controller) reconcileSchedule(ctx context.Context, key client.ObjectKey) (time.Duration, error) {
	s := &api.RaftBackupSchedule{}
	if err := c.Objects.Get(ctx, key, s); err != nil {
		return 0, err
	}
	if s.DeletionTimestamp != nil {
		return 0, nil
	}
	if c.hasOtherOperator(ctx, s.Namespace, s.Spec.Backup) {
		return scheduleInterval, nil
	}

	// Most reconciles have nothing to do. Only the others pay for an uncached list of the backups.
	if now := time.Now(); c.isIdle(ctx, s, now) {
		return nextReconcile(s, now), nil
	}

	backups, err := c.history(ctx, s)
	if err != nil {
		return 0, err
	}
	if err := c.failReplaced(ctx, backups); err != nil {
		return 0, err
	}

	before, now := s.Status.DeepCopy(), time.Now()
	c.advanceSchedule(ctx, s, backups, now)
	if !equality.Semantic.DeepEqual(*before, s.Status) {
		if err := c.Objects.Status().Update(ctx, s); err != nil {
			return 0, err
		}
	}

	return nextReconcile(s, now), nil
}

func nextReconcile(s *api.RaftBackupSchedule, now time.Time) time.Duration {
	if next := s.Status.NextScheduleTime; next != nil {
		return min(next.Sub(now), scheduleInterval)
	}
	return scheduleInterval
}

// isIdle reports whether a reconcile would write nothing, judging from the cache alone, which avoids API requests. If
// the cache is stale, its next update triggers another reconcile.
func (c *Controller) isIdle(ctx context.Context, s *api.RaftBackupSchedule, now time.Time) bool {
	if due, _, _ := runs(s.Spec, lastRun(s), now); !due.IsZero() && !s.Spec.Suspend {
		return false
	}
	backups, expired, err := listBackups(ctx, c.Objects, s)
	if err != nil || len(expired) > 0 || slices.ContainsFunc(backups, isUnfinished) {
		return false
	}

	next := s.DeepCopy()
	c.advanceSchedule(ctx, next, backups, now) // creates no backup, because none is due or pending
	return equality.Semantic.DeepEqual(s.Status, next.Status)
}

// advanceSchedule creates a RaftBackup if one is needed, and computes the status.
func (c *Controller) advanceSchedule(
	ctx context.Context, s *api.RaftBackupSchedule, newestFirst []api.RaftBackup, now time.Time,
) {
	recordHistory(&s.Status, newestFirst)
	backingUp := c.runIfDue(ctx, s, newestFirst, now)
	ready := readiness(backingUp)

	s.Status.ObservedGeneration = s.Generation
	backingUp.ObservedGeneration = s.Generation
	ready.ObservedGeneration = s.Generation
	meta.SetStatusCondition(&s.Status.Conditions, ready)
	meta.SetStatusCondition(&s.Status.Conditions, backingUp)
	setOrRemove(&s.Status.Conditions, api.ConditionStalled, ready.Status == metav1.ConditionFalse, ready)
	reportPruning(s, newestFirst)
}

// reportPruning copies the condition PruningFailed from the newest complete backup to the schedule.
func reportPruning(s *api.RaftBackupSchedule, newestFirst []api.RaftBackup) {
	i := slices.IndexFunc(newestFirst, func(b api.RaftBackup) bool { return isComplete(&b) })
	if i < 0 {
		return
	}

	b := &newestFirst[i]
	failed := meta.IsStatusConditionTrue(b.Status.Conditions, api.PruningFailed)
	setOrRemove(&s.Status.Conditions, api.PruningFailed, failed, metav1.Condition{
		Reason:             api.PruningFailed,
		Message:            fmt.Sprintf("pruning after RaftBackup %s has failed: %s", b.Name, b.Status.Pruning),
		ObservedGeneration: s.Generation,
	})
}

// readiness derives the Ready condition from the BackingUp condition. Ready is False only for an invalid schedule.
func readiness(backingUp metav1.Condition) metav1.Condition {
	ready := backingUp
	switch backingUp.Reason {
	case api.ScheduleReasonInvalid: // stays False, with the same message
	case api.ScheduleReasonSuspended:
		ready.Status = metav1.ConditionTrue
	default:
		ready = scheduled("the schedule is in effect; the BackingUp condition reports whether its backups succeed")
	}

	ready.Type = api.ConditionReady
	return ready
}

// lastRun returns the time of the last scheduled run, or the schedule's creation time if it has never run.
func lastRun(s *api.RaftBackupSchedule) time.Time {
	return cmp.Or(s.Status.LastScheduleTime, &s.CreationTimestamp).Time
}

// runIfDue creates a RaftBackup if one is needed, sets the times in the status, and returns the BackingUp condition.
// The first matching row applies:
//
//	a run is due   existing backups                         action
//	yes            an earlier backup is running             none; the run stays due
//	yes            any other                                create the backup for the due time
//	no             the newest is pending with an old spec   create a backup now, with the current spec
//
// A pending backup that is overtaken in this way is marked as failed by the next reconcile (failReplaced).
func (c *Controller) runIfDue(
	ctx context.Context,
	s *api.RaftBackupSchedule,
	newestFirst []api.RaftBackup,
	now time.Time,
) metav1.Condition {
	// due is the latest scheduled time that has passed since the last run, or zero if no backup is due.
	s.Status.NextScheduleTime = nil
	due, next, err := runs(s.Spec, lastRun(s), now)
	if err != nil {
		return notBackingUp(api.ScheduleReasonInvalid, err.Error())
	}
	if s.Spec.Suspend {
		return notBackingUp(api.ScheduleReasonSuspended, "spec.suspend is true: no backups are taken")
	}
	if c.isStandby(ctx, s.Namespace, s.Spec.Backup) {
		return notBackingUp(api.ScheduleReasonSuspended,
			"the cluster is a standby: backups begin with its promotion or cut-over")
	}
	s.Status.NextScheduleTime = &metav1.Time{Time: next}

	isDue := !due.IsZero()
	running := slices.IndexFunc(newestFirst, func(b api.RaftBackup) bool { return isUnfinished(b) && !isPending(&b) })
	// The running backup can be the due one, if a previous reconcile created it and then failed to update the status.
	waitsForEarlier := isDue && running >= 0 && newestFirst[running].Name != backupName(s, due)
	switch {
	case waitsForEarlier:
		b := &newestFirst[running]
		why := fmt.Sprintf("the backup scheduled for %s is waiting for RaftBackup %s to finish: %s",
			due.UTC().Format(time.RFC3339), b.Name, message(b))
		return notBackingUp(api.ScheduleReasonOverdue, why)
	case isDue:
		if err = c.createBackup(ctx, s, due); err == nil {
			s.Status.LastScheduleTime = &metav1.Time{Time: due}
		}
	case len(newestFirst) > 0 && needsNewSpec(s, &newestFirst[0]):
		err = c.createBackup(ctx, s, now)
	}
	if err != nil {
		return notBackingUp(api.ScheduleReasonBlocked, err.Error())
	}

	if _, err := c.usableCluster(ctx, s.Namespace, s.Spec.Backup); err != nil {
		return notBackingUp(api.ScheduleReasonClusterUnavailable, "no backup can be taken: "+err.Error())
	}

	backingUp := outcome(newestFirst)
	if backingUp.Reason == api.BackupReasonFailed {
		if name := c.repeatedByHand(ctx, s); name != "" {
			return scheduled(fmt.Sprintf("RaftBackup %s has failed, and RaftBackup %s with the same spec is complete",
				s.Status.LastFailedBackup, name))
		}
	}
	return backingUp
}

// repeatedByHand looks for a complete RaftBackup that has the same spec as the schedule's backups and is newer than the
// last failure. Such a backup proves that the cause of the failure is fixed. It returns the name, or "" if there is
// none.
func (c *Controller) repeatedByHand(ctx context.Context, s *api.RaftBackupSchedule) string {
	list := &api.RaftBackupList{}
	if err := c.Objects.List(ctx, list, client.InNamespace(s.Namespace)); err != nil {
		return "" // keep reporting the failure until the next reconcile
	}

	var names []string
	for _, b := range list.Items {
		isNewer := s.Status.LastFailedTime.Before(b.Status.StartTime)
		if isComplete(&b) && isNewer && equality.Semantic.DeepEqual(b.Spec, s.Spec.Backup) {
			names = append(names, b.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return slices.Min(names) // deterministic, unlike the order of the list
}

// needsNewSpec reports whether b is pending and was created from an older spec of the schedule. The old spec may be
// what blocks it, so it should be replaced.
func needsNewSpec(s *api.RaftBackupSchedule, b *api.RaftBackup) bool {
	created, _ := strconv.ParseInt(b.Annotations[api.AnnotationScheduleGeneration], 10, 64) // 0 if missing, so older
	return isPending(b) && created < s.Generation
}

// backupName returns the name of the RaftBackup for the run at the given time. It is deterministic, so that retries do
// not create duplicates.
func backupName(s *api.RaftBackupSchedule, at time.Time) string {
	return s.Name + "-" + at.UTC().Format(nameTime)
}

// hasScheduledName reports whether b's name has the form that backupName produces for the schedule.
func hasScheduledName(s *api.RaftBackupSchedule, b *api.RaftBackup) bool {
	at, hasPrefix := strings.CutPrefix(b.Name, s.Name+"-")
	_, err := time.Parse(nameTime, at)
	return hasPrefix && err == nil
}

// isOldRun reports whether b is an old RaftBackup that someone has applied again without its record. Such a backup must
// not prune, or count as one of the schedule's runs. Names end with a timestamp, so they sort by time:
//
//	last success  last run  b      old?
//	12:00         13:00     11:00  yes
//	12:00         13:00     12:00  yes: it has already succeeded
//	12:00         13:00     13:00  no
//	12:00         11:30     11:30  no: after an edit of the schedule, a new run can precede the last success
func isOldRun(s *api.RaftBackupSchedule, b *api.RaftBackup) bool {
	last := s.Status.LastSuccessfulBackup
	return b.Name == last || b.Name < min(last, backupName(s, lastRun(s)))
}

// belongsTo reports whether b, which has the schedule's label, is part of the schedule's history. The label alone
// proves nothing, because anyone can copy it.
func belongsTo(s *api.RaftBackupSchedule, b *api.RaftBackup) bool {
	r, _ := recordOf(b)
	if r.Unscheduled { // the backup reconciler found that the schedule did not request b
		return false
	}
	if metav1.GetControllerOf(b) != nil {
		return metav1.IsControlledBy(b, s)
	}
	// A RaftBackup that was restored together with the schedule has no owner reference. Recognize it by its name and
	// its record.
	return hasScheduledName(s, b) && r.Namespace == b.Namespace && !isUnfinished(*b)
}

// createBackup creates the RaftBackup for the run at the given time, unless it already exists.
func (c *Controller) createBackup(ctx context.Context, s *api.RaftBackupSchedule, at time.Time) error {
	cluster, _ := c.usableCluster(ctx, s.Namespace, s.Spec.Backup) // the RaftBackup will report the error
	if cluster == nil {
		cluster = &api.RaftCluster{}
		cluster.Namespace, cluster.Name = s.Namespace, s.Spec.Backup.ClusterName
	}

	b := &api.RaftBackup{ObjectMeta: resource.BackupMeta(cluster, backupName(s, at)), Spec: s.Spec.Backup}
	b.Labels[api.LabelSchedule] = s.Name
	b.Annotations[api.AnnotationScheduleGeneration] = fmt.Sprint(s.Generation)
	b.OwnerReferences = []metav1.OwnerReference{resource.Controller(s, api.KindBackupSchedule)}
	if err := c.Objects.Create(ctx, b); client.IgnoreAlreadyExists(err) != nil {
		return fmt.Errorf("cannot create RaftBackup %s: %w", b.Name, err)
	}
	return nil
}

// failReplaced marks pending backups as failed if a newer backup exists. The backup reconciler then deletes their Jobs.
func (c *Controller) failReplaced(ctx context.Context, newestFirst []api.RaftBackup) error {
	for i := 1; i < len(newestFirst); i++ {
		b := &newestFirst[i]
		if !isPending(b) {
			continue
		}

		setState(b, api.BackupReasonFailed,
			fmt.Sprintf("replaced by RaftBackup %s, because it could not run: %s", newestFirst[i-1].Name, message(b)))
		if err := c.Objects.Status().Update(ctx, b); err != nil {
			return err
		}
		c.recordEnd(b)
	}
	return nil
}

// recordHistory records the newest complete backup in the status, and counts the failures that are not counted yet. It
// goes from the oldest backup to the newest, so LastFailedTime and LastFailedBackup tell how far earlier calls have
// counted.
func recordHistory(s *api.RaftBackupScheduleStatus, newestFirst []api.RaftBackup) {
	for _, b := range slices.Backward(newestFirst) {
		// Timestamps have a resolution of one second, so break ties by name, as listBackups does.
		alreadyCounted := s.LastFailedTime != nil &&
			cmp.Or(b.CreationTimestamp.Compare(s.LastFailedTime.Time), strings.Compare(b.Name, s.LastFailedBackup)) <= 0
		switch {
		case isComplete(&b):
			s.LastSuccessfulTime = b.Status.StartTime
			s.LastSuccessfulBackup = b.Name
			s.Pruning = b.Status.Pruning
		case isFailed(&b) && !alreadyCounted:
			s.FailedBackups++
			s.LastFailedTime = &b.CreationTimestamp
			s.LastFailedBackup = b.Name
		}
	}
}

// outcome derives the BackingUp condition from the schedule's backups. The newest finished or pending backup decides.
func outcome(newestFirst []api.RaftBackup) metav1.Condition {
	backingUp := scheduled("no backup has finished yet")
	// Go from the oldest backup to the newest, so that newer backups overwrite the condition.
	for _, b := range slices.Backward(newestFirst) {
		switch {
		case isComplete(&b):
			backingUp = scheduled(fmt.Sprintf("RaftBackup %s is complete", b.Name))
		case isFailed(&b):
			why := fmt.Sprintf("RaftBackup %s has failed: %s", b.Name, message(&b))
			backingUp = notBackingUp(api.BackupReasonFailed, why)
		case isPending(&b):
			why := fmt.Sprintf("RaftBackup %s is pending: %s", b.Name, message(&b))
			backingUp = notBackingUp(api.ScheduleReasonBlocked, why)
		default: // running: it has no outcome yet, so it only adds to the message
			backingUp.Message += fmt.Sprintf("; RaftBackup %s is not finished: %s", b.Name, message(&b))
		}
	}
	return backingUp
}

// scheduled returns a BackingUp condition that is True.
func scheduled(message string) metav1.Condition {
	return metav1.Condition{
		Type:    api.ScheduleBackingUp,
		Status:  metav1.ConditionTrue,
		Reason:  api.ScheduleReasonScheduled,
		Message: message,
	}
}

func notBackingUp(reason, message string) metav1.Condition {
	return metav1.Condition{
		Type:    api.ScheduleBackingUp,
		Status:  metav1.ConditionFalse,
		Reason:  reason,
		Message: message,
	}
}

// history returns the schedule's RaftBackups, newest first. It deletes the RaftBackups whose stored backups were
// pruned, and those beyond maxComplete and maxFailed. It bypasses the cache, which may lack a backup that was just
// created.
func (c *Controller) history(ctx context.Context, owner *api.RaftBackupSchedule) ([]api.RaftBackup, error) {
	kept, expired, err := listBackups(ctx, c.Live, owner)
	if err != nil {
		return nil, err
	}

	for _, b := range expired {
		if err := c.Objects.Delete(ctx, &b, client.Preconditions{UID: &b.UID}); client.IgnoreNotFound(err) != nil {
			return nil, err
		}
	}
	return kept, nil
}

// listBackups splits the schedule's RaftBackups into those to keep and those to delete, both sorted newest first.
func listBackups(
	ctx context.Context, from client.Reader, owner *api.RaftBackupSchedule,
) (kept, expired []api.RaftBackup, err error) {
	list := &api.RaftBackupList{}
	labelled := client.MatchingLabels{api.LabelSchedule: owner.Name}
	if err := from.List(ctx, list, client.InNamespace(owner.Namespace), labelled); err != nil {
		return nil, nil, err
	}

	// Use the original creation times, because restored RaftBackups are recreated in arbitrary order.
	for i := range list.Items {
		if r, exists := recordOf(&list.Items[i]); exists {
			list.Items[i].CreationTimestamp = r.CreatedAt
		}
	}
	slices.SortFunc(list.Items, func(a, b api.RaftBackup) int {
		return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), strings.Compare(b.Name, a.Name))
	})

	// A backup's status lists the older backups that it has pruned. The loop goes from the newest to the oldest, so it
	// knows that a backup was pruned before it reaches that backup.
	var pruned []string
	complete, failed := 0, 0
	for _, b := range list.Items {
		if !belongsTo(owner, &b) {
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
			expired = append(expired, b)
		}
	}
	return kept, expired, nil
}
