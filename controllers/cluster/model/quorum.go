package model

import (
	"slices"

	"raftsman.dev/api/admin"
)

// This file has the quorum arithmetic on which the rules base their safety checks. It takes the leader's view: a member
// counts only if the leader reports that it keeps up. A rule can also exclude members that its own step would disrupt.

// Quorum returns the majority of n voters.
func Quorum(n int) int32 { return int32(admin.Majority(n)) }

// KeepsUp reports whether the member with the given ID has responded to the leader recently and has caught up. Quorum
// calculations count all other members as failed, including learners that have not caught up.
func KeepsUp(leader Pod, id string) bool { return leader.Report.KeepsUp(id) }

// Progress returns the leader's replication progress for the member with the given ID.
func Progress(leader Pod, id string) admin.Progress {
	p, _ := leader.Report.ProgressOf(id)
	return p
}

// KeepsQuorum reports whether the voters before a change and the voters after it both still have a quorum, not counting
// failed members and the members in disrupted.
func KeepsQuorum(leader Pod, before, after, disrupted []string) bool {
	return CountKeepingUp(leader, before, disrupted) >= Quorum(len(before)) &&
		CountKeepingUp(leader, after, disrupted) >= Quorum(len(after))
}

// MembersBeingDeleted returns the IDs of the members whose Pod or claim is being deleted. Kubernetes deletes a claim
// only once its Pod has stopped, so such a member still votes, but cannot be relied on.
func (o Observation) MembersBeingDeleted() []string {
	return o.MemberIDs(func(p Pod) bool {
		claim, _ := o.Claim(p.Name)
		return p.Terminating || claim.Terminating
	})
}

// MemberIDs returns the IDs that the members report in the Pods that which selects. If a member does not respond, its
// ID is looked up by name in the membership. That can yield two IDs while the member is being replaced.
func (o Observation) MemberIDs(which func(Pod) bool) []string {
	var ids []string
	m := o.Membership()
	for _, p := range o.Pods {
		switch {
		case !which(p):
		case p.Report != nil:
			ids = append(ids, p.Report.MemberID)
		case m != nil:
			ids = append(ids, m.IDs(func(e admin.Member) bool { return e.Name == p.Name })...)
		}
	}

	return ids
}

// CountKeepingUp returns how many of voters keep up with the leader and are not in disrupted.
func CountKeepingUp(leader Pod, voters, disrupted []string) int32 {
	var n int32
	for _, id := range voters {
		if KeepsUp(leader, id) && !slices.Contains(disrupted, id) {
			n++
		}
	}
	return n
}

// Without returns a copy of ids with the IDs in dropped removed.
func Without(ids, dropped []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(dropped, id) })
}
