package plan

import (
	"fmt"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// replaceMember removes the member that a person wants to replace, while all others are healthy. If it is the leader,
// it transfers leadership first. After that its volume claim is deleted, and a new member with its name joins in the
// usual way.
func replaceMember(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	e, member := m.Find(want.ReplaceMember)
	if !seen.Persisted.Initialized || !member || !want.isDesired(e.Name) || !canReplace(seen, leader, e) {
		return Step{}, false
	}

	s := Step{
		Action:    ChangeMembership{Leader: leader, Index: m.Index, Remove: []string{e.ID}},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Event:     api.EventMemberRemoved,
		Message: fmt.Sprintf(
			"replacing %s as requested by the annotation raftsman.dev/replace-member: removing member %s",
			e.Name, e.ID),
	}
	if e.ID == leader.Report.MemberID {
		return transferLeadership(seen, leader, without(m.Voters(), []string{e.ID}), s), true
	}

	return s, true
}

// canReplace reports whether the cluster can do without a member: it does not vote, or at least two others do and all
// of them are healthy.
func canReplace(seen Observation, leader Pod, e admin.Member) bool {
	if !isVoter(e) {
		return true
	}
	rest := without(leader.membership().Voters(), []string{e.ID})
	return len(rest) > 1 && countHealthy(leader, rest, seen.membersBeingDeleted()) == int32(len(rest))
}

// deleteReplacedMember deletes the volume claim and then the Pod of the member that was replaced on request, after
// its removal from the membership.
func deleteReplacedMember(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if want.ReplaceMember == "" || m.has(want.ReplaceMember) || !seen.Persisted.Initialized {
		return Step{}, false
	}
	for _, c := range seen.Claims {
		p, exists := seen.pod(c.Pod)
		if c.MemberID != want.ReplaceMember || !want.isDesired(c.Pod) || !exists {
			continue
		}
		if p.Report != nil && m.has(p.Report.MemberID) {
			continue // the volume already belongs to the new member
		}

		return Step{
			Action:    deleteVolumeThenPod(seen, p),
			Reason:    api.ReasonDeletingVolume,
			Operation: api.OperationReplaceMember,
			Message: fmt.Sprintf("member %s was removed as requested by the annotation "+
				"raftsman.dev/replace-member: deleting its volume claim %s, then its Pod", want.ReplaceMember, c.Name),
		}, true
	}
	return Step{}, false
}

// pendingReplacement reports why the member to replace is still in the membership.
func pendingReplacement(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	e, member := m.Find(want.ReplaceMember)
	return Step{
		Action:    Wait{},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Message: fmt.Sprintf("the annotation raftsman.dev/replace-member requests the replacement of %s, "+
			"which needs at least two other voters, all of them healthy", e.Name),
	}, member && seen.Persisted.Initialized
}
