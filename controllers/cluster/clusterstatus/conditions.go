package clusterstatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// conditions sets all conditions except Archiving and AccessControlled. Reconciling and Stalled are present only while
// they are True.
func conditions(
	status *api.RaftClusterStatus,
	generation int64,
	want model.Spec,
	seen model.Observation,
	decided Decisions,
	now time.Time,
) {
	step := decided.Step
	setStatus := func(kind string, value metav1.ConditionStatus, reason, message string) {
		meta.SetStatusCondition(&status.Conditions, metav1.Condition{
			Type:               kind,
			Status:             value,
			Reason:             reason,
			Message:            message,
			ObservedGeneration: generation,
			LastTransitionTime: model.StatusTime(now), // takes effect only if the status changes
		})
	}
	set := func(kind string, is bool, reason, message string) {
		value := metav1.ConditionFalse
		if is {
			value = metav1.ConditionTrue
		}
		setStatus(kind, value, reason, message)
	}

	ready, message := isInEffect(want, seen, decided)
	set(api.ConditionReady, ready, step.Reason, message)

	available, reason, message := availableCondition(want, seen, step)
	setStatus(api.ConditionAvailable, available, reason, message)

	set(api.ConditionProgressing, step.Operation != "" || !step.Done(), step.Reason, step.Message)

	degraded, reason, message := degradedCondition(want, seen, step, status.Members)
	if reason == api.ReasonMemberUnreachable {
		setStatus(api.ConditionDegraded, metav1.ConditionUnknown, reason, message)
	} else {
		set(api.ConditionDegraded, degraded, reason, message)
	}

	encrypted, reason, message := encryption(seen)
	setStatus(api.ConditionEncrypted, encrypted, reason, message)

	if seen.Persisted.Initialized {
		set(api.ConditionInitialized, true, api.ReasonQuorumHealthy,
			"the cluster has reached the desired number of voters")
	} else {
		set(api.ConditionInitialized, false, step.Reason, step.Message)
	}

	setOrRemove := func(kind string, is bool, reason, message string) {
		if is {
			set(kind, true, reason, message)
		} else {
			meta.RemoveStatusCondition(&status.Conditions, kind)
		}
	}
	setOrRemove(api.ConditionStalled, step.Stalled != "", step.Stalled, cmp.Or(step.Refusal, step.Message))
	reconciling := !ready && step.Stalled == "" && step.Reason != api.ReasonPaused
	setOrRemove(api.ConditionReconciling, reconciling, step.Reason, step.Message)
}

// availableCondition computes the Available condition, which is True if the cluster serves clients.
func availableCondition(
	want model.Spec, seen model.Observation, step model.Step,
) (_ metav1.ConditionStatus, reason, message string) {
	verdict := seen.Verdict()
	switch {
	case verdict.Closed:
		return metav1.ConditionFalse, step.Reason, step.Message
	case verdict.IsStandby && slices.ContainsFunc(seen.Pods, seen.IsMigrating):
		return metav1.ConditionFalse, step.Reason, step.Message
	case verdict.IsStandby:
		return metav1.ConditionFalse, api.ReasonStandby, "the cluster has a quorum, but a standby serves no clients"
	// Failing disks are reported by Degraded. Available stays True while reads work, so that backups are still taken.
	case verdict.Quorum == admin.QuorumPresent:
		// The client Service uses only ready Pods, and a broken sidecar can affect all of them.
		anyReady := slices.ContainsFunc(seen.Pods, func(p model.Pod) bool { return p.Ready })
		if p, found := model.Find(seen.Pods, model.Pod.IsKeptOutOfService); found && !anyReady {
			return metav1.ConditionFalse, step.Reason, fmt.Sprintf(
				"no Pod is ready, so the client Service has no endpoints; in %s: %s", p.Name, p.NotReadyReason)
		}
		return metav1.ConditionTrue, api.ReasonQuorumHealthy, "a quorum answered a linearizable read"
	}

	// No quorum has answered. That is expected while the cluster is being created or is stopped on purpose, and the
	// step then has the explanation.
	stopped := want.Deleting || step.Reason == api.ReasonHibernated || seen.Persisted.InPlace.InProgress()
	shouldServe := seen.Persisted.Initialized && !stopped

	if starting := model.AwaitedForQuorum(want, seen, step); shouldServe && len(starting) > 0 {
		if verdict.Quorum == admin.QuorumUnknown { // a member that does not answer may have started already
			return metav1.ConditionUnknown, api.ReasonMemberStarting, model.DescribeStart(starting)
		}
		return metav1.ConditionFalse, api.ReasonMemberStarting, model.DescribeStart(starting)
	}

	// Members that the operator cannot reach may still be serving clients. Available is then Unknown, because
	// QuorumLost could mislead the user into recovering a cluster that works.
	if verdict.Quorum == admin.QuorumUnknown {
		if !shouldServe {
			return metav1.ConditionUnknown, step.Reason, step.Message
		}
		reason, message = model.DescribeNoLeader(seen)
		return metav1.ConditionUnknown, reason, message
	}

	// If all members are lost, the step has the more specific reason.
	if shouldServe && step.Stalled != api.ReasonAllMembersLost {
		return metav1.ConditionFalse, orDataRefused(api.ReasonQuorumLost, step), step.Message
	}
	return metav1.ConditionFalse, step.Reason, step.Message
}

