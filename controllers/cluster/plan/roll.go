package plan

import (
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file has the planner's rules for replacing Pods. A rule returns the operator's next step and true, or false if
// it does not apply. Step.Wait returns a step that only waits, and true, so it also keeps the later rules from running.
//
// The "budget" is the PodDisruptionBudget, which normally requires a quorum of ready Pods. An eviction respects the
// budget, and a deletion bypasses it. A member is "impaired" if it reports that it is unhealthy, other than because it
// is starting. A member "keeps up" if it replies to the leader and has caught up. A Pod is "held back" if its member is
// ready but the Pod is not (see IsHeldBack).

// rollingUpdate is the rule that replaces Pods with an outdated revision, one at a time, in the order of nextToUpdate.
// With three members, of which db-2 is next:
//
//	db-0      db-1      db-2      step
//	healthy   healthy   healthy   replace db-2; if it leads, transfer leadership first
//	healthy   starting  healthy   wait for db-1, and then for spec.minReadySeconds (see unprovenPod)
//	healthy   impaired  healthy   wait for db-1
//	healthy   impaired  impaired  replace db-2 if db-0 and db-1 still replicate: the update may be the fix
//
// healthObstacle decides the last two cases.
func rollingUpdate(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	next, ok := nextToUpdate(seen, leader)
	if !ok {
		return Step{}, false
	}
	s := Step{
		Action:    model.EvictPod{Pod: next, StatefulSet: seen.StatefulSet},
		Reason:    api.ReasonRollingUpdate,
		Operation: bootstrapOr(seen, api.OperationRollingUpdate),
		Event:     api.EventPodRolled,
		Message:   fmt.Sprintf("updating Pod %s to the new revision", next.Name),
		Recreates: model.NewPod(next.Name),
	}

	voters := m.Voters()
	claim, _ := seen.Claim(next.Name)
	if claim.Terminating && len(voters) < 3 {
		return s.Wait("volume claim %s is being deleted, and its data is lost when the Pod stops: "+
			"too few other members have the data to replace the Pod; set replicas to 3 first", claim.Name)
	}
	// Recreates lists the objects that Kubernetes must create again after this step.
	s.Recreates.Claim = claim.Terminating

	disrupted := seen.MemberIDs(func(p Pod) bool { return p.Name == next.Name })
	if why := healthObstacle(seen, leader, disrupted...); why != "" {
		return s.Wait("waiting before %s is updated, because %s", next.Name, why)
	}

	for _, p := range seen.Pods {
		if p.Name != next.Name && delaysUpdate(seen, p, leader) {
			return s.Wait("waiting for %s to be healthy before %s is updated%s",
				p.Name, next.Name, model.WithReason(p.NotReadyReason))
		}
	}
	if len(seen.Pods) < int(seen.StatefulSet.Replicas) || next.Terminating {
		return s.Wait("waiting for all Pods to run")
	}
	if p, found := unprovenPod(seen, want, next); found {
		return s.Wait("waiting until %s has been ready for %s (spec.minReadySeconds) before %s is updated",
			p.Name, want.MinReady, next.Name)
	}

	if next.Name == leader.Name && len(voters) > 1 {
		return transferLeadership(seen, leader, model.Without(voters, []string{leader.Report.MemberID}), s), true
	}
	if budgetBlocksUpdate(seen, next, leader, voters, disrupted) {
		s.Action = model.DeletePod{Pod: next, StatefulSet: seen.StatefulSet}
	}
	return s, true
}

// delaysUpdate reports whether the update of another Pod must wait for p.
func delaysUpdate(seen Observation, p, leader Pod) bool {
	if p.IsImpaired() && !p.Terminating {
		// rollingUpdate has already asked healthObstacle whether an impaired member is acceptable. However, if an
		// updated member has never been ready and does not replicate, the new template may be the cause.
		return !seen.IsOutdated(p) && !p.HasBeenReady && !model.KeepsUp(leader, p.Report.MemberID)
	}
	isReady := p.IsSteady() || seen.IsHeldBack(p)
	serves := !p.Terminating && isReady && p.Report != nil && model.KeepsUp(leader, p.Report.MemberID)
	return !serves
}

// budgetBlocksUpdate reports whether the budget could reject the eviction of next forever, although rollingUpdate has
// accepted the disruption. disrupted holds the ID of the member in next.
func budgetBlocksUpdate(seen Observation, next, leader Pod, voters, disrupted []string) bool {
	// One or two members tolerate no disruption. This one is intended, because the user has changed the template.
	if len(voters) <= 2 {
		return true
	}
	// The budget counts only ready Pods, so it misses a working member whose Pod is held back.
	if slices.ContainsFunc(seen.Pods, seen.IsHeldBack) {
		return true
	}
	// It also misses impaired members that turn clients away, but still replicate the log.
	countedByBudget := model.CountKeepingUp(leader, voters, append(unavailableMembers(seen), disrupted...))
	return next.IsImpaired() && countedByBudget < budget(len(voters))
}

// evictBeforeDataLoss is the rule that evicts the Pod of a desired member whose claim is being deleted, provided that
// the other members have a quorum without it. The member loses its data at the next restart anyway, and that restart
// could come at a worse moment. Other rules then replace the member.
func evictBeforeDataLoss(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	voters := m.Voters()
	if !seen.Persisted.Initialized || len(voters) < 3 {
		return Step{}, false
	}

	// While the cluster is closed to clients, no Pod is ready, so the PodDisruptionBudget would reject the eviction.
	// Retrying it would keep the later rules from adding the voters that a restored cluster is waiting for.
	if !leader.Report.Open {
		return Step{}, false
	}

	for _, p := range seen.Pods {
		claim, ok := seen.Claim(p.Name)
		if !ok || !claim.Terminating || p.Terminating || !want.IsDesired(p.Name) || !seen.IsMember(p) {
			continue
		}
		if !model.KeepsQuorum(leader, voters, voters, append(unavailableMembers(seen), p.Report.MemberID)) {
			continue
		}
		if healthObstacle(seen, leader, p.Report.MemberID) != "" {
			continue
		}

		s := Step{
			Action:    model.EvictPod{Pod: p, StatefulSet: seen.StatefulSet},
			Reason:    api.ReasonReplacingMember,
			Operation: api.OperationReplaceMember,
			Event:     api.EventPodRolled,
			Message: fmt.Sprintf(
				"volume claim %s is being deleted: replacing its member while the others are healthy", claim.Name),
			Recreates: newMember(p.Name),
		}

		// Transfer leadership before lowering the budget. While the transfer has to wait, promoteLearners runs and
		// raises the budget, and lowering it here again would start a loop.
		if p.Name == leader.Name {
			s = transferLeadership(seen, leader, model.Without(voters, []string{p.Report.MemberID}), s)
		} else if need := budgetFor(m); *seen.MinAvailable > need {
			// The budget was raised for voters that have not joined yet, and would reject the eviction forever.
			s.Action, s.Event = model.SetMinAvailable{MinAvailable: need}, ""
		}
		return s, !s.Waiting() // the eviction is not urgent, so it must not hold up the later rules
	}

	return Step{}, false
}

// nextToUpdate returns the Pod with an outdated revision that should be replaced next, or false if there is none:
//
//  1. A Pod that is terminating or not ready goes first, because replacing it costs no availability. A held-back Pod
//     has a working member, so it does not count here while an outdated Pod is impaired.
//  2. The other Pods follow in the order of firstToDisrupt: impaired members, then followers, then the leader.
//
// Among equal Pods, the highest ordinal goes first, as in a StatefulSet.
func nextToUpdate(seen Observation, leader Pod) (Pod, bool) {
	outdated := slices.DeleteFunc(slices.Clone(seen.Pods), func(p Pod) bool { return !seen.IsOutdated(p) })
	anyImpaired := slices.ContainsFunc(outdated, Pod.IsImpaired)
	for _, p := range slices.Backward(outdated) {
		canWait := p.IsSteady() || (anyImpaired && seen.IsHeldBack(p))
		if !canWait || p.Terminating {
			return p, true
		}
	}

	next := firstToDisrupt(outdated, leader)
	return next, next.Name != ""
}

// awaitMembers is the rule that waits for desired members that are missing, lagging or not ready.
func awaitMembers(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if seen.StatefulSet.Revision == "" {
		return Step{Reason: api.ReasonRollingUpdate}.Wait(
			"waiting for Kubernetes to process the new template of the StatefulSet")
	}

	s := Step{Reason: api.ReasonMemberUnhealthy}
	for n := range want.Replicas {
		p, ok := seen.Pod(want.Pod(n))
		switch {
		case !ok:
			return s.Wait("Pod %s is missing", want.Pod(n))
		case p.Terminating:
			return s.Wait("Pod %s is being replaced", p.Name)
		case p.Report == nil:
			// If the leader is in contact with all voters, only the operator's connection is at fault.
			if p.Probe().MayServe() && model.CountKeepingUp(leader, m.Voters(), nil) == int32(len(m.Voters())) {
				s.Reason = api.ReasonMemberUnreachable
			}
			return s.Wait("%s does not answer%s", p.Name, model.WithReason(p.UnreachableReason))
		case p.IsImpaired() && seen.ClaimDeletion(p.Name) == "":
			continue // awaitHealth reports it
		case p.Name != leader.Name && !model.Progress(leader, p.Report.MemberID).Active:
			return s.Wait("the leader %s gets no replies from %s", leader.Name, p.Name)
		case !model.KeepsUp(leader, p.Report.MemberID):
			return s.Wait("%s has not caught up with the leader", p.Name)
		case p.Ready && p.SidecarFailing:
			return s.Wait("a sidecar of %s is failing: %s", p.Name, p.NotReadyReason)
		case !p.Ready || !p.Report.Ready:
			return s.Wait("%s does not serve clients yet%s", p.Name, model.WithReason(p.NotReadyReason))
		case seen.ClaimDeletion(p.Name) != "":
			advice := ""
			if len(m.Voters()) < 3 {
				advice = "; do not restart this Pod, and set replicas to 3 first: " +
					"too few other members have the data to replace it"
			}
			return s.Wait("%s%s", seen.ClaimDeletion(p.Name), advice)
		}
	}

	return Step{}, false
}

// evictionLosesOnlyCopy reports whether m has a single voter, whose data would be destroyed by evicting its Pod.
func evictionLosesOnlyCopy(seen Observation, m *Membership) bool {
	voters := m.Voters()
	return len(voters) == 1 && slices.Contains(seen.MemberIDs(seen.LosesDataWhenDeleted), voters[0])
}
