package plan

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has rules that need a leader with a quorum (see quorumRules in next.go). They complete the creation of a
// cluster, remove members, and transfer leadership. A rule returns the next step and true if it applies. In all of
// them, m is the leader's membership, and seen.Persisted is the state that is stored in the RaftCluster's status.
//
// A member is "desired" if its ordinal is below spec.replicas. It "keeps up" if it has responded to the leader recently
// and has caught up. It is "healthy" if it keeps up and does not report a problem of its own. KeepsQuorum(leader,
// before, after, disrupted) checks that a majority of both voter lists keeps up, not counting the disrupted members.
//
// A Pod's name outlives its data. If the volume of demo-1 is lost, the Pod returns with a new member ID, and the
// membership can then list two members named demo-1. The old one is "superseded".

// awaitMembershipChange is the rule that waits for a membership change in progress. The leader completes a joint
// consensus change by itself, even if it was elected in the middle of the change.
func awaitMembershipChange(_ Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if !m.Joint && m.Committed {
		return Step{}, false
	}

	return Step{
		Action:    model.Wait{},
		Reason:    pendingChangeReason(seen, m),
		Operation: bootstrapOr(seen, ""),
		Message:   fmt.Sprintf("waiting for the membership change at index %d to complete", m.Index),
	}, true
}

// pendingChangeReason infers what the membership change in progress does. The result is used only for the status.
func pendingChangeReason(seen Observation, m *Membership) string {
	isIncoming := func(e admin.Member) bool { return e.Suffrage == admin.SuffrageIncoming }
	switch {
	case !m.Joint && len(m.Learners()) > 0:
		return api.ReasonAddingLearner
	case slices.ContainsFunc(m.Members, isIncoming):
		return api.ReasonPromotingLearners
	case m.Joint:
		return api.ReasonRemovingMember
	}

	// This is the final entry of a change, which no longer shows what has changed. Go by the running operation.
	if !seen.Persisted.Initialized || seen.Persisted.Operation.Name() == api.OperationScaleOut {
		return api.ReasonPromotingLearners
	}
	return api.ReasonRemovingMember
}

// initialize is the rule that records in the status that the cluster has reached the desired number of voters for the
// first time.
func initialize(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	voters := m.Voters()
	if seen.Persisted.Initialized || len(voters) != int(want.Replicas) ||
		model.CountKeepingUp(leader, voters, nil) < int32(len(voters)) {
		return Step{}, false
	}

	return Step{
		Action:    model.PatchStatus{Initialized: true},
		Reason:    api.ReasonOpeningToClients,
		Operation: api.OperationBootstrap,
		Message:   fmt.Sprintf("all %d voters are healthy", len(voters)),
	}, true
}

// openToClients is the rule that tells the members to start serving clients, once the cluster is initialized and has
// all its voters.
func openToClients(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if !seen.Persisted.Initialized || leader.Report.Open || awaitsVoters(want, seen, m) {
		return Step{}, false
	}

	isEmpty := leader.Report.Revision <= 1 // otherwise it has been restored
	open := model.OpenToClients{
		Leader:    leader,
		Standby:   model.IsStandby(want, seen) && (want.Standby || isEmpty),
		Migration: want.Migration != nil && isEmpty,
	}
	if open.Standby || open.Migration {
		s := Step{Action: open, Reason: api.ReasonForming, Operation: api.OperationBootstrap}
		s.Message = "making the new cluster a standby"
		return s, standbyProblem(leader) == ""
	}

	// Do not open the cluster while clients could get more access than the spec allows. The rule updateAccess will
	// correct the permissions. Until then, let the later rules replace lost members.
	if exceedsAccess(want, seen, leader) {
		return Step{}, false
	}
	return Step{
		Action:    open,
		Reason:    api.ReasonOpeningToClients,
		Operation: api.OperationBootstrap,
		Message:   "opening the cluster to clients",
	}, true
}

