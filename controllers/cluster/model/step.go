package model

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Step is the operator's next action, together with the reason for it and the text that the status shows.
type Step struct {
	Action Action
	// Reason is one of the condition reasons in package v1beta1. Message is the text for the log, the event and the
	// conditions.
	Reason, Message string
	// Stalled is the reason for the Stalled condition. It is set only if the user must intervene.
	Stalled string
	// Refusal explains why a part of the spec is rejected, for example an unsupported version or an object that cannot
	// be applied. The step's action may concern something else.
	Refusal string
	// Operation is the multi-step operation that this step belongs to, if any.
	Operation api.OperationType
	// Event is the reason of the Kubernetes event to record after the step, if any.
	Event string
	// Recreates lists the objects that the action deletes. The action is performed only if they can be created again.
	Recreates Recreation
}

// Action is one of the types below, each of which changes one thing. Fields of type Pod, Claim and StatefulSet hold the
// objects as the planner saw them. Package act performs the action only if these objects have not changed.
type Action any

// None does nothing, either because the cluster matches the spec or because nothing may be changed.
type None struct{}

// Wait does nothing while something is in progress that needs no action. Member is the member that the next action will
// affect, if any.
type Wait struct{ Member string }

// ApplyObjects applies all objects of the RaftCluster with the given image and sizes. StatefulSet is nil if it does not
// exist. Storage is the volume size in the claim template. Outdated lists the objects that need to be applied, each
// with the reason.
type ApplyObjects struct {
	StatefulSet            *StatefulSet
	Image                  string
	Replicas, MinAvailable int32
	Storage                resource.Quantity
	Outdated               []OutdatedObject
}

// ScaleStatefulSet sets only the StatefulSet's replica count.
type ScaleStatefulSet struct {
	StatefulSet *StatefulSet
	Replicas    int32
}

// SetMinAvailable sets the PodDisruptionBudget's minAvailable.
type SetMinAvailable struct{ MinAvailable int32 }

// PatchStatus changes only the state that is persisted in the status. Fields with a zero value change nothing.
type PatchStatus struct {
	// BootstrapMember is the ID of the member on which a new cluster will be bootstrapped. The cluster ID is derived
	// from it (see ClusterIDFor).
	BootstrapMember string
	// NewCluster generates a random cluster ID, for a restore that runs before any member has started.
	NewCluster bool
	// AdoptCluster is the ID of an existing cluster to which the members already belong. Any restore or migration is
	// then skipped.
	AdoptCluster string
	// AbandonCluster removes the ID of a cluster that has never served clients, so that a new cluster is bootstrapped.
	AbandonCluster bool
	// Initialized records that the cluster has had all its voters or, for an adopted cluster, that it has served
	// clients.
	Initialized bool
	// Hibernated is the number of Pods before hibernation. A pointer to 0 ends the hibernation.
	Hibernated *int32
	// Restore and Recovery replace these parts of the status, or remove them if their phase is empty. A recovery that
	// enters the phase Stopping gets a new random cluster ID, which replaces the old ID when the recovery enters the
	// phase Starting.
	Restore  *api.RestoreStatus
	Recovery *api.RecoveryStatus
	// InPlace replaces status.restoreInPlace, and switches the cluster ID accordingly (see
	// api.RestoreInPlaceStatus.Clusters).
	InPlace *api.RestoreInPlaceStatus
	// AbandonedClusters restores the abandoned cluster IDs after the status was lost.
	AbandonedClusters []string
	// Image, DeferredImage, Upgrade and Rollout replace these parts of the status.
	Image         string
	DeferredImage string
	Upgrade       *api.UpgradeStatus
	Rollout       *api.RolloutStatus
	// UnlessBlocked allows the write only while no other cluster's rollout is blocking (see plan/queue.go).
	UnlessBlocked bool
}

// RunJob creates a Job on the volume of a stopped member. The Job performs Restore if it is set, and otherwise the
// recovery in the status. Key identifies the task, so that an existing Job for a different task is not mistaken for
// this Job.
type RunJob struct {
	Member, Image, Key string
	Restore            *api.RestoreSpec
}

// DeleteJob deletes a Job and its Pods.
type DeleteJob struct{ Job Job }

// RequestMigration gives the member in Pod the cluster to copy. If Source is nil, it cancels the migration.
type RequestMigration struct {
	Pod    Pod
	Source *admin.Source
}

// SetRole asks the leader to make the cluster a standby, or to promote it.
type SetRole struct {
	Leader  Pod
	Request admin.RoleRequest
}

// BootstrapCluster asks the member in Pod to bootstrap the cluster.
type BootstrapCluster struct{ Pod Pod }

// ChangeMembership asks the leader for one membership change, which succeeds only if the current configuration is still
// the configuration at Index. Add lists new learners. Promote and Remove list member IDs.
type ChangeMembership struct {
	Leader          Pod
	Index           uint64
	Add             []admin.Member
	Promote, Remove []string
}

