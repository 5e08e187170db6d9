package plan

import (
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
)

// This file has the planner's rules for replacing Pods. A rule returns the operator's next step and true, or false if
// it does not apply. Step.wait returns a step that only waits, and true, so it also keeps the later rules from running.
//
// The "budget" is the PodDisruptionBudget, which normally requires a quorum of ready Pods. An eviction respects the
// budget, and a deletion bypasses it. A member is "impaired" if it reports that it is unhealthy, other than because it
// is starting. A member "keeps up" if it replies to the leader and has caught up. A Pod is "held back" if its member is
// ready but the Pod is not (see isHeldBack).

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
		Action:    EvictPod{Pod: next, StatefulSet: seen.StatefulSet},
		Reason:    api.ReasonRollingUpdate,
		Operation: bootstrapOr(seen, api.OperationRollingUpdate),
		Event:     api.EventPodRolled,
		Message:   fmt.Sprintf("updating Pod %s to the new revision", next.Name),
		Recreates: newPod(next.Name),
	}

	voters := m.Voters()
	claim, _ := seen.claim(next.Name)
	if claim.Terminating && len(voters) < 3 {
		return s.wait("volume claim %s is being deleted, and its data is lost when the Pod stops: "+
			"too few other members have the data to replace the Pod; set replicas to 3 first", claim.Name)
	}
	// Recreates lists the objects that Kubernetes must create again after this step.
	s.Recreates.Claim = claim.Terminating

	disrupted := seen.memberIDs(func(p Pod) bool { return p.Name == next.Name })
	if why := seen.healthObstacle(leader, disrupted...); why != "" {
		return s.wait("waiting before %s is updated, because %s", next.Name, why)
	}

	for _, p := range seen.Pods {
		if p.Name != next.Name && seen.delaysUpdate(p, leader) {
			return s.wait("waiting for %s to be healthy before %s is updated%s",
				p.Name, next.Name, withReason(p.NotReadyReason))
		}
	}
	if len(seen.Pods) < int(seen.StatefulSet.Replicas) || next.Terminating {
		return s.wait("waiting for all Pods to run")
	}
	if p, found := seen.unprovenPod(want, next); found {
		return s.wait("waiting until %s has been ready for %s (spec.minReadySeconds) before %s is updated",
			p.Name, want.MinReady, next.Name)
	}

	if next.Name == leader.Name && len(voters) > 1 {
		return transferLeadership(seen, leader, without(voters, []string{leader.Report.MemberID}), s), true
	}
	if seen.budgetBlocksUpdate(next, leader, voters, disrupted) {
		s.Action = DeletePod{Pod: next, StatefulSet: seen.StatefulSet}
	}
	return s, true
}

// delaysUpdate reports whether the update of another Pod must wait for p.
func (o Observation) delaysUpdate(p, leader Pod) bool {
	if p.isImpaired() && !p.Terminating {
		// rollingUpdate has already asked healthObstacle whether an impaired member is acceptable. However, if an
		// updated member has never been ready and does not replicate, the new template may be the cause.
		return !o.outdated(p) && !p.HasBeenReady && !keepsUp(leader, p.Report.MemberID)
	}
	isReady := p.isSteady() || o.isHeldBack(p)
	serves := !p.Terminating && isReady && p.Report != nil && keepsUp(leader, p.Report.MemberID)
	return !serves
}

// budgetBlocksUpdate reports whether the budget could reject the eviction of next forever, although rollingUpdate has
// accepted the disruption. disrupted holds the ID of the member in next.
func (o Observation) budgetBlocksUpdate(next, leader Pod, voters, disrupted []string) bool {
	// One or two members tolerate no disruption. This one is intended, because the user has changed the template.
	if len(voters) <= 2 {
		return true
	}
	// The budget counts only ready Pods, so it misses a working member whose Pod is held back.
	if slices.ContainsFunc(o.Pods, o.isHeldBack) {
		return true
	}
	// It also misses impaired members that turn clients away, but still replicate the log.
	countedByBudget := countKeepingUp(leader, voters, append(o.unavailableMembers(), disrupted...))
	return next.isImpaired() && countedByBudget < budget(len(voters))
}