// awaitsVoters reports whether a closed cluster still has too few voters to be opened to clients. An in-place
// restore starts with a single voter, so an acknowledged write would exist on only one volume. A recovered
// cluster does not wait, because the user has confirmed a plan that puts availability first.
func awaitsVoters(want Spec, seen Observation, m *Membership) bool {
	return !seen.IsRecovered() && len(m.Voters()) < int(want.Replicas)
}

// annotateClaims is the rule that records on each claim the ID of the member whose data it holds, once the cluster is
// initialized.
func annotateClaims(_ Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}
	for _, c := range seen.Claims {
		p, ok := seen.Pod(c.Pod)
		if !ok || c.Terminating || !seen.IsMember(p) || p.Report.MemberID == c.MemberID || !m.Has(p.Report.MemberID) {
			continue
		}
		return Step{
			Action:    model.AnnotateClaim{Claim: c, MemberID: p.Report.MemberID},
			Reason:    api.ReasonApplyingObjects,
			Operation: seen.Persisted.Operation.Name(),
			Message: fmt.Sprintf("annotating volume claim %s with the ID of its member, %s",
				c.Name, p.Report.MemberID),
		}, true
	}
	return Step{}, false
}

// superseded reports whether the Pod named after member e now runs a member with a different ID, which means that the
// data of e is lost.
func superseded(seen Observation, e admin.Member) bool {
	p, ok := seen.Pod(e.Name)
	if !ok || p.Report == nil || p.Report.MemberID == "" || p.Report.MemberID == e.ID {
		return false
	}
	// Believe only an empty member or a member of this cluster. A member of another cluster may be on a wrong volume.
	return p.Report.State == admin.StateUnjoined || seen.IsMember(p)
}

// removeLostMembers is the rule that removes a superseded member in two cases: it is a learner, or its successor with
// the same name is already a voter. Any other superseded voter stays until replaceLostMembers swaps it for its
// successor in one change.
func removeLostMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	var lost []string
	for _, e := range m.Members {
		if want.IsDesired(e.Name) && superseded(seen, e) && (!model.IsVoter(e) || len(votersOfSameName(m, e)) > 0) {
			lost = append(lost, e.ID)
		}
	}

	remaining := model.Without(m.Voters(), lost)
	if len(lost) == 0 || !model.KeepsQuorum(leader, m.Voters(), remaining, terminatingMembers(seen)) {
		return Step{}, false
	}

	return Step{
		Action:    model.ChangeMembership{Leader: leader, Index: m.Index, Remove: lost},
		Reason:    api.ReasonRemovingMember,
		Operation: bootstrapOr(seen, api.OperationReplaceMember),
		Event:     api.EventMemberRemoved,
		Message:   "removing members whose data is lost: " + m.Names(lost),
	}, true
}

// replaceCorruptMember is the rule that replaces a member whose data is corrupt. It first removes the member from the
// membership, and then deletes the member's claim and Pod.
func replaceCorruptMember(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if !model.IsCorrupt(p) || !want.IsDesired(p.Name) {
			continue
		}
		s := Step{
			Action:    deleteVolumeThenPod(seen, p),
			Reason:    api.ReasonReplacingMember,
			Operation: bootstrapOr(seen, api.OperationReplaceMember),
			Message: fmt.Sprintf("replacing %s because its data is corrupt%s",
				p.Name, model.WithReason(p.Report.Problem)),
			Recreates: recreationOfVolume(seen, p),
		}
		if leader.Report.Damage != "" {
			// A damaged leader cannot send a snapshot, and the corrupt member's volume may hold the data that the
			// leader lacks.
			return Step{}, false
		}

		ids := m.IDs(func(e admin.Member) bool { return e.Name == p.Name })
		if len(ids) == 0 {
			// The member has already been removed, so its claim and Pod can be deleted.
			return s, true
		}

		// The corrupt member does not count toward either quorum, even if it still responds.
		after := model.Without(m.Voters(), ids)
		if len(after) == 0 || !model.KeepsQuorum(leader, m.Voters(), after, append(terminatingMembers(seen), ids...)) {
			s.Action, s.Message = model.Wait{}, s.Message+"; waiting for more healthy voters before removing it"
			return s, true
		}
		s.Action, s.Event = model.ChangeMembership{Leader: leader, Index: m.Index, Remove: ids}, api.EventMemberRemoved
		return s, true
	}
	return Step{}, false
}

