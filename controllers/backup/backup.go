package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// A RaftBackup is performed by a Job. Tools such as Velero recreate a RaftBackup without its status, and it must not
// run again then. The controller therefore keeps a copy of the backup's identity and final status in an annotation,
// called its record (see record.go).

// jobInterval is the polling interval for an unfinished backup.
const jobInterval = 2 * time.Second

// maxMessage is the maximum length of an error in a condition or an event, in bytes.
const maxMessage = 1000

func isComplete(b *api.RaftBackup) bool {
	return meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete)
}

func isFailed(b *api.RaftBackup) bool {
	return meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupFailed)
}

func isUnfinished(b api.RaftBackup) bool { return !isComplete(&b) && !isFailed(&b) }

// isPending reports whether the backup is blocked from running.
func isPending(b *api.RaftBackup) bool {
	c := meta.FindStatusCondition(b.Status.Conditions, api.BackupComplete)
	return c != nil && c.Reason == api.BackupReasonPending
}

// message returns the backup's progress or outcome, from its Complete condition.
func message(b *api.RaftBackup) string {
	if c := meta.FindStatusCondition(b.Status.Conditions, api.BackupComplete); c != nil {
		return c.Message
	}
	return "the backup has not started"
}

// reconcileBackup creates the backup's Job, and copies the Job's outcome to the status. It returns the delay until the
// next reconcile, or 0 for none.
func (c *Controller) reconcileBackup(ctx context.Context, key client.ObjectKey) (time.Duration, error) {
	b := &api.RaftBackup{}
	if err := c.Live.Get(ctx, key, b); err != nil { // bypass the cache: a stale status could rerun the Job
		return 0, err
	}
	if b.DeletionTimestamp != nil {
		return 0, nil
	}
	if c.hasOtherOperator(ctx, b.Namespace, b.Spec) {
		if isUnfinished(*b) { // the cluster may move to this operator before the backup finishes
			return jobInterval, nil
		}
		return 0, nil
	}

	// If the record shows that this backup has run before, endAsRecorded puts a final status into b.
	if isUnfinished(*b) && endAsRecorded(b) {
		return 0, c.Objects.Status().Update(ctx, b)
	}

	// A read error does not end the reconcile: an unfinished backup shows it in its status.
	job, err := observe.Job(ctx, c.Live, b, resource.BackupJobName(b))
	if !isUnfinished(*b) {
		// A finished backup only needs its Job retired and its record completed. If it has no record yet, it counts as
		// unscheduled unless it has an owner.
		return 0, errors.Join(err, c.retireJob(ctx, b, job), c.saveRecord(ctx, b, metav1.GetControllerOf(b) == nil))
	}

	before := b.Status.DeepCopy()
	c.advance(ctx, b, job, err)
	if equality.Semantic.DeepEqual(*before, b.Status) {
		return jobInterval, nil
	}
	if err := c.Objects.Status().Update(ctx, b); err != nil {
		return 0, err
	}

	c.recordEnd(b)
	return jobInterval, nil
}

// retireJob deletes the Job of a finished backup. A failed Job is kept for its log, but is suspended. Otherwise only
// its status would show that it has finished, and a restored copy of the Job would run and prune again.
func (c *Controller) retireJob(ctx context.Context, b *api.RaftBackup, job *model.Job) error {
	switch {
	case job == nil || job.Foreign || job.Terminating:
		return nil
	case !job.Failed:
		return act.DeleteJob(ctx, c.Objects, b.Namespace, *job)
	}
	return act.SuspendJob(ctx, c.Objects, b.Namespace, *job)
}

