package plan

import (
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Step is the next action of the operator, with its reason.
type Step struct {
	Action Action
	// Reason is one of the reasons of package v1beta1. Message is the text for the log, the event and the condition.
	Reason, Message string
	// Stalled is the reason of the Stalled condition if a person must act; empty otherwise.
	Stalled string
	// Refusal is why the version in the spec is not rolled out or an object cannot be applied; empty otherwise. The
	// step itself may concern something else.
	Refusal string
	// Operation is the operation that this step belongs to; empty for none.
	Operation api.OperationType
	// Event is the reason of the event to record after the step; empty for none.
	Event string
	// Recreates is what must be possible to create before the action may be performed.
	Recreates Recreation
}

// Action is one of the types below. Each of them changes one thing. Fields of type Pod, Claim and StatefulSet are the
// objects on which the action was planned: package act performs it only if they have not changed.
type Action any

// None does nothing: everything is as it should be, or nothing may be changed.
type None struct{}

// Wait does nothing while something is in progress that needs no action. Member is the member that the next action will
// concern; empty if there is none.
type Wait struct{ Member string }

// ApplyObjects applies all objects of the RaftCluster with the given image and sizes. StatefulSet is nil if there is
// none. Outdated are the objects that need it, each with the reason. Storage is the volume size in the template.
type ApplyObjects struct {
	StatefulSet            *StatefulSet
	Image                  string
	Replicas, MinAvailable int32
	Storage                resource.Quantity
	Outdated               []OutdatedObject
}

// ScaleStatefulSet sets only the replicas of the StatefulSet.
type ScaleStatefulSet struct {
	StatefulSet *StatefulSet
	Replicas    int32
}

// SetMinAvailable sets minAvailable of the PodDisruptionBudget.
type SetMinAvailable struct{ MinAvailable int32 }

// PatchStatus changes only the state that is persisted in status. Zero fields stay as they are.
type PatchStatus struct {
	// BootstrapMember is the ID of the member on which a new cluster will be bootstrapped. The ID of that cluster
	// follows from it, see ClusterIDFor.
	BootstrapMember string
	// NewCluster draws the ID of a cluster that a restore creates before any member has started.
	NewCluster bool
	// AdoptCluster is the ID of an existing cluster to which the members already belong. A restore or a
	// migration is skipped then.
	AdoptCluster string
	// AbandonCluster removes the ID of a cluster that has never served clients, so that a new cluster is bootstrapped.
	AbandonCluster bool
	// Initialized persists that the cluster once had all its voters or, when it is adopted, that it has served clients.
	Initialized bool
	// Hibernated is the number of Pods before hibernation; 0 ends the hibernation.
	Hibernated *int32
	// Restore and Recovery replace these parts of the status, or remove them if they have no phase. A recovery that
	// enters the phase Stopping gets a new random cluster ID, which replaces the old ID when it enters Starting.
	Restore  *api.RestoreStatus
	Recovery *api.RecoveryStatus
	// InPlace replaces status.restoreInPlace. The cluster ID follows it, see api.RestoreInPlaceStatus.Clusters.
	InPlace *api.RestoreInPlaceStatus
	// AbandonedClusters are the IDs that a lost status had.
	AbandonedClusters []string
	// Image, DeferredImage, Upgrade and Rollout replace these parts of the status.
	Image         string
	DeferredImage string
	Upgrade       *api.UpgradeStatus
	Rollout       *api.RolloutStatus
	// UnlessBlocked permits the write only while no rollout of another cluster blocks, see queue.go.
	UnlessBlocked bool
}

// RunJob creates a Job on the volume of a stopped member: for a restore, or without Restore for the recovery in
// status. Key identifies its task.
type RunJob struct {
	Member, Image, Key string
	Restore            *api.RestoreSpec
}

// DeleteJob deletes a Job with its Pods.
type DeleteJob struct{ Job Job }

// RequestMigration requests the member in Pod to copy another cluster. Without a Source it cancels that.
type RequestMigration struct {
	Pod     Pod
	Source  *admin.Source
	CutOver bool
}

// BootstrapCluster requests the member in Pod to bootstrap the cluster.
type BootstrapCluster struct{ Pod Pod }

// ChangeMembership requests one membership change from the leader, based on the configuration at Index. It adds
// learners, promotes learners and removes members, the last two by ID.
type ChangeMembership struct {
	Leader          Pod
	Index           uint64
	Add             []admin.Member
	Promote, Remove []string
}

// TransferLeadership requests the leader to transfer leadership to the member in the Pod To.
type TransferLeadership struct{ Leader, To Pod }

// OpenToClients requests the leader to open the cluster to clients.
type OpenToClients struct{ Leader Pod }

// FinalizeUpgrade requests the leader to raise the cluster version.
type FinalizeUpgrade struct {
	Leader  Pod
	Version string
}

// SetAccess requests the member in Pod to set the users of spec.access, and to enable or disable authentication.
type SetAccess struct {
	Pod    Pod
	Access admin.Access
}

// AnnotateClaim records in the annotations of a claim the ID of the member whose data it holds.
type AnnotateClaim struct {
	Claim    Claim
	MemberID string
}

// SetClaimOwner sets the owner and the labels of a claim, so that it is deleted with the RaftCluster or not, as the
// spec says.
type SetClaimOwner struct{ Claim Claim }

// EvictPod evicts a Pod, subject to the PodDisruptionBudget.
type EvictPod struct {
	Pod         Pod
	StatefulSet *StatefulSet
}

// DeletePod deletes a Pod that has no healthy member, or whose disruption no budget could allow. With Force it does
// not wait for the kubelet to confirm that the Pod has stopped.
type DeletePod struct {
	Pod         Pod
	StatefulSet *StatefulSet
	Force       bool
}

// DeleteClaim deletes a claim and the data on it. Pod is the Pod that still uses it; nil if no Pod may use it any more.
type DeleteClaim struct {
	Claim Claim
	Pod   *Pod
}

// DeleteEmptyClaim deletes a claim as long as it has no volume.
type DeleteEmptyClaim struct{ Claim Claim }

// CreateClaim creates the claim of a member that has no Pod.
type CreateClaim struct {
	Member string
	Size   resource.Quantity
	// ForJob reports that a Job needs the claim. Otherwise the StatefulSet would create it, too.
	ForJob bool
}

// ExpandClaim raises the requested size of a claim.
type ExpandClaim struct {
	Claim Claim
	Size  resource.Quantity
}

// ModifyClaim sets the VolumeAttributesClass of a bound claim.
type ModifyClaim struct {
	Claim           Claim
	AttributesClass string
}

// RecreateStatefulSet deletes the StatefulSet without its Pods and claims. A later ApplyObjects creates it again.
type RecreateStatefulSet struct{ StatefulSet *StatefulSet }

// Kind returns the name of the action for status, events, logs and metrics: the name of its type.
func (s Step) Kind() string { return reflect.TypeOf(s.Action).Name() }

// Done reports whether there is nothing to do and nothing to wait for: the next reconcile may wait for the poll
// interval.
func (s Step) Done() bool { return s.Action == None{} }

// healthy reports whether the step would report the cluster as running and as desired.
func (s Step) healthy() bool { return s.Done() && s.Reason == api.ReasonQuorumHealthy }

// Waiting reports whether the step waits for something in progress.
func (s Step) Waiting() bool {
	_, ok := s.Action.(Wait)
	return ok
}

// withWait returns a copy of s that waits instead of acting, with the given message and no event.
func (s Step) withWait(format string, args ...any) Step {
	s.Action = Wait{s.Member()}
	s.Event = ""
	s.Message = fmt.Sprintf(format, args...)
	return s
}

// wait is withWait for the return statement of a rule. The second result is always true, so the later rules do not run.
func (s Step) wait(format string, args ...any) (Step, bool) { return s.withWait(format, args...), true }

// Acts reports whether the step changes something outside the operator.
func (s Step) Acts() bool { return !s.Done() && !s.Waiting() }

// Member returns the name of the member that the action concerns, of several the first; empty for none.
func (s Step) Member() string {
	switch a := s.Action.(type) {
	case Wait:
		return a.Member
	case BootstrapCluster:
		return a.Pod.Name
	case RunJob:
		return a.Member
	case CreateClaim:
		return a.Member
	case RequestMigration:
		return a.Pod.Name
	case ChangeMembership:
		if len(a.Add) > 0 {
			return a.Add[0].Name
		}
		for _, id := range slices.Concat(a.Promote, a.Remove) {
			if m, ok := a.Leader.membership().Find(id); ok {
				return m.Name
			}
		}
	case TransferLeadership:
		return a.To.Name
	case AnnotateClaim:
		return a.Claim.Pod
	case SetClaimOwner:
		return a.Claim.Pod
	case EvictPod:
		return a.Pod.Name
	case DeletePod:
		return a.Pod.Name
	case DeleteClaim:
		return a.Claim.Pod
	case DeleteEmptyClaim:
		return a.Claim.Pod
	case ModifyClaim:
		return a.Claim.Pod
	case ExpandClaim:
		return a.Claim.Pod
	}
	return ""
}
