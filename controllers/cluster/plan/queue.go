package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
)

// A new operator brings a new image for all clusters without spec.image. A bad image must not reach them all, so each
// keeps its image until it has written status.rollout, which it may do while no other cluster blocks:
//
//	cluster   state before   status.image   status.rollout
//	a         healthy        new                               done
//	b         unhealthy      old            new                its health says nothing about the image
//	c         healthy        old            new, blocking      rolls, or has failed
//	d         any            old                               waits for c, and is managed as usual
//
// A rollout blocks only the rollouts of the same image. So c delays neither a rollback nor a corrected release. It
// does delay the automatic finalization of a, because the remedy for c may be a rollback of the operator.

// BlockingCluster is another cluster whose rollout of the operator's image must end first. The zero value is none.
type BlockingCluster struct {
	// Name includes the namespace.
	Name string
	// Stalled reports that the rollout will not end by itself.
	Stalled bool
}

// IsQueued reports whether the cluster keeps its image only because its rollout has not begun. A rollback is never
// queued, because it may end an outage.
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

// orStartOfRollout replaces a step that changes nothing by the start of the cluster's rollout, if that is possible.
func orStartOfRollout(want Spec, seen Observation, s Step) Step {
	stopped := want.Paused || want.Deleting || want.Replicas == 0
	if s.Acts() || stopped || seen.Blocking.Name != "" || !seen.IsQueued(want) {
		return s
	}

	// A busy cluster may be healthy, so it must not start without blocking the others. In one that is down, for
	// instance while its nodes start, deleteDeadPods would give all members an untried image at once.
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

// rolloutStatus returns status.image and status.rollout.
func rolloutStatus(want Spec, seen Observation) (string, *api.RolloutStatus) {
	switch {
	case seen.isRolledOut(want):
		return seen.Image(want), nil
	case !want.FollowsOperator || want.Deleting:
		return seen.Persisted.Image, nil
	case want.Replicas == 0 && seen.Persisted.Rollout != nil && seen.allMembersHealthy():
		// Once the Pods have stopped, nothing shows whether the image has failed.
		return seen.Persisted.Image, &api.RolloutStatus{Image: seen.Persisted.Rollout.Image}
	}
	return seen.Persisted.Image, seen.Persisted.Rollout
}

// checkQueue finds what the change of the image waits for. A healthy cluster stays ready meanwhile.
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
