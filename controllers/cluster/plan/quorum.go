package plan

import (
	"slices"

	"raftsman.dev/api/admin"
)

// This file has the quorum arithmetic on which the rules base their safety checks. It takes the leader's view: a member
// counts only if the leader reports that it keeps up. A rule can also exclude members that its own step would disrupt.

// quorum returns the majority of n voters.
func quorum(n int) int32 { return int32(admin.Majority(n)) }

// budget returns the PodDisruptionBudget's minAvailable for n voters, which is normally a quorum. For one or two voters
// it is n-1: such a cluster tolerates no disruption, so requiring a quorum would block a node drain forever. The
// cluster is then unavailable until the evicted member is back.
func budget(n int) int32 { return min(quorum(n), int32(max(n-1, 0))) }

// budgetFor returns the minAvailable that membership m needs. During a joint consensus change, it is the larger of the
// values for the old and the new configuration.
func budgetFor(m *Membership) int32 {
	return max(budget(len(m.Voters())), budget(len(m.OldVoters())))
}

// keepsUp reports whether the member with the given ID has responded to the leader recently and has caught up. Quorum
// calculations count all other members as failed, including learners that have not caught up.
func keepsUp(leader Pod, id string) bool { return leader.Report.KeepsUp(id) }

// progress returns the leader's replication progress for the member with the given ID.
func progress(leader Pod, id string) admin.Progress {
	p, _ := leader.Report.ProgressOf(id)
	return p
}

// withObstacle returns a message suffix that explains why the leader cannot connect to a member. It describes the first
// such member among ids, and returns "" if there is none.
func withObstacle(leader Pod, ids ...string) string {
	for _, id := range ids {
		if why := progress(leader, id).Obstacle; why != "" {
			return ": the leader cannot connect to " + leader.membership().names([]string{id}) + " (" + why + ")"
		}
	}
	return ""
}

// keepsQuorum reports whether the voters before a change and the voters after it both still have a quorum, not counting
// failed members and the members in disrupted.
func keepsQuorum(leader Pod, before, after, disrupted []string) bool {
	return countKeepingUp(leader, before, disrupted) >= quorum(len(before)) &&
		countKeepingUp(leader, after, disrupted) >= quorum(len(after))
}

// terminatingMembers returns the IDs of the members whose Pod is being deleted. They may still respond to the leader,
// but not for long.
func (o Observation) terminatingMembers() []string {
	return o.memberIDs(func(p Pod) bool { return p.Terminating })
}

// membersBeingDeleted returns the IDs of the members whose Pod or claim is being deleted. Kubernetes deletes a claim
// only once its Pod has stopped, so such a member still votes, but cannot be relied on.
func (o Observation) membersBeingDeleted() []string {
	return o.memberIDs(func(p Pod) bool {
		claim, _ := o.claim(p.Name)
		return p.Terminating || claim.Terminating
	})
}

// memberIDs returns the IDs that the members report in the Pods that which selects. If a member does not respond, its
// ID is looked up by name in the membership. That can yield two IDs while the member is being replaced.
func (o Observation) memberIDs(which func(Pod) bool) []string {
	var ids []string
	m := o.Membership()
	for _, p := range o.Pods {
		switch {
		case !which(p):
		case p.Report != nil:
			ids = append(ids, p.Report.MemberID)
		case m != nil:
			ids = append(ids, m.ids(func(e admin.Member) bool { return e.Name == p.Name })...)
		}
	}

	return ids
}

// countKeepingUp returns how many of voters keep up with the leader and are not in disrupted.
func countKeepingUp(leader Pod, voters, disrupted []string) int32 {
	var n int32
	for _, id := range voters {
		if keepsUp(leader, id) && !slices.Contains(disrupted, id) {
			n++
		}
	}
	return n
}

// without returns a copy of ids with the IDs in dropped removed.
func without(ids, dropped []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(dropped, id) })
}