// recordEnd records an event if the backup has finished, and another one for each part that has failed.
func (c *Controller) recordEnd(b *api.RaftBackup) {
	switch {
	case isComplete(b):
		c.Events.Eventf(b, nil, corev1.EventTypeNormal, api.BackupReasonSucceeded, "Backup", "%s",
			observe.Truncate(message(b), maxMessage))
	case isFailed(b):
		c.Events.Eventf(b, nil, corev1.EventTypeWarning, api.BackupReasonFailed, "Backup", "%s",
			observe.Truncate(message(b), maxMessage))
	}

	if failed := meta.FindStatusCondition(b.Status.Conditions, api.PruningFailed); failed != nil {
		c.Events.Eventf(b, nil, corev1.EventTypeWarning, api.PruningFailed, "Prune", "%s",
			observe.Truncate(failed.Message, maxMessage))
	}
	if unproven := meta.FindStatusCondition(b.Status.Conditions, api.ArchiveUnproven); unproven != nil {
		c.Events.Eventf(b, nil, corev1.EventTypeWarning, api.ArchiveUnproven, "Verify", "%s",
			observe.Truncate(unproven.Message, maxMessage))
	}
}

// advance updates the status of an unfinished backup, and creates its Job if there is none. readErr is the error from
// reading the Job.
func (c *Controller) advance(ctx context.Context, b *api.RaftBackup, job *model.Job, readErr error) {
	deadline := b.Spec.Timeout.Or(0)
	switch {
	case job != nil && job.Succeeded:
		setResult(b, job.Result)
		b.Status.PublicKey = job.PublicKey
	case job != nil && job.Failed:
		setState(b, api.BackupReasonFailed, job.Problem)
	case readErr != nil:
		setState(b, api.BackupReasonPending, "cannot read its Job: "+readErr.Error())
	case time.Since(b.CreationTimestamp.Time) > deadline:
		setState(b, api.BackupReasonFailed,
			fmt.Sprintf("not complete after %s (timeout): %s", deadline, message(b)))
	case job == nil:
		if err := c.createJob(ctx, b); err != nil {
			setState(b, api.BackupReasonPending, observe.Truncate(err.Error(), maxMessage))
		}
	case job.Foreign:
		// A Job with this name exists, but belongs to something else.
		setState(b, api.BackupReasonPending, job.Problem)
	case job.Blocked != "" && b.Spec.Verify:
		setState(b, api.BackupReasonPending, fmt.Sprintf("Job %s cannot run: %s; if it lacks storage, "+
			"check size and storageClassName in verifyStorage", job.Name, job.Blocked))
	case job.Blocked != "":
		setState(b, api.BackupReasonPending, fmt.Sprintf("Job %s cannot run: %s", job.Name, job.Blocked))
	case job.Problem != "":
		setState(b, api.BackupReasonRunning, fmt.Sprintf("Job %s has not succeeded yet: %s", job.Name, job.Problem))
	default:
		setState(b, api.BackupReasonRunning,
			fmt.Sprintf("see its progress with: kubectl logs -n %s job/%s", b.Namespace, job.Name))
	}
}

