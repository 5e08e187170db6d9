package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// maxNote is the maximum length of an event's note, in bytes. The API server rejects more than 1024.
const maxNote = 1000

// announce writes the status before a step that changes something, so that the RaftCluster never appears ready while an
// operation is under way. For a PatchStatus step it only computes the status, because the step itself writes it.
func (r *Reconciler) announce(ctx context.Context, s *observe.Observation, step model.Step) error {
	if writesStatus(step) {
		r.describe(s, step)
		return nil
	}

	// Skip the write if the status already reports that this spec cannot be applied, or that the API server rejected
	// this step. Announcing each new attempt would make that message flicker.
	last := ptr.Deref(s.Cluster.Status.Operation, api.Operation{})
	repeated := step.Operation == "" || (last.Step == step.Kind() && last.Member == step.Member())
	rejected := repeated && shows(s.Cluster, api.ConditionProgressing, api.ReasonRequestRefused)
	invalid := shows(s.Cluster, api.ConditionStalled, api.ReasonInvalidSpec)
	if !step.Acts() || invalid || rejected {
		return nil
	}
	return r.report(ctx, s, step)
}

// shows reports whether the condition of the given kind has the given reason, and refers to the current generation of
// the spec.
func shows(c *api.RaftCluster, kind, reason string) bool {
	s := meta.FindStatusCondition(c.Status.Conditions, kind)
	return s != nil && s.Reason == reason && s.ObservedGeneration == c.Generation
}

// describe updates s.Cluster.Status in memory for step.
func (r *Reconciler) describe(s *observe.Observation, step model.Step) {
	plan.Describe(&s.Cluster.Status, s.Cluster.Generation, s.Want, s.Seen, step, time.Now())
	s.Cluster.Status.Selector = labels.SelectorFromSet(resource.ClusterLabel(s.Cluster)).String()
	s.Cluster.Status.Endpoint, s.Cluster.Status.ClientSecretName = resource.Endpoint(s.Cluster)
	s.Cluster.Status.RequestedRestore = s.Cluster.RequestedRestore()
}

// report computes the status for step, and writes it if it has changed. The write is conditional on the observed
// resource version, and after a conflict the operator reconciles again.
func (r *Reconciler) report(ctx context.Context, s *observe.Observation, step model.Step) error {
	before := s.Cluster.Status.DeepCopy()
	r.describe(s, step)
	if equality.Semantic.DeepEqual(*before, s.Cluster.Status) {
		return nil
	}

	written := s.Cluster.DeepCopy() // keep the response from replacing the spec on which the step is based
	if err := r.Actor.Objects.Status().Update(ctx, written); err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	s.Cluster.ResourceVersion, s.Cluster.Status = written.ResourceVersion, written.Status

	r.recordStatusChanges(ctx, s.Cluster, before, step)
	return nil
}

// recordStatusChanges logs the differences between before and the status of c, and records their events. Call it after
// every status write, because the next reconcile no longer sees the change. Do not call it before the write, because
// after a conflict the same change would be recorded twice.
func (r *Reconciler) recordStatusChanges(
	ctx context.Context, c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step,
) {
	logConditionChanges(logr.FromContextOrDiscard(ctx), before.Conditions, c.Status.Conditions)
	r.recordOperationChange(c, before, step)
	r.recordQuorumChange(c, before, step)
	r.recordArchiveFailure(c, before, step)
	r.recordOpening(c, before, step)
	r.recordTLSChanges(c, before.TLS)
	r.recordBackupChanges(c, before, step)
}

// recordBackupChanges records events for a new archive notice, for the start of pruning failures, and for the loss of
// the backup location or of the backup signing key.
func (r *Reconciler) recordBackupChanges(c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step) {
	if notice := archiveNotice(&c.Status); notice != "" && notice != archiveNotice(before) {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.EventArchiveNotice, step.Kind(), "%s",
			observe.Truncate(notice, maxNote))
	}

	pruning := meta.FindStatusCondition(c.Status.Conditions, api.PruningFailed)
	if pruning != nil && !meta.IsStatusConditionTrue(before.Conditions, api.PruningFailed) {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.PruningFailed, step.Kind(), "%s", pruning.Message)
	}

	isReplaced := func(s *api.RaftClusterStatus) bool {
		return meta.IsStatusConditionFalse(s.Conditions, api.ConditionOwnsBackupLocation)
	}
	if isReplaced(&c.Status) && !isReplaced(before) {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.ReasonNotLocationOwner, step.Kind(), "%s",
			meta.FindStatusCondition(c.Status.Conditions, api.ConditionOwnsBackupLocation).Message)
	}

	if old := before.Signing.PublicKey; old != "" && old != c.Status.Signing.PublicKey {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.EventSigningKeyChanged, syncAction,
			"Secret %s no longer has the key that signed the earlier backups: to restore them, keep its public key %s",
			resource.SigningSecretName(c), old)
	}
}

func archiveNotice(s *api.RaftClusterStatus) string {
	if s.Archive == nil {
		return ""
	}
	return s.Archive.Notice
}