// restartRemovedMember is the rule that restarts a desired member that was removed from the cluster, so that it
// generates a new ID.
func restartRemovedMember(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	for _, p := range seen.Pods {
		if p.Report != nil && p.Report.State == admin.StateRemoved && want.IsDesired(p.Name) && !p.Terminating {
			return Step{
				Action:    model.DeletePod{Pod: p, StatefulSet: seen.StatefulSet},
				Reason:    api.ReasonReplacingMember,
				Operation: bootstrapOr(seen, api.OperationReplaceMember),
				Message:   fmt.Sprintf("%s was removed from the cluster: restarting it with a new member ID", p.Name),
			}, true
		}
	}
	return Step{}, false
}

// removeMembers is the rule that starts a scale-in. It removes the members with the highest ordinals in one membership
// change. Remaining learners that have caught up are promoted in the same change. Over several reconciles, the rule:
//
//  1. Waits until the voters before and after the change both have a quorum.
//  2. Raises the PodDisruptionBudget, if it does not protect both of these quorums.
//  3. Transfers leadership, if the leader is to be removed.
//  4. Changes the membership.
//
// Steps 1 and 3 can wait for healthy members forever, if a member needs a pending Pod update to become healthy.
// orUpdateOfUnhealthy therefore replaces such a wait with that update.
func removeMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	removed := m.IDs(func(e admin.Member) bool { return want.Ordinal(e.Name) >= want.Replicas })
	_, promoted := newLearners(want, seen, m)
	promoted = slices.DeleteFunc(promoted, func(id string) bool { return !model.KeepsUp(leader, id) })
	before := m.Voters()
	after := append(model.Without(m.Voters(), removed), promoted...)
	if len(removed) == 0 || len(after) == 0 {
		return Step{}, false
	}

	s := Step{
		Reason:    api.ReasonRemovingMember,
		Operation: bootstrapOr(seen, api.OperationScaleIn),
		Message:   "scaling in: removing members " + m.Names(removed),
	}

	// The old voters only have to commit this change, so it is enough that their Pods are not terminating. The new
	// voters must carry the cluster afterwards, so members that are failing or losing their claim do not count either.
	unreliable := append(seen.MembersBeingDeleted(), unavailableMembers(seen)...)
	enoughRemain := model.CountKeepingUp(leader, after, unreliable) >= model.Quorum(len(after))
	if !enoughRemain || !model.KeepsQuorum(leader, before, after, terminatingMembers(seen)) {
		return orUpdateOfUnhealthy(want, seen, leader, awaitRemainingMembers(want, seen, m, s)), true
	}

	// budget returns the PodDisruptionBudget's minAvailable for a number of voters.
	if need := max(budget(len(before)), budget(len(after))); *seen.MinAvailable < need {
		s.Action = model.SetMinAvailable{MinAvailable: need}
		return s, true
	}
	// Only a current voter can take over. If none stays, the leader removes itself and promotes the learners in one
	// change.
	if slices.Contains(removed, leader.Report.MemberID) {
		if stay := model.Without(before, removed); len(stay) > 0 {
			return orUpdateOfUnhealthy(want, seen, leader, transferLeadership(seen, leader, stay, s)), true
		}
	}

	s.Action = model.ChangeMembership{Leader: leader, Index: m.Index, Promote: promoted, Remove: removed}
	s.Event = api.EventMemberRemoved
	return s, true
}

