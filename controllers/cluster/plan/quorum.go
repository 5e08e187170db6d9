package plan

import "raftsman.dev/controllers/cluster/model"

// budget returns the PodDisruptionBudget's minAvailable for n voters, which is normally a quorum. For one or two voters
// it is n-1: such a cluster tolerates no disruption, so requiring a quorum would block a node drain forever. The
// cluster is then unavailable until the evicted member is back.
func budget(n int) int32 { return min(model.Quorum(n), int32(max(n-1, 0))) }

// budgetFor returns the minAvailable that membership m needs. During a joint consensus change, it is the larger of the
// values for the old and the new configuration.
func budgetFor(m *Membership) int32 {
	return max(budget(len(m.Voters())), budget(len(m.OldVoters())))
}

// withObstacle returns a message suffix that explains why the leader cannot connect to a member. It describes the first
// such member among ids, and returns "" if there is none.
func withObstacle(leader Pod, ids ...string) string {
	for _, id := range ids {
		if why := model.Progress(leader, id).Obstacle; why != "" {
			return ": the leader cannot connect to " + leader.Membership().Names([]string{id}) + " (" + why + ")"
		}
	}
	return ""
}

// terminatingMembers returns the IDs of the members whose Pod is being deleted. They may still respond to the leader,
// but not for long.
func terminatingMembers(seen Observation) []string {
	return seen.MemberIDs(func(p Pod) bool { return p.Terminating })
}