// recordStep logs a step that was performed and records its event.
func (r *Reconciler) recordStep(ctx context.Context, c *api.RaftCluster, step model.Step) {
	log := logr.FromContextOrDiscard(ctx)
	if !step.Acts() {
		log.V(1).Info("nothing to do")
		return
	}

	message, fields := describeAction(step.Action)
	log.Info(message, fields...)

	if step.Event != "" {
		r.Events.Eventf(c, podReference(c, step.Member()), corev1.EventTypeNormal, step.Event, step.Kind(), "%s",
			observe.Truncate(step.Message, maxNote))
	}
}

// podReference returns a reference to the named Pod, or nil if name is empty. It is used as an event's related object,
// so that events about different Pods are recorded separately. Repeated events about the same objects are only counted,
// and their later messages are lost.
func podReference(c *api.RaftCluster, name string) runtime.Object {
	if name == "" {
		return nil
	}
	return &corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: c.Namespace, Name: name}
}

// recordOperationChange records events for the start of scaling, and for the start and the end of a rolling update.
func (r *Reconciler) recordOperationChange(c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step) {
	previous, current := before.Operation.Name(), c.Status.Operation.Name()
	if previous == current {
		return
	}
	record := func(reason, format string, args ...any) {
		r.Events.Eventf(c, nil, corev1.EventTypeNormal, reason, step.Kind(), format, args...)
	}

	switch current {
	case api.OperationScaleOut:
		record(api.EventScaleUp, "scaling out to %d members", c.DesiredReplicas())
	case api.OperationScaleIn:
		record(api.EventScaleDown, "scaling in to %d members", c.DesiredReplicas())
	case api.OperationRollingUpdate:
		record(api.EventRollingUpdateStarted, "updating the Pods to the new revision one by one")
	}
	if previous == api.OperationRollingUpdate && c.Status.UpdatedReplicas == c.Status.Replicas {
		record(api.EventRollingUpdateCompleted, "all Pods run the new revision")
	}
}

// recordQuorumChange records events when the quorum is lost and when it returns.
func (r *Reconciler) recordQuorumChange(c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step) {
	// Between QuorumLost and the return of the quorum, Available may be Unknown for a while.
	was := meta.FindStatusCondition(before.Conditions, api.ConditionAvailable)
	wasMissing := showsLostQuorum(before) || (was != nil && was.Reason == api.ReasonMemberUnreachable)

	switch {
	case !showsLostQuorum(before) && showsLostQuorum(&c.Status):
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.EventQuorumLost, step.Kind(), "%s",
			meta.FindStatusCondition(c.Status.Conditions, api.ConditionAvailable).Message)
	case wasMissing && meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionAvailable):
		r.Events.Eventf(c, nil, corev1.EventTypeNormal, api.EventQuorumRestored, step.Kind(),
			"the cluster has a quorum again")
	}
}

func showsLostQuorum(s *api.RaftClusterStatus) bool {
	available := meta.FindStatusCondition(s.Conditions, api.ConditionAvailable)
	return available != nil && available.Status == metav1.ConditionFalse &&
		api.ClassOf(available.Reason) == api.ClassNoQuorum
}

// recordOpening records an event when a promotion or a migration has opened the cluster to clients.
func (r *Reconciler) recordOpening(c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step) {
	if now := c.Status.Standby; before.Standby.IsActive() && now != nil && !now.IsActive() {
		r.Events.Eventf(c, nil, corev1.EventTypeNormal, api.EventPromoted, step.Kind(), "%s",
			observe.Truncate(now.Promotion, maxNote))
	}

	isComplete := func(m *api.MigrationStatus) bool { return m != nil && m.Phase == api.PhaseComplete }
	if isComplete(c.Status.Migration) && !isComplete(before.Migration) {
		r.Events.Eventf(c, nil, corev1.EventTypeNormal, api.EventMigrated, step.Kind(),
			"the source is frozen, and the cluster continues at revision %d", c.Status.Migration.Revision)
	}
}

// recordArchiveFailure records an event when archiving starts to fail.
func (r *Reconciler) recordArchiveFailure(c *api.RaftCluster, before *api.RaftClusterStatus, step model.Step) {
	fails := func(archiving *metav1.Condition) bool {
		return archiving != nil && archiving.Reason == api.ReasonArchiveFailing
	}

	now := meta.FindStatusCondition(c.Status.Conditions, api.ConditionArchiving)
	if fails(now) && !fails(meta.FindStatusCondition(before.Conditions, api.ConditionArchiving)) {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.EventArchiveFailing, step.Kind(), "%s", now.Message)
	}
}

// recordRevertedEdits records an event for each object in which step has reverted another field manager's edit.
func (r *Reconciler) recordRevertedEdits(s *observe.Observation, step model.Step) {
	if _, applies := step.Action.(model.ApplyObjects); !applies {
		return
	}

	for _, edit := range s.Edits {
		kind := edit.Object.GetObjectKind().GroupVersionKind().Kind
		r.Events.Eventf(s.Cluster, edit.Object, corev1.EventTypeWarning, api.EventEditReverted, step.Kind(),
			"%s %s: %s, and the operator has reverted it: change the RaftCluster instead",
			kind, edit.Object.GetName(), observe.Truncate(edit.Change, maxNote/2))
	}
}
