package plan

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the rules that change the number of members. A rule receives the spec (want), the observed state
// (seen), the leader's Pod and the membership. It returns the next Step and true, or false if it does not apply. A step
// either acts or, with s.Wait, only reports what the operator is waiting for.
//
// A scale-out creates the Pods (scaleOut), adds their members as learners (addLearners), and promotes them once they
// have caught up (promoteLearners). A member whose data is lost returns with a new ID, and joins in the same way
// (replaceLostMembers). A scale-in goes in the opposite order: it removes the members (removeMembers in members.go),
// then their Pods (scaleIn), and then their volumes (deleteVolumes).
//
// For example, after demo-1 has lost its volume:
//
//	step                  membership
//	before                voter demo-1 (ID x)
//	addLearners           voter demo-1 (ID x), learner demo-1 (ID y)
//	replaceLostMembers    voter demo-1 (ID y)
//
// The same steps also grow a new cluster from its first member. bootstrapOr reports them as the operation Bootstrap in
// that case.
//
// A member is "desired" if its ordinal is below spec.replicas. KeepsUp reports whether a member responds to the leader
// and has caught up. KeepsQuorum checks that for a majority of the voters before and after a change.

// addLearners is the rule that adds all desired members that have an empty volume and are not in the membership yet. It
// adds them as learners, in one membership change.
func addLearners(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	s := Step{
		Reason:    api.ReasonAddingLearner,
		Operation: bootstrapOr(seen, api.OperationScaleOut),
		Event:     api.EventMemberAdded,
	}
	change := model.ChangeMembership{Leader: leader, Index: m.Index}
	var names []string
	for _, p := range seen.Pods {
		empty := p.Report != nil && p.Report.State == admin.StateUnjoined && p.Report.MemberID != ""
		if !empty || p.Terminating || !want.IsDesired(p.Name) || m.Has(p.Report.MemberID) {
			continue
		}
		if lacksClusterVersion(p, leader) {
			continue // checkUnsupportedMember reports it
		}
		// If the membership already has a member with this Pod's name, that member has lost its data, and is being
		// replaced.
		if len(m.IDs(func(e admin.Member) bool { return e.Name == p.Name })) > 0 {
			s.Operation, s.Reason = bootstrapOr(seen, api.OperationReplaceMember), api.ReasonReplacingMember
		}

		change.Add = append(change.Add, admin.Member{
			ID:          p.Report.MemberID,
			Name:        p.Name,
			PeerAddress: p.PeerAddress,
			ClientURLs:  []string{p.ClientURL},
			Suffrage:    admin.SuffrageLearner,
		})

		names = append(names, p.Name)
	}

	s.Action, s.Message = change, "adding learners: "+strings.Join(names, ", ")
	return s, len(names) > 0
}

// votersOfSameName returns the IDs of the other voters that have the same name as member e. If e is a learner, these
// are the voters that it replaces. Their data is certainly lost, because e was added only after their Pod had reported
// an empty volume.
func votersOfSameName(m *Membership, e admin.Member) []string {
	return m.IDs(func(o admin.Member) bool { return model.IsVoter(o) && o.Name == e.Name && o.ID != e.ID })
}

// newLearners returns the IDs of the learners that the spec wants, in two groups: learners that replace a voter whose
// data is lost, and learners that enlarge the cluster. It omits superseded learners, whose Pod already runs a member
// with another ID.
func newLearners(want Spec, seen Observation, m *Membership) (replacing, additional []string) {
	for _, e := range m.Members {
		if e.Suffrage != admin.SuffrageLearner || !want.IsDesired(e.Name) || superseded(seen, e) {
			continue
		}
		if len(votersOfSameName(m, e)) > 0 {
			replacing = append(replacing, e.ID)
		} else {
			additional = append(additional, e.ID)
		}
	}
	return replacing, additional
}

// replaceLostMembers is the rule that promotes learners that have caught up, in place of the voters whose data is lost.
// One joint consensus change removes the old IDs and promotes the new IDs.
func replaceLostMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	replacing, _ := newLearners(want, seen, m)
	if len(replacing) == 0 {
		return Step{}, false
	}

	s := Step{Reason: api.ReasonReplacingMember, Operation: bootstrapOr(seen, api.OperationReplaceMember)}
	change := model.ChangeMembership{Leader: leader, Index: m.Index}
	for _, id := range replacing {
		if !model.KeepsUp(leader, id) {
			continue
		}
		e, _ := m.Find(id)
		change.Promote = append(change.Promote, id)
		change.Remove = append(change.Remove, votersOfSameName(m, e)...)
	}
	if len(change.Promote) == 0 {
		return s.Wait("waiting for the new members to catch up: %s%s",
			m.Names(replacing), withObstacle(leader, replacing...))
	}

	after := append(model.Without(m.Voters(), change.Remove), change.Promote...)
	if !model.KeepsQuorum(leader, m.Voters(), after, terminatingMembers(seen)) {
		return s.Wait("waiting for more healthy voters before replacing %s", m.Names(change.Remove))
	}
	s.Action, s.Event = change, api.EventMemberReplaced
	s.Message = "replacing members whose data is lost: " + m.Names(change.Promote)
	return s, true
}