// isInEffect computes the Ready condition, which is true if the cluster matches its spec. Pausing is part of the spec,
// so a paused cluster is ready if it would be ready without the pause.
func isInEffect(want model.Spec, seen model.Observation, decided Decisions) (ready bool, message string) {
	step := decided.Step
	if decided.Unpaused != nil {
		ready, pending := isInEffect(want, seen, Decisions{Step: *decided.Unpaused})
		if ready {
			return true, step.Message
		}
		return false, step.Message + "; without the pause: " + pending
	}

	resting := step.Done() && step.Stalled == "" && step.Operation != api.OperationMigrate && !want.Deleting
	return resting && (seen.Available() || step.Reason == api.ReasonHibernated), step.Message
}

// degradedCondition combines all problems into the Degraded condition. The condition has only one reason, which is the
// first of these that applies:
//
//  1. An alarm is active.
//  2. A store is damaged.
//  3. Voters have failed or are missing, or their claims are being deleted.
//  4. Disk space is low.
//  5. Too many voters are on one node or in one zone.
//
// For example, a cluster with an alarm and a failed voter has the reason AlarmActive, and a message that describes the
// alarm and then the voter. listed is status.members.
func degradedCondition(
	want model.Spec, seen model.Observation, step model.Step, listed []api.MemberStatus,
) (degraded bool, reason, message string) {
	degraded, reason, message = degradation(want, seen, step)
	reason = orDataRefused(reason, step)

	// add puts a less urgent problem, if there is one, after the problems found so far.
	add := func(itsReason, problem string) {
		switch {
		case problem == "":
		case degraded:
			message += "; " + problem
		default:
			degraded = true
			reason = itsReason
			message = problem
		}
	}
	add(api.ReasonMemberUnhealthy, describeDeletedClaim(want, seen))
	add(api.ReasonLowDiskSpace, describeShortage(want, listed, seen))

	// Bad placement is long-lasting, so it must not hide a new problem.
	_, hasLeader := seen.Leader()
	if !degraded && hasLeader && !want.Deleting && want.Replicas > 0 {
		add(describeConcentration(seen, seen.Membership().Voters()))
	}

	// override puts a more urgent problem, if there is one, in front of the problems found so far.
	override := func(urgentReason, problem string) {
		if problem == "" {
			return
		}
		if degraded {
			problem += "; " + message
		}
		degraded = true
		reason = urgentReason
		message = problem
	}
	override(api.ReasonMemberUnhealthy, model.DescribeDamage(seen))
	override(api.ReasonAlarmActive, describeAlarms(seen))
	return degraded, reason, message
}

// describeAlarms describes the alarms that block writes, with the remedy, or returns "" if there are none.
func describeAlarms(seen model.Observation) string {
	if alarms := seen.Verdict().Alarms; len(alarms) > 0 {
		return admin.DescribeAlarms(alarms)
	}
	return ""
}

