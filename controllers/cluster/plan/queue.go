package plan

import (
	"fmt"
	"slices"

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
// A rollout blocks only the rollouts of the same image. So c delays neither a rollback nor a corrected release.

// BlockingCluster is another cluster whose rollout of the operator's image must end first. The zero value is none.
type BlockingCluster struct {
	// Name includes the namespace.
	Name    string
	Stalled bool
}

// IsQueued reports whether the cluster keeps its image only because its rollout has not begun. A rollback is never
// queued, because it may end an outage.
func (o Observation) IsQueued(want Spec) bool {
	if !want.FollowsOperator || o.Persisted.Image == "" || o.Persisted.Image == want.Image {
		return false
	}

	rollout := o.Persisted.Rollout
	begun := o.currentImage() == want.Image || (rollout != nil && rollout.Image == want.Image)
	goesBack := minorOf(want.Version) != nil && isLater(o.Persisted.Version, want.Version)
	return !begun && !goesBack && UnsupportedUpgrade(want.Version, o) == ""
}

// orStartOfRollout replaces a step that changes nothing by the start of the cluster's rollout, if that is possible.
func orStartOfRollout(want Spec, seen Observation, s Step) Step {
	stopped := want.Paused || want.Deleting || want.Replicas == 0
	if s.Acts() || stopped || seen.Blocking.Name != "" || !seen.IsQueued(want) {
		return s
	}

	// Neither of these clusters is known to be unhealthy, so neither may start without blocking the others. But a
	// change to another image may have failed, and is not awaited.
	changesImage := seen.currentImage() != seen.Persisted.Image
	busy := seen.Available() && s.Operation != "" && s.Stalled == "" && !changesImage
	unreachable := !seen.Available() && slices.ContainsFunc(seen.Pods, func(p Pod) bool { return p.Ready })
	if busy || unreachable {
		return s
	}

	healthy := seen.allMembersHealthy() && s.Stalled == ""
	s.Action = PatchStatus{Rollout: &api.RolloutStatus{Image: want.Image, Blocking: healthy}}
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
	}
	return seen.Persisted.Image, seen.Persisted.Rollout
}

// checkQueue finds the cluster that this one waits for. A healthy cluster stays ready meanwhile.
func checkQueue(s *situation) finding {
	other := s.seen.Blocking
	if other.Name == "" || s.step.Acts() || !s.seen.IsQueued(s.want) {
		return finding{}
	}

	why := fmt.Sprintf("the change to image %s waits for RaftCluster %s", s.want.Image, other.Name)
	if other.Stalled {
		why += ", where it has failed: roll the operator back, repair that cluster, or set spec.image in one of the two"
	}
	if !s.ready() {
		return finding{detail: why}
	}
	return finding{reason: api.ReasonUpgradeQueued, message: "all members are healthy; " + why}
}