// scaleOut is the rule that scales the StatefulSet up to the size in the spec. It first waits for claims of earlier
// members with the same names that are still being deleted.
func scaleOut(want Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	if seen.StatefulSet.Replicas >= want.Replicas {
		return Step{}, false
	}

	s := Step{
		Action:    model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: want.Replicas},
		Reason:    api.ReasonAddingLearner,
		Operation: bootstrapOr(seen, api.OperationScaleOut),
		Message:   fmt.Sprintf("scaling out from %d to %d Pods", seen.StatefulSet.Replicas, want.Replicas),
	}

	for _, c := range seen.Claims {
		if want.Ordinal(c.Pod) >= seen.StatefulSet.Replicas && c.Terminating {
			s.Action = model.Wait{}
			s.Reason = api.ReasonDeletingVolume
			s.Message = fmt.Sprintf("waiting for the deletion of the old volume claim %s", c.Name)
		}
	}

	return s, true
}

// promoteLearners is the rule that promotes all new learners in one joint consensus change, once there are as many as
// the spec needs and all have caught up. The cluster therefore never has an intermediate number of voters.
func promoteLearners(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	before := m.Voters()
	staying := m.IDs(func(e admin.Member) bool { return model.IsVoter(e) && want.IsDesired(e.Name) })
	if len(staying) >= int(want.Replicas) {
		return Step{}, false
	}

	_, additional := newLearners(want, seen, m)
	s := Step{Reason: api.ReasonWaitingForLearnerCatchUp, Operation: bootstrapOr(seen, api.OperationScaleOut)}
	for _, id := range additional {
		if !model.KeepsUp(leader, id) {
			return s.Wait("waiting for learner %s to catch up%s", m.Names([]string{id}), withObstacle(leader, id))
		}
	}

	after := slices.Concat(before, additional)
	if joined := len(staying) + len(additional); joined < int(want.Replicas) {
		s.Reason = api.ReasonAddingLearner
		return s.Wait("%d of %d members have joined: waiting for the other Pods", joined, want.Replicas)
	}
	if !model.KeepsQuorum(leader, before, after, terminatingMembers(seen)) {
		return s.Wait("waiting for more healthy voters before changing the membership")
	}
	// budget returns the PodDisruptionBudget's minAvailable for a number of voters. It must suffice both before and
	// after the change.
	if need := max(budget(len(before)), budget(len(after))); *seen.MinAvailable < need {
		s.Action = model.SetMinAvailable{MinAvailable: need}
		s.Reason = api.ReasonPromotingLearners
		s.Message = "raising the PodDisruptionBudget before adding voters"
		return s, true
	}

	s.Action = model.ChangeMembership{Leader: leader, Index: m.Index, Promote: additional}
	s.Reason, s.Event = api.ReasonPromotingLearners, api.EventMemberPromoted
	s.Message = "promoting learners to voters: " + m.Names(additional)
	return s, true
}

// scaleIn is the rule that scales the StatefulSet down, after the members in the surplus Pods have been removed from
// the membership.
func scaleIn(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	if seen.StatefulSet.Replicas <= want.Replicas {
		return Step{}, false
	}
	for _, e := range m.Members {
		if want.Ordinal(e.Name) >= want.Replicas {
			return Step{
				Action:  model.Wait{},
				Reason:  api.ReasonRemovingMember,
				Message: fmt.Sprintf("waiting for the removal of member %s", e.Name),
			}, true
		}
	}
	return Step{
		Action:    model.ScaleStatefulSet{StatefulSet: seen.StatefulSet, Replicas: want.Replicas},
		Reason:    api.ReasonRemovingMember,
		Operation: bootstrapOr(seen, api.OperationScaleIn),
		Message: fmt.Sprintf("deleting the Pods with ordinal %d and higher: "+
			"their members were removed from the cluster",
			want.Replicas),
	}, true
}

// deleteVolumes is the rule that deletes the claims of members that a scale-in has removed, once their Pods are gone.
func deleteVolumes(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	for _, c := range seen.Claims {
		if want.Ordinal(c.Pod) < max(want.Replicas, seen.StatefulSet.Replicas) {
			continue
		}

		s := Step{
			Action:    model.Wait{},
			Reason:    api.ReasonDeletingVolume,
			Operation: bootstrapOr(seen, api.OperationScaleIn),
		}
		if _, exists := seen.Pod(c.Pod); exists {
			s.Reason, s.Message = api.ReasonRemovingMember, fmt.Sprintf("waiting for the deletion of Pod %s", c.Pod)
			return s, true
			// Keep a claim that may hold another program's data, that the spec retains, or whose member is still in the
			// membership.
		}
		if c.Foreign || want.KeepVolumes || m.Has(c.MemberID) {
			continue
		}

		s.Message = fmt.Sprintf("deleting volume claim %s: its member was removed from the cluster", c.Name)
		if !c.Terminating {
			s.Action = model.DeleteClaim{Claim: c}
		}
		return s, true
	}
	return Step{}, false
}

// relaxDisruptionBudget is the rule that sets minAvailable of the PodDisruptionBudget to the value that the current
// voters need. Other rules raise the budget before a membership change, and this rule lowers it afterwards.
func relaxDisruptionBudget(_ Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	need := budgetFor(m)
	if evictionLosesOnlyCopy(seen, m) {
		need = 1 // block node drains, although that normally must not happen with a single voter (see budget)
	}
	if *seen.MinAvailable == need {
		return Step{}, false
	}
	return Step{
		Action:    model.SetMinAvailable{MinAvailable: need},
		Reason:    api.ReasonApplyingObjects,
		Operation: seen.Persisted.Operation.Name(),
		Message:   fmt.Sprintf("updating the PodDisruptionBudget to keep %d voters available", need),
	}, true
}
