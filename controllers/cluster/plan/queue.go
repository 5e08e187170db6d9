package plan

import (
	"fmt"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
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

// orStartOfRollout starts the cluster's turn if it can. s is the step that the planner has chosen otherwise. The result
// is a step that writes status.rollout if the cluster is queued, no other cluster blocks it, and s only waits or does
// nothing. Otherwise, and in the two cases below, the result is s.
func orStartOfRollout(want Spec, seen Observation, s Step) Step {
	stopped := want.Paused || want.Deleting || want.Replicas == 0
	if s.Acts() || stopped || seen.Blocking.Name != "" || !seen.IsQueued(want) || model.TooOld(want, seen) != "" {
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

	healthy := seen.AllMembersHealthy() && s.Stalled == ""
	s.Action = model.PatchStatus{
		Rollout:       &api.RolloutStatus{Image: want.Image, Blocking: healthy},
		UnlessBlocked: true,
	}
	s.Reason = api.ReasonRollingUpdate
	s.Event = ""
	s.Message = "changing to the operator's image " + want.Image
	return s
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
