package plan

import (
	"slices"

	"raftsman.dev/api/admin"
)

// quorum returns the majority of n voters.
func quorum(n int) int32 { return int32(admin.Majority(n)) }

// budget returns how many of n voters the PodDisruptionBudget keeps available: a quorum. For one or two voters it is
// one less than n: such a cluster tolerates no disruption, and a budget of its quorum would block the drain of a node
// forever. The cluster is unavailable until the evicted member is back.
func budget(n int) int32 { return min(quorum(n), int32(max(n-1, 0))) }

// budgetFor returns how many voters the PodDisruptionBudget must keep available for a membership. Both configurations
// count while it is joint.
func budgetFor(m *Membership) int32 {
	return max(budget(len(m.Voters())), budget(len(m.OldVoters())))
}

// keepsUp reports whether a member has answered the leader recently and has caught up. A learner that has not
// caught up counts as failed, and so does an unreachable member.
func keepsUp(leader Pod, id string) bool { return leader.Report.KeepsUp(id) }

// progress returns the leader's view of another member.
func progress(leader Pod, id string) admin.Progress {
	p, _ := leader.Report.ProgressOf(id)
	return p
}

// withObstacle returns the end of a message that names the first of some members to which the leader cannot connect,
// and why; empty if there is none.
func withObstacle(leader Pod, ids ...string) string {
	for _, id := range ids {
		if why := progress(leader, id).Obstacle; why != "" {
			return ": the leader cannot connect to " + leader.membership().names([]string{id}) + " (" + why + ")"
		}
	}
	return ""
}

// keepsQuorum reports whether the voters before a change and the voters after it both have a quorum without the members
// that have failed or are to be disrupted.
func keepsQuorum(leader Pod, before, after, disrupted []string) bool {
	return countKeepingUp(leader, before, disrupted) >= quorum(len(before)) &&
		countKeepingUp(leader, after, disrupted) >= quorum(len(after))
}

// terminatingMembers returns the IDs of the members whose Pod is being deleted. They still answer the leader, but not
// for long.
func (o Observation) terminatingMembers() []string {
	return o.memberIDs(func(p Pod) bool { return p.Terminating })
}

// membersBeingDeleted returns the IDs of the members whose Pod or volume claim is being deleted. Kubernetes deletes a
// claim once its Pod has stopped: such a member votes, but must not be counted on.
func (o Observation) membersBeingDeleted() []string {
	return o.memberIDs(func(p Pod) bool {
		claim, _ := o.claim(p.Name)
		return p.Terminating || claim.Terminating
	})
}

// memberIDs returns the IDs of the members in the selected Pods, as they report them. If a member does not answer, its
// ID is taken from the membership, where a name can have two IDs while a member is being replaced.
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

func countKeepingUp(leader Pod, voters, disrupted []string) int32 {
	var n int32
	for _, id := range voters {
		if keepsUp(leader, id) && !slices.Contains(disrupted, id) {
			n++
		}
	}
	return n
}

// without returns ids without those in dropped.
func without(ids, dropped []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(dropped, id) })
}
