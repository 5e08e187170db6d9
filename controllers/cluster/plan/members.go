package plan

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// awaitMembershipChange waits for a membership change in progress. The leader, even a new one, completes a joint
// change by itself.
func awaitMembershipChange(_ Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if !m.Joint && m.Committed {
		return Step{}, false
	}

	// A membership that is not joint does not show which change has led to it.
	grows := !seen.Persisted.Initialized || seen.Persisted.Operation.Name() == api.OperationScaleOut
	isIncoming := func(e admin.Member) bool { return e.Suffrage == admin.SuffrageIncoming }

	reason := api.ReasonRemovingMember
	switch {
	case !m.Joint && len(m.Learners()) > 0:
		reason = api.ReasonAddingLearner
	case slices.ContainsFunc(m.Members, isIncoming), !m.Joint && grows:
		reason = api.ReasonPromotingLearners
	}

	return Step{
		Action:    Wait{},
		Reason:    reason,
		Operation: bootstrapOr(seen, ""),
		Message:   fmt.Sprintf("waiting for the membership change at index %d to complete", m.Index),
	}, true
}

// initialize persists that the cluster has reached the desired number of voters for the first time. After a migration
// one voter is enough, because clients wait from the moment that the source is frozen.
func initialize(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if want.Migration != nil && !seen.Persisted.Initialized {
		return Step{
			Action:    PatchStatus{Initialized: true},
			Reason:    api.ReasonOpeningToClients,
			Operation: api.OperationBootstrap,
			Event:     api.EventMigrated,
			Message: fmt.Sprintf("the source is frozen, and %s continues at revision %d",
				leader.Name, leader.Report.Revision),
		}, true
	}

	voters := m.Voters()
	if seen.Persisted.Initialized || len(voters) != int(want.Replicas) ||
		countKeepingUp(leader, voters, nil) < int32(len(voters)) {
		return Step{}, false
	}

	return Step{
		Action:    PatchStatus{Initialized: true},
		Reason:    api.ReasonOpeningToClients,
		Operation: api.OperationBootstrap,
		Message:   fmt.Sprintf("all %d voters are healthy", len(voters)),
	}, true
}

// openToClients requests the members to serve clients, only after initialize.
func openToClients(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if !seen.Persisted.Initialized || leader.Report.Open || awaitsVoters(want, seen, m) {
		return Step{}, false
	}
	// updateAccess corrects that; until then the later rules still replace lost members
	if exceedsAccess(want, seen, leader) {
		return Step{}, false
	}
	return Step{
		Action:    OpenToClients{leader},
		Reason:    api.ReasonOpeningToClients,
		Operation: api.OperationBootstrap,
		Message:   "opening the cluster to clients",
	}, true
}

// annotateClaims records on each volume claim the ID of the member whose data it holds, once the cluster is
// initialized.
func annotateClaims(_ Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}
	for _, c := range seen.Claims {
		p, ok := seen.pod(c.Pod)
		if !ok || c.Terminating || !seen.isMember(p) || p.Report.MemberID == c.MemberID || !m.has(p.Report.MemberID) {
			continue
		}
		return Step{
			Action:    AnnotateClaim{Claim: c, MemberID: p.Report.MemberID},
			Reason:    api.ReasonApplyingObjects,
			Operation: seen.Persisted.Operation.Name(),
			Message: fmt.Sprintf("annotating volume claim %s with the ID of its member, %s",
				c.Name, p.Report.MemberID),
		}, true
	}
	return Step{}, false
}

// superseded reports whether the Pod with a member's name runs a member with another ID. The data of this member is
// then lost.
func (o Observation) superseded(e admin.Member) bool {
	p, ok := o.pod(e.Name)
	if !ok || p.Report == nil || p.Report.MemberID == "" || p.Report.MemberID == e.ID {
		return false
	}
	return p.Report.State == admin.StateUnjoined || o.isMember(p)
}

// removeLostMembers removes members whose data is lost: learners, and voters whose name already has another voter.
func removeLostMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	var lost []string
	for _, e := range m.Members {
		if want.isDesired(e.Name) && seen.superseded(e) && (!isVoter(e) || len(votersOfSameName(m, e)) > 0) {
			lost = append(lost, e.ID)
		}
	}

	if len(lost) == 0 || !keepsQuorum(leader, m.Voters(), without(m.Voters(), lost), seen.terminatingMembers()) {
		return Step{}, false
	}

	return Step{
		Action:    ChangeMembership{Leader: leader, Index: m.Index, Remove: lost},
		Reason:    api.ReasonRemovingMember,
		Operation: bootstrapOr(seen, api.OperationReplaceMember),
		Event:     api.EventMemberRemoved,
		Message:   "removing members whose data is lost: " + m.names(lost),
	}, true
}

