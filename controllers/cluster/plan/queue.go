package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
)

// Upgrading the operator changes the default image of all clusters that do not set spec.image (Spec.FollowsOperator).
// To keep a bad image from reaching all of them, the clusters take turns. A cluster starts its turn by writing the new
// image to status.rollout, and keeps its old image until then.
//
// A cluster that is healthy at the start marks its rollout as blocking, and no other cluster may start until that
// rollout has finished. The rollout of an unhealthy cluster does not block, because its health says nothing about the
// image. For example, with four clusters:
//
//	cluster   state before   status.image   status.rollout   meaning
//	a         healthy        new            -                has finished
//	b         unhealthy      old            new              is updating, and blocks no other cluster
//	c         healthy        old            new, blocking    is updating, or has failed
//	d         any            old            -                waits for c, and is otherwise managed as usual
//
// A rollout blocks only rollouts of the same image, so c delays neither a rollback nor a corrected release. However,
// cluster a does not finalize its upgrade automatically while c blocks. Finalizing cannot be undone, and the remedy for
// c may be to roll back the operator.

// BlockingCluster is another cluster whose rollout of the operator's image must finish first. The zero value means that
// there is none.
type BlockingCluster struct {
	// Name includes the namespace.
	Name string
	// Stalled is true if the rollout will not finish without intervention.
	Stalled bool
}

// IsQueued reports whether the cluster keeps its old image only because its rollout has not started yet. A rollback is
// never queued, because it may end an outage.
func (o Observation) IsQueued(want Spec) bool {
	if !want.FollowsOperator || o.Persisted.Image == "" || o.Persisted.Image == want.Image {
		return false
	}

	rollout := o.Persisted.Rollout
	begun := o.templateImage() == want.Image || (rollout != nil && rollout.Image == want.Image)
	goesBack := minorOf(want.Version) != nil && isLater(o.Persisted.Version, want.Version)
	return !begun && !goesBack && UnsupportedUpgrade(want, want.Version, o) == ""
}

// DependsOnOthers reports whether the planner needs Observation.Blocking.
func (o Observation) DependsOnOthers(want Spec) bool {
	return o.IsQueued(want) || (want.FollowsOperator && o.Persisted.Upgrade != nil)
}

// orStartOfRollout returns s, unless s changes nothing and the queued cluster may start its rollout now. In that case
// it returns the step that writes status.rollout.
func orStartOfRollout(want Spec, seen Observation, s Step) Step {
	stopped := want.Paused || want.Deleting || want.Replicas == 0
	if s.Acts() || stopped || seen.Blocking.Name != "" || !seen.IsQueued(want) {
		return s
	}

	// Do not start in two cases:
	//   - The cluster is busy with another operation. It looks unhealthy now, so its rollout would not block, although
	//     the cluster may turn out to be healthy.
	//   - The cluster is down, for example while its nodes are starting. The rule deleteDeadPods would then give all
	//     its members the untried image at once.
	busy := s.Operation != "" && s.Stalled == ""
	if busy || !seen.Available() {
		return s
	}

	healthy := seen.allMembersHealthy() && s.Stalled == ""
	s.Action = PatchStatus{
		Rollout:       &api.RolloutStatus{Image: want.Image, Blocking: healthy},
		UnlessBlocked: true,
	}
	s.Reason = api.ReasonRollingUpdate
	s.Event = ""
	s.Message = "changing to the operator's image " + want.Image
	return s
}

// rolloutStatus computes status.image and status.rollout.
func rolloutStatus(want Spec, seen Observation) (string, *api.RolloutStatus) {
	switch {
	case seen.isRolledOut(want):
		return seen.Image(want), nil
	case !want.FollowsOperator || want.Deleting:
		return seen.Persisted.Image, nil
	case want.Replicas == 0 && seen.Persisted.Rollout != nil && seen.allMembersHealthy():
		// The cluster is about to hibernate. Stop blocking now, because once the Pods have stopped, nothing shows
		// whether the image has failed.
		return seen.Persisted.Image, &api.RolloutStatus{Image: seen.Persisted.Rollout.Image}
	}
	return seen.Persisted.Image, seen.Persisted.Rollout
}

// checkQueue reports what a queued image change is waiting for. The finding that it returns amends the planned step:
// detail is appended to the step's message, whereas reason and message replace those of the step. A healthy cluster
// stays ready in the meantime.
func checkQueue(s *situation) finding {
	if s.step.Acts() || !s.seen.IsQueued(s.want) {
		return finding{}
	}
	quorumUnknown := s.step.Reason == api.ReasonMemberUnreachable && !s.seen.Available()
	if s.step.Reason == api.ReasonQuorumLost || quorumUnknown {
		return finding{detail: "the change to image " + s.want.Image +
			" waits until the cluster has a quorum or you set spec.image"}
	}

	other := s.seen.Blocking
	if other.Name == "" {
		return finding{}
	}

	why := fmt.Sprintf("the change to image %s waits for RaftCluster %s", s.want.Image, other.Name)
	if other.Stalled {
		why += ", whose rollout has stalled: roll the operator back, repair that cluster, " +
			"or set spec.image in either cluster"
	}
	if !s.ready() {
		return finding{detail: why}
	}
	return finding{reason: api.ReasonUpgradeQueued, message: "all members are healthy; " + why}
}