// createJob creates the backup's Job once the cluster is available. The error is used as the status message.
func (c *Controller) createJob(ctx context.Context, b *api.RaftBackup) error {
	cluster, err := c.usableCluster(ctx, b.Namespace, b.Spec)
	if err != nil {
		return fmt.Errorf("waiting for its cluster: %w", err)
	}

	// completed is a copy of b whose spec includes the cluster's defaults. It is only used to build the Job.
	completed := b.DeepCopy()
	completed.Spec = withDefaultsOf(cluster, b.Spec)
	if !equality.Semantic.DeepEqual(b.Status.Target, completed.Spec.Target) {
		// A restore locates the backup through status.target. Store that field first, and create the Job in the next
		// reconcile.
		b.Status.Target = completed.Spec.Target
		return nil
	}

	schedule := &api.RaftBackupSchedule{}
	if name := b.Labels[api.LabelSchedule]; name != "" {
		err := c.Objects.Get(ctx, client.ObjectKey{Namespace: b.Namespace, Name: name}, schedule)
		if client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	unscheduled := !metav1.IsControlledBy(b, schedule) || !hasScheduledName(schedule, b) || isOldRun(schedule, b)
	if unscheduled {
		// Anyone can copy the schedule label. A backup that the schedule did not request must neither prune, nor count
		// towards the schedule's retention.
		delete(completed.Labels, api.LabelSchedule)
	}

	if err := c.saveRecord(ctx, b, unscheduled); err != nil {
		return err
	}
	job := resource.BackupJob(completed, schedule.Spec.Keep, cluster, c.Defaults)
	if err := c.Objects.Create(ctx, job, client.FieldOwner(resource.FieldOwner)); err != nil {
		return fmt.Errorf("cannot create Job %s: %w", job.Name, err)
	}
	setState(b, api.BackupReasonRunning, "created Job "+job.Name)
	return nil
}

// setState sets all of the backup's conditions according to reason.
func setState(b *api.RaftBackup, reason, message string) {
	c := metav1.Condition{
		Type:               api.BackupComplete,
		Status:             metav1.ConditionFalse,
		Reason:             reason,
		Message:            message,
		ObservedGeneration: b.Generation,
	}
	if reason == api.BackupReasonSucceeded {
		c.Status = metav1.ConditionTrue
	}
	b.Status.ObservedGeneration = b.Generation
	meta.SetStatusCondition(&b.Status.Conditions, c)

	ended := reason == api.BackupReasonSucceeded || reason == api.BackupReasonFailed
	setOrRemove(&b.Status.Conditions, api.ConditionReconciling, !ended, c)
	setOrRemove(&b.Status.Conditions, api.BackupFailed, reason == api.BackupReasonFailed, c)
	setOrRemove(&b.Status.Conditions, api.ConditionStalled, reason == api.BackupReasonFailed, c)
}

// setOrRemove maintains a condition that is present only while it is True. The reason and message are copied from from.
func setOrRemove(conditions *[]metav1.Condition, kind string, is bool, from metav1.Condition) {
	if !is {
		meta.RemoveStatusCondition(conditions, kind)
		return
	}
	from.Type, from.Status = kind, metav1.ConditionTrue
	meta.SetStatusCondition(conditions, from)
}

// setResult marks the backup as complete. r is empty if the Job's Pod was deleted before its result could be read.
func setResult(b *api.RaftBackup, r admin.JobResult) {
	s := &b.Status
	s.ClusterID = r.ClusterID
	s.Branch = r.Branch
	s.Revision = r.Revision
	s.Location = r.Location
	s.SizeBytes = r.Bytes
	s.SHA256 = r.SHA256
	s.Verified = r.Verified
	s.ArchiveProof = r.ArchiveProof
	s.Pruning = r.Pruning
	s.Pruned = r.Pruned
	s.Warnings = r.Warnings
	s.StartTime = new(metav1.NewTime(cmp.Or(r.Started, b.CreationTimestamp.Time)))
	setOrRemove(&s.Conditions, api.PruningFailed, r.PruningFailed, metav1.Condition{
		Reason:             api.PruningFailed,
		Message:            r.Pruning,
		ObservedGeneration: b.Generation,
	})
	setOrRemove(&s.Conditions, api.ArchiveUnproven, r.ArchiveProblem != "", metav1.Condition{
		Reason:             api.ArchiveUnproven,
		Message:            r.ArchiveProblem,
		ObservedGeneration: b.Generation,
	})

	if r.Location == "" {
		setState(b, api.BackupReasonSucceeded,
			"the backup is complete, but its Pod no longer exists; for details, "+
				"run raftsman backup list --from LOCATION")
		return
	}
	s.Duration = r.Finished.Sub(r.Started).Round(100 * time.Millisecond).String()
	stored := fmt.Sprintf("revision %d is stored in %s", r.Revision, r.Location)
	if r.ArchiveProblem != "" {
		stored += ", but " + r.ArchiveProblem
	}
	setState(b, api.BackupReasonSucceeded, strings.Join(append([]string{stored}, r.Warnings...), "; "))
}