// degradation reports whether the cluster tolerates fewer failures than its replica count should allow. It also returns
// the reason and the message for the Degraded condition. The absence of members that the operator is adding or
// restarting is expected. For example, with three replicas:
//
//	situation                                       degraded   reason
//	all three voters keep up                        false      QuorumHealthy
//	one is down, because the operator starts it     false      MemberStarting
//	one is down unexpectedly                        true       MemberUnhealthy or NodeNotReady
//	there are two voters, and no member is starting true       MissingVoters
//	one keeps up, but does not answer the operator  false      MemberUnreachable, which is shown as Unknown
func degradation(want model.Spec, seen model.Observation, step model.Step) (bool, string, string) {
	starting := model.ExpectedAbsences(want, seen, step)
	leader, ok := seen.Leader()
	switch {
	case want.Deleting:
		return false, api.ReasonDeleting, "the RaftCluster is being deleted: no members are expected"
	case want.Replicas == 0 && seen.LossIfAllPodsStop() == "": // otherwise hibernation waits, and the members still run
		return false, api.ReasonHibernated, "replicas is 0: no members are expected"
	// The old leader still answers while the Pods are being stopped.
	case seen.Persisted.InPlace.InProgress() && (!ok || seen.Persisted.InPlace.Phase.AwaitsJob()):
		return true, api.ReasonRestoring, "the members are stopped for a restore in place"
	case !ok && !seen.Persisted.Initialized:
		return false, api.ReasonForming, "the cluster is still being bootstrapped"
	case len(model.AwaitedForQuorum(want, seen, step)) > 0:
		return false, api.ReasonMemberStarting, model.DescribeStart(starting)
	case !ok:
		reason, why := model.DescribeNoLeader(seen)
		return reason == api.ReasonQuorumLost, reason, why
	}

	// The established voters are those that are not starting. Only their failures degrade the cluster.
	voters := leader.Membership().Voters()
	isStarting := func(e admin.Member) bool { return slices.Contains(starting, e.Name) }
	established := model.Without(voters, leader.Membership().IDs(isStarting))
	if _, failure := describeFailures(seen, leader, model.Without(established, joiningNewLeader(seen))); failure != "" {
		reason, why := describeFailures(seen, leader, voters) // the message counts every voter that is down
		return true, reason, why
	}
	if len(established)+len(starting) < int(want.Replicas) {
		return true, api.ReasonMissingVoters, fmt.Sprintf("%d of %d members are voters", len(voters), want.Replicas)
	}

	// All established voters keep up with the leader. However, a voter's health is known only from its own report.
	answers := func(id string) bool {
		_, ok := seen.PodOfMember(id)
		return ok
	}
	if silent := slices.DeleteFunc(established, answers); len(silent) > 0 {
		return false, api.ReasonMemberUnreachable,
			"the health of these voters is unknown, " +
				"because only the leader can reach them: " + leader.Membership().Names(silent)
	}

	if len(starting) > 0 {
		return false, api.ReasonMemberStarting, model.DescribeStart(starting) + "; all other voters are healthy"
	}
	return false, api.ReasonQuorumHealthy, "all voters are healthy"
}

// describeFailures describes how many of the given voters do not keep up with the leader, and which of them are
// unhealthy. why is empty if there is no failure.
func describeFailures(seen model.Observation, leader model.Pod, voters []string) (reason, why string) {
	reason = api.ReasonMemberUnhealthy
	down := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return model.KeepsUp(leader, id) })

	var failures []string
	if len(down) > 0 {
		lost := seen.DescribeLostNodes()
		if lost != "" {
			reason, lost = api.ReasonNodeNotReady, ": "+lost
		}
		failures = append(failures,
			fmt.Sprintf("%d of %d voters are down or lag behind the leader%s", len(down), len(voters), lost))
	}

	for _, p := range seen.Pods {
		// Only voters count. A new learner is unhealthy until it has caught up, which is not a failure.
		if p.Unhealthy() != nil && slices.Contains(voters, p.Report.MemberID) {
			failures = append(failures, model.DescribeUnhealthy(p))
		}
		if p.IsKeptOutOfService() && slices.Contains(voters, p.Report.MemberID) {
			failures = append(failures, fmt.Sprintf("Pod %s is not healthy: %s", p.Name, p.NotReadyReason))
		}
	}

	// Kubernetes may notice a failure before the leader does, and it also notices a frozen disk. A voter that the
	// leader counts as keeping up has therefore failed too if all of this is true:
	//
	//   - The voter does not answer the operator.
	//   - Its readiness probe shows that it serves no clients.
	//   - Its node is ready. Otherwise the node may have lost only its kubelet, and the probe means nothing.
	//   - The cluster is open to clients. Until then, no member serves any.
	for _, e := range leader.Membership().Members {
		p, _ := seen.Pod(e.Name)
		failsSilently := p.Report == nil && !p.Probe().MayServe() && !p.NodeNotReady && leader.Report.Open
		if failsSilently && slices.Contains(voters, e.ID) && model.KeepsUp(leader, e.ID) {
			failures = append(failures, e.Name+" does not answer, and serves no clients")
		}
	}
	return reason, strings.Join(failures, "; ")
}

// orDataRefused returns the reason for a condition that would otherwise have the given reason.
func orDataRefused(reason string, step model.Step) string {
	if reason == api.ReasonQuorumLost && step.Reason == api.ReasonDataRefused {
		return step.Reason
	}
	return reason
}

// joiningNewLeader returns the IDs of the healthy members if the previous step has transferred leadership. The operator
// observes the new leader within milliseconds, often before all followers have replied to its first message.
func joiningNewLeader(seen model.Observation) []string {
	if op := seen.Persisted.Operation; op == nil || op.Step != (model.Step{Action: model.TransferLeadership{}}).Kind() {
		return nil
	}
	return seen.MemberIDs(func(p model.Pod) bool {
		return p.Ready && p.Joined() && p.Report.Ready && p.Unhealthy() == nil
	})
}