// replaceCorruptMember replaces a member with corrupt data: it is removed from the membership first, then its volume
// claim and its Pod are deleted.
func replaceCorruptMember(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if !isCorrupt(p) || !want.isDesired(p.Name) {
			continue
		}
		s := Step{
			Action:    deleteVolumeThenPod(seen, p),
			Reason:    api.ReasonReplacingMember,
			Operation: bootstrapOr(seen, api.OperationReplaceMember),
			Message:   fmt.Sprintf("replacing %s because its data is corrupt%s", p.Name, withReason(p.Report.Problem)),
			Recreates: recreationOfVolume(seen, p),
		}
		if leader.Report.Damage != "" { // it cannot send a snapshot, and this volume may have the data that it lacks
			return Step{}, false
		}

		ids := m.ids(func(e admin.Member) bool { return e.Name == p.Name })
		if len(ids) == 0 {
			return s, true
		}

		after := without(m.Voters(), ids)
		if len(after) == 0 || !keepsQuorum(leader, m.Voters(), after, append(seen.terminatingMembers(), ids...)) {
			s.Action, s.Message = Wait{}, s.Message+"; waiting for more healthy voters before removing it"
			return s, true
		}
		s.Action, s.Event = ChangeMembership{Leader: leader, Index: m.Index, Remove: ids}, api.EventMemberRemoved
		return s, true
	}
	return Step{}, false
}

// restartRemovedMember restarts a desired member that was removed from the cluster and has not chosen a new ID yet.
func restartRemovedMember(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if p.Report != nil && p.Report.State == admin.StateRemoved && want.isDesired(p.Name) && !p.Terminating {
			return Step{
				Action:    DeletePod{Pod: p, StatefulSet: seen.StatefulSet},
				Reason:    api.ReasonReplacingMember,
				Operation: bootstrapOr(seen, api.OperationReplaceMember),
				Message:   fmt.Sprintf("%s was removed from the cluster: restarting it with a new member ID", p.Name),
			}, true
		}
	}
	return Step{}, false
}

// removeMembers removes the members with the highest ordinals, by ID, in one change. If one of them is the leader, it
// transfers leadership first. Learners that stay and have caught up become voters in the same change.
func removeMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	removed := m.ids(func(e admin.Member) bool { return want.Ordinal(e.Name) >= want.Replicas })
	_, additional := newLearners(want, seen, m)
	additional = slices.DeleteFunc(additional, func(id string) bool { return !keepsUp(leader, id) })
	before, after := m.Voters(), append(without(m.Voters(), removed), additional...)
	if len(removed) == 0 || len(after) == 0 {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonRemovingMember,
		Operation: bootstrapOr(seen, api.OperationScaleIn),
		Message:   "scaling in: removing members " + m.names(removed),
	}
	unreliable := append(seen.membersBeingDeleted(), seen.unavailableMembers()...)
	enoughRemain := countKeepingUp(leader, after, unreliable) >= quorum(len(after))
	if !enoughRemain || !keepsQuorum(leader, before, after, seen.terminatingMembers()) {
		s.Action, s.Message = Wait{}, s.Message+"; waiting for more healthy voters among the remaining members"
		// The remaining members may need the others to recover.
		if n := m.requiredPods(want); seen.StatefulSet.Replicas < n {
			s.Action, s.Reason = ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: n}, api.ReasonMemberUnhealthy
			s.Message = fmt.Sprintf("the StatefulSet was scaled down to %d replicas, "+
				"but too few of the remaining members are healthy: restoring %d Pods first",
				seen.StatefulSet.Replicas, n)
		}
		return orUpdateOfUnhealthy(want, seen, leader, s), true
	}

	if need := max(budget(len(before)), budget(len(after))); *seen.MinAvailable < need {
		s.Action = SetMinAvailable{need}
		return s, true
	}
	if slices.Contains(removed, leader.Report.MemberID) {
		if stay := without(before, removed); len(stay) > 0 {
			return orUpdateOfUnhealthy(want, seen, leader, transferLeadership(seen, leader, stay, s)), true
		}
	}

	s.Action = ChangeMembership{Leader: leader, Index: m.Index, Promote: additional, Remove: removed}
	s.Event = api.EventMemberRemoved
	return s, true
}

// transferLeadership turns s into a transfer of leadership to the best candidate: preferably one with the newest
// revision, then the one with the lowest ordinal. A slow member is chosen only if no candidate is healthy, and no
// client loses by it: the leader is unhealthy too, or the cluster is not open yet.
func transferLeadership(seen Observation, leader Pod, candidates []string, s Step) Step {
	healthy := slices.DeleteFunc(slices.Clone(candidates), func(id string) bool { return !seen.isHealthy(leader, id) })
	if len(healthy) > 0 || (!leader.isImpaired() && leader.Report.Open) {
		candidates = healthy
	}

	best, found := Pod{}, false
	for _, p := range seen.Pods {
		if p.Report == nil || p.Name == leader.Name || p.Terminating || p.isFailing() {
			continue
		}
		if !slices.Contains(candidates, p.Report.MemberID) || !keepsUp(leader, p.Report.MemberID) {
			continue
		}
		newer := seen.outdated(best) && !seen.outdated(p)
		if !found || newer {
			best, found = p, true
		}
	}

	s.Reason = api.ReasonTransferringLeadership
	if !found {
		s.Action, s.Message = Wait{}, s.Message+"; waiting for a healthy voter that can become leader"
		return s
	}
	s.Action, s.Event = TransferLeadership{Leader: leader, To: best}, api.EventLeadershipTransferred
	s.Message = fmt.Sprintf("transferring leadership from %s to %s", leader.Name, best.Name)
	return s
}