// isHeldBack reports whether p is outdated and not ready, although its member is ready. A sidecar or a readiness gate
// in the old template can cause that in all Pods at once, and only the update fixes it.
func (o Observation) isHeldBack(p Pod) bool {
	return o.outdated(p) && p.isOnlyMemberReady()
}

// isOnlyMemberReady reports whether the member is ready, but its Pod is not, or only between two crashes.
func (p Pod) isOnlyMemberReady() bool {
	return !p.isSteady() && p.Report != nil && p.Report.Ready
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
		claim, ok := seen.claim(p.Name)
		if !ok || !claim.Terminating || p.Terminating || !want.isDesired(p.Name) || !seen.isMember(p) {
			continue
		}
		if !keepsQuorum(leader, voters, voters, append(seen.unavailableMembers(), p.Report.MemberID)) {
			continue
		}
		if seen.healthObstacle(leader, p.Report.MemberID) != "" {
			continue
		}

		s := Step{
			Action:    EvictPod{Pod: p, StatefulSet: seen.StatefulSet},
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
			s = transferLeadership(seen, leader, without(voters, []string{p.Report.MemberID}), s)
		} else if need := budgetFor(m); *seen.MinAvailable > need {
			// The budget was raised for voters that have not joined yet, and would reject the eviction forever.
			s.Action, s.Event = SetMinAvailable{need}, ""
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
	outdated := slices.DeleteFunc(slices.Clone(seen.Pods), func(p Pod) bool { return !seen.outdated(p) })
	anyImpaired := slices.ContainsFunc(outdated, Pod.isImpaired)
	for _, p := range slices.Backward(outdated) {
		canWait := p.isSteady() || (anyImpaired && seen.isHeldBack(p))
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
		return Step{Reason: api.ReasonRollingUpdate}.wait(
			"waiting for Kubernetes to process the new template of the StatefulSet")
	}

	s := Step{Reason: api.ReasonMemberUnhealthy}
	for n := range want.Replicas {
		p, ok := seen.pod(want.Pod(n))
		switch {
		case !ok:
			return s.wait("Pod %s is missing", want.Pod(n))
		case p.Terminating:
			return s.wait("Pod %s is being replaced", p.Name)
		case p.Report == nil:
			// If the leader is in contact with all voters, only the operator's connection is at fault.
			if p.probe().MayServe() && countKeepingUp(leader, m.Voters(), nil) == int32(len(m.Voters())) {
				s.Reason = api.ReasonMemberUnreachable
			}
			return s.wait("%s does not answer%s", p.Name, withReason(p.UnreachableReason))
		case p.isImpaired() && seen.claimDeletion(p.Name) == "":
			continue // awaitHealth reports it
		case p.Name != leader.Name && !progress(leader, p.Report.MemberID).Active:
			return s.wait("the leader %s gets no replies from %s", leader.Name, p.Name)
		case !keepsUp(leader, p.Report.MemberID):
			return s.wait("%s has not caught up with the leader", p.Name)
		case p.Ready && p.SidecarFailing:
			return s.wait("a sidecar of %s is failing: %s", p.Name, p.NotReadyReason)
		case !p.Ready || !p.Report.Ready:
			return s.wait("%s does not serve clients yet%s", p.Name, withReason(p.NotReadyReason))
		case seen.claimDeletion(p.Name) != "":
			advice := ""
			if len(m.Voters()) < 3 {
				advice = "; do not restart this Pod, and set replicas to 3 first: " +
					"too few other members have the data to replace it"
			}
			return s.wait("%s%s", seen.claimDeletion(p.Name), advice)
		}
	}

	return Step{}, false
}