// TransferLeadership asks the leader to transfer leadership to the member in Pod To.
type TransferLeadership struct{ Leader, To Pod }

// OpenToClients asks the leader to open the cluster to clients. The other fields are as in admin.OpenRequest.
type OpenToClients struct {
	Leader             Pod
	Standby, Migration bool
}

// FinalizeUpgrade asks the leader to raise the cluster version.
type FinalizeUpgrade struct {
	Leader  Pod
	Version string
}

// SetAccess asks the member in Pod to set the users from spec.access, and to enable or disable authentication.
type SetAccess struct {
	Pod    Pod
	Access admin.Access
}

// AnnotateClaim records in a claim's annotations the ID of the member whose data the claim holds.
type AnnotateClaim struct {
	Claim    Claim
	MemberID string
}

// SetClaimOwner sets a claim's owner references and labels, so that the claim is either deleted with the RaftCluster or
// retained, as the spec specifies.
type SetClaimOwner struct{ Claim Claim }

// EvictPod evicts a Pod, subject to the PodDisruptionBudget.
type EvictPod struct {
	Pod         Pod
	StatefulSet *StatefulSet
}

// DeletePod deletes a Pod, bypassing the PodDisruptionBudget. It is used if the Pod has no healthy member, or if the
// budget could never allow the eviction. With Force, it does not wait for the kubelet to confirm that the Pod has
// stopped.
type DeletePod struct {
	Pod         Pod
	StatefulSet *StatefulSet
	Force       bool
}

// DeleteClaim deletes a claim and its data. Pod is the Pod that still uses the claim. If it is nil, the claim is
// deleted only if no Pod uses it.
type DeleteClaim struct {
	Claim Claim
	Pod   *Pod
}

// DeleteEmptyClaim deletes a claim, provided that it is still unbound.
type DeleteEmptyClaim struct{ Claim Claim }

// CreateClaim creates the claim of a member that has no Pod.
type CreateClaim struct {
	Member string
	Size   resource.Quantity
	// ForJob is true if a Job needs the claim. Otherwise the StatefulSet would eventually create the claim too.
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

// RecreateStatefulSet deletes the StatefulSet, but not its Pods and claims. A later ApplyObjects creates it again.
type RecreateStatefulSet struct{ StatefulSet *StatefulSet }

// Kind returns the name of the action's type, for use in the status, events, logs and metrics.
func (s Step) Kind() string { return reflect.TypeOf(s.Action).Name() }

// Done reports whether there is nothing to do and nothing to wait for, so that the next reconcile can wait for the poll
// interval.
func (s Step) Done() bool { return s.Action == None{} }

// Healthy reports whether the step describes a running cluster that matches its spec.
func (s Step) Healthy() bool { return s.Done() && s.Reason == api.ReasonQuorumHealthy }

// Waiting reports whether the step waits for something in progress.
func (s Step) Waiting() bool {
	_, ok := s.Action.(Wait)
	return ok
}

// WithWait returns a copy of s that waits instead of acting, with the given message and no event.
func (s Step) WithWait(format string, args ...any) Step {
	s.Action = Wait{s.Member()}
	s.Event = ""
	s.Message = fmt.Sprintf(format, args...)
	return s
}

// Wait is WithWait for the return statement of a rule. The second result is always true, so the later rules do not run.
func (s Step) Wait(format string, args ...any) (Step, bool) { return s.WithWait(format, args...), true }

// Acts reports whether the step changes something outside the operator.
func (s Step) Acts() bool { return !s.Done() && !s.Waiting() }

// Member returns the name of the member that the action affects, or "" if there is none. If the action affects several
// members, it returns the first.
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
			if m, ok := a.Leader.Membership().Find(id); ok {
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

// ClusterIDFor returns the ID of the cluster that member bootstraps for the RaftCluster with the given UID. Both inputs
// are random, and a member ID is never reused. The cluster ID in the status therefore identifies the only disk that may
// bootstrap the cluster: if that disk is lost, its replacement cannot create a second cluster with the same ID.
func ClusterIDFor(uid, member string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(uid+"/"+member)))
}

// Recreation identifies the objects that a step deletes, or starts to delete, in the expectation that they are
// recreated. The zero value identifies no objects.
//
// Before performing such a step, the caller of Next asks the API server with a dry run whether it would accept the new
// objects. If not, the caller adds the error to Observation.Refused and plans again. The step is then withheld, and the
// later rules are tried instead. For example, a rejected rollout does not keep a learner from being promoted.
type Recreation struct {
	// Member is the name of the member to which the Pod and the claim belong.
	Member string
	// Pod, Claim and StatefulSet select the objects. If StatefulSet is set, Claim refers to a claim created from the
	// new StatefulSet's template.
	Pod, Claim, StatefulSet bool
}

// NewPod returns the Recreation of the member's Pod.
func NewPod(member string) Recreation { return Recreation{Member: member, Pod: true} }
