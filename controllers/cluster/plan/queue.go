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

// IsQueued reports whether the cluster keeps its old image only because its turn has not started yet. want.Image is the
// operator's image, and o.Persisted is the cluster's status.
func (o Observation) IsQueued(want Spec) bool {
	if !want.FollowsOperator || o.Persisted.Image == "" || o.Persisted.Image == want.Image {
		return false
	}

	rollout := o.Persisted.Rollout
	begun := o.templateImage() == want.Image || (rollout != nil && rollout.Image == want.Image)
	if begun {
		return false
	}

	// A rollback never waits for its turn, because it may end an outage. minorOf is nil for an unknown version.
	goesBack := minorOf(want.Version) != nil && isLater(o.Persisted.Version, want.Version)
	if goesBack {
		return false
	}

	// An unsupported upgrade is rejected rather than queued.
	return UnsupportedUpgrade(want, want.Version, o) == ""
}

// DependsOnOthers reports whether the planner needs to know which other cluster is blocking (Observation.Blocking). It
// does while the cluster waits for its turn, and while its upgrade waits to be finalized.
func (o Observation) DependsOnOthers(want Spec) bool {
	return o.IsQueued(want) || (want.FollowsOperator && o.Persisted.Upgrade != nil)
}

// orStartOfRollout starts the cluster's turn if it can. s is the step that the planner has chosen otherwise. The result
// is a step that writes status.rollout if the cluster is queued, no other cluster blocks it, and s only waits or does
// nothing. Otherwise, and in the two cases below, the result is s.
func orStartOfRollout(want Spec, seen Observation, s Step) Step {
	stopped := want.Paused || want.Deleting || want.Replicas == 0
	if s.Acts() || stopped || seen.Blocking.Name != "" || !seen.IsQueued(want) || TooOld(want, seen) != "" {
		return s
	}

	// Do not start in two cases:
	//
	//   - The cluster is busy with another operation. It looks unhealthy now, so its rollout would not block, although
	//     the cluster may turn out to be healthy.
	//   - The cluster is down, for example while its nodes are starting. The planner replaces Pods that do not run all
	//     at once (deleteDeadPods), so all members would get the untried image together.
	//
	// A stalled operation does not count as busy, because it will not end by itself. The cluster then starts as an
	// unhealthy one.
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

// rolloutStatus computes status.image and status.rollout. status.image changes, and status.rollout is removed, once the
// rollout is complete. A cluster that sets spec.image or is being deleted takes no turn, and so has no status.rollout.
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

// checkQueue explains in the status what a queued image change is waiting for. It returns a finding, which amends the
// text of the planned step:
//
//	situation                                   finding
//	the cluster has no known quorum             detail, which is appended to the step's message
//	another cluster blocks, this one not ready  detail, so that the cluster's own problem stays in front
//	another cluster blocks, this one is ready   reason and message, which replace the step's; it stays ready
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