// awaitRemainingMembers completes s for a scale-in that lacks healthy voters. Normally the step waits. If the
// StatefulSet was already scaled down, the step restores its Pods, because the remaining members may need them to
// recover.
func awaitRemainingMembers(want Spec, seen Observation, m *Membership, s Step) Step {
	needed := m.RequiredPods(want)
	if seen.StatefulSet.Replicas >= needed {
		s.Action = model.Wait{}
		s.Message += "; waiting for more healthy voters among the remaining members"
		return s
	}

	s.Action = model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: needed}
	s.Reason = api.ReasonMemberUnhealthy
	s.Message = fmt.Sprintf("the StatefulSet was scaled down to %d replicas, "+
		"but too few of the remaining members are healthy: restoring %d Pods first",
		seen.StatefulSet.Replicas, needed)
	return s
}

// transferLeadership turns s into a leadership transfer to the best of the candidates, or into a wait if none is
// suitable (see isBetterLeader). Among equally good candidates, it takes the lowest ordinal.
//
// Normally only healthy candidates are considered. If there are none, a candidate that merely keeps up is accepted,
// provided that clients lose nothing by it: the current leader is unhealthy too, or the cluster is not open to clients
// yet. For the same reason, a leader that serves well stays until its successor is connected to the other candidates.
func transferLeadership(seen Observation, leader Pod, candidates []string, s Step) Step {
	healthy := slices.DeleteFunc(slices.Clone(candidates), func(id string) bool { return !seen.IsHealthy(leader, id) })
	leaderServesWell := !leader.IsImpaired() && leader.Report.Open
	if len(healthy) > 0 || leaderServesWell {
		candidates = healthy
	}

	best, found := Pod{}, false
	awaited := "a healthy voter that can become leader"
	for _, p := range seen.Pods {
		if p.Report == nil || p.Name == leader.Name || p.Terminating || isFailing(p) {
			continue
		}
		if !slices.Contains(candidates, p.Report.MemberID) || !model.KeepsUp(leader, p.Report.MemberID) {
			continue
		}
		if other, cut := cutOffFrom(seen, p, candidates); cut && leaderServesWell {
			awaited = fmt.Sprintf("%s and %s to connect to each other", other.Name, p.Name)
			continue
		}
		if !found || isBetterLeader(seen, p, best) {
			best, found = p, true
		}
	}

	s.Reason = api.ReasonTransferringLeadership
	if !found {
		s.Action, s.Message = model.Wait{}, s.Message+"; waiting for "+awaited
		return s
	}
	s.Action, s.Event = model.TransferLeadership{Leader: leader, To: best}, api.EventLeadershipTransferred
	s.Message = fmt.Sprintf("transferring leadership from %s to %s", leader.Name, best.Name)
	return s
}

// cutOffFrom returns the Pod of one of the members that cannot send to the member in p, or that it cannot send to.
//
// A Pod that has just been restarted has a new IP address, which the members learn at different times. Until then, they
// can send it neither their votes nor their clients' requests, although the leader may find all of them healthy.
func cutOffFrom(seen Observation, p Pod, members []string) (Pod, bool) {
	return model.Find(seen.Pods, func(other Pod) bool {
		if other.Report == nil || !slices.Contains(members, other.Report.MemberID) {
			return false
		}
		return slices.Contains(other.Report.Disconnected, p.Report.MemberID) ||
			slices.Contains(p.Report.Disconnected, other.Report.MemberID)
	})
}

// isBetterLeader reports whether the member in p is a better target for a leadership transfer than the member in other.
// Both must have reports.
//
// The better target is the one with fewer missing connections. In a tie, a Pod with the newest revision is better,
// because it will not be restarted again.
func isBetterLeader(seen Observation, p, other Pod) bool {
	if a, b := countMissingConnections(seen, p), countMissingConnections(seen, other); a != b {
		return a < b
	}
	return seen.IsOutdated(other) && !seen.IsOutdated(p)
}

// countMissingConnections returns the number of connections to and from the member in target that are reported as down.
func countMissingConnections(seen Observation, target Pod) int {
	n := len(target.Report.Disconnected)
	for _, p := range seen.Pods {
		if p.Report != nil && slices.Contains(p.Report.Disconnected, target.Report.MemberID) {
			n++
		}
	}
	return n
}
