package plan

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
)

// This file computes the status of a RaftCluster. In each reconcile, the operator compares the spec (want) with what it
// has observed (seen), and plans one Step: an action, a wait, or nothing to do. The step's Reason and Message are the
// default explanation in every condition. Step.Stalled is set if the user must intervene.
//
// The observation has two sources. Kubernetes provides the Pods. Each member that answers the operator provides a
// report (Pod.Report), and the leader's report also shows which members "keep up": they have responded to the leader
// recently, and have caught up. seen.Persisted is the status from the previous reconcile.

// Decisions holds what the rules have decided for one observation.
type Decisions struct {
	Step Step
	// Unpaused is the step that the rules would choose without spec.paused. It is nil unless the pause determines Step.
	Unpaused *Step
	// RequestedRestore is the plan for the request in spec.restoreInPlace, or nil if there is nothing to plan.
	RequestedRestore *api.RestoreInPlaceStatus
}

// Update updates status from the observation and the decisions that were made for it. It recomputes everything except
// the fields that are persisted between reconciles. generation is the generation of the observed spec.
func Update(
	status *api.RaftClusterStatus,
	generation int64,
	want Spec,
	seen Observation,
	decided Decisions,
	now time.Time,
) {
	step := decided.Step
	status.ObservedGeneration = generation
	countMembers(status, seen)
	leader, _ := seen.Leader()
	status.Leader = leader.Name

	before := status.Members
	status.Members = members(want, seen, before)
	if seen.quorumLost(want) {
		setLastKnownStates(status.Members, before, seen)
	}

	status.Version = commonVersion(seen)
	status.ClusterVersion = seen.clusterVersion()
	status.Upgrade = upgradeStatus(want, seen, now)
	status.Image, status.Rollout = rolloutStatus(want, seen)
	status.DeferredImage = seen.deferredImage(want)

	status.TLS = seen.TLS.Status
	status.Signing = seen.Signing
	if size := seen.volumeSize(want); !size.IsZero() { // keep the previous size while the StatefulSet is recreated
		status.VolumeSize = &size
	}
	if leader.Report != nil {
		status.DataSize = dataSize(leader.Report.StoreBytes)
	}

	status.Operation = operation(want, seen, step, now)
	status.Migration = migrationStatus(want, seen, status.Migration)
	status.Standby = standbyStatus(want, seen)
	describeRestore(want, status.Restore, seen.Job, step)
	status.RestoreInPlace = restoreInPlaceStatus(want, seen, decided)
	describeRecovery(status.Recovery, step)
	backups := want.backupsInEffect(seen)
	describeArchive(status, generation, backups, seen, now)
	describeOwner(status, generation, backups, seen, now)

	conditions(status, generation, want, seen, decided, now)
	access := metav1.Condition{
		Type:               api.ConditionAccessControlled,
		ObservedGeneration: generation,
		LastTransitionTime: statusTime(now),
	}
	access.Status, access.Reason, access.Message = accessControl(want, seen)
	meta.SetStatusCondition(&status.Conditions, access)

	shortenMessages(status)
	status.Reason = reasons(status.Conditions)
}

// countMembers sets the Pod and member counts in status.
func countMembers(status *api.RaftClusterStatus, seen Observation) {
	status.Replicas = int32(len(seen.Pods))
	status.ReadyReplicas = 0
	for _, p := range seen.Pods {
		if p.Ready && !p.Terminating {
			status.ReadyReplicas++
		}
	}

	counts := seen.counts()
	status.UpdatedReplicas = seen.updatedPods()
	status.VotingMembers = counts.Voters
	status.Learners = counts.Learners

	status.FailureTolerance = nil
	if n := seen.verdict().Survives; n != nil {
		status.FailureTolerance = new(int32(*n))
	}
}

// statusTime truncates t to whole seconds, as the API server does, so that an unchanged status compares equal.
func statusTime(t time.Time) metav1.Time { return metav1.NewTime(t.Truncate(time.Second)) }

// operation computes status.operation for step. If the step continues the operation in the previous status, the start
// time is kept, and so is the time of the last progress unless there is new progress.
func operation(want Spec, seen Observation, step Step, now time.Time) *api.Operation {
	if step.Operation == "" {
		return nil
	}

	at := statusTime(now)
	op := &api.Operation{
		Type:             step.Operation,
		Step:             step.Kind(),
		Member:           step.Member(),
		StartingMembers:  startingMembers(want, seen, step),
		StartTime:        at,
		LastProgressTime: at,
	}

	last := seen.Persisted.Operation
	if last == nil || last.Type != op.Type {
		return op
	}

	op.StartTime = last.StartTime
	if !seen.hasProgressed() {
		op.LastProgressTime = last.LastProgressTime
	}
	return op
}

// members computes status.members: one entry for each Pod, and one for each member without a Pod, sorted by ordinal.
// before is the previous list.
func members(want Spec, seen Observation, before []api.MemberStatus) []api.MemberStatus {
	var list []api.MemberStatus
	m := seen.Membership()
	for _, p := range seen.Pods {
		s := api.MemberStatus{Name: p.Name, Role: api.RoleUnknown, Ready: p.Ready && !p.Terminating}
		s.NodeName, s.Zone = p.Node, p.Zone
		if r := p.Report; r != nil {
			s.ID = r.MemberID
			s.Version = r.Version
			s.Role = roleOutsideCluster(r.State)
			if seen.isMember(p) {
				s.Role, s.Lag = role(seen, m, r.MemberID), lag(seen, r.MemberID)
			}
			if r.Disk != nil {
				s.Disk = diskState(r.Disk, previousStatus(before, &s).Disk)
			}
		}
		list = append(list, s)
	}

	if m != nil {
		list = addSilentMembers(list, m)
	}
	slices.SortStableFunc(list, func(a, b api.MemberStatus) int { return want.Compare(a.Name, b.Name) })
	return list
}

// addSilentMembers adds the members of m whose ID no Pod reports to list. If a Pod has such a member's name and has not
// answered, the Pod's entry is completed. If the Pod reports another ID, as during a replacement, the name appears
// twice.
func addSilentMembers(list []api.MemberStatus, m *Membership) []api.MemberStatus {
	for _, e := range m.Members {
		if slices.ContainsFunc(list, func(s api.MemberStatus) bool { return s.ID == e.ID }) {
			continue
		}
		unanswered := func(s api.MemberStatus) bool { return s.Name == e.Name && s.ID == "" }
		s := findOrAdd(&list, api.MemberStatus{Name: e.Name}, unanswered)
		s.ID, s.Role = e.ID, api.RoleUnknown
	}
	return list
}

// roleOutsideCluster returns the role to show for a member in the given state that is not part of this cluster.
func roleOutsideCluster(state admin.State) api.MemberRole {
	switch state {
	case admin.StateUnjoined:
		return api.RoleUnjoined
	case admin.StateRemoved:
		return api.RoleRemoved
	case admin.StateCorrupt:
		return api.RoleCorrupt
	case admin.StateCopied:
		return api.RoleCopied
	}
	return api.RoleForeign
}

// role returns the role to show for the member of this cluster with the given ID.
func role(seen Observation, m *Membership, id string) api.MemberRole {
	if m == nil {
		return api.RoleUnknown
	}

	e, ok := m.Find(id)
	leader, hasLeader := seen.Leader()
	switch {
	case hasLeader && leader.Report.MemberID == id:
		return api.RoleLeader
	case !ok:
		return api.RoleRemoved
	case e.Suffrage == admin.SuffrageLearner:
		return api.RoleLearner
	}

	return api.RoleVoter
}

// lag classifies how far the member is behind the leader. It returns a category instead of a number of entries, because
// a number would change under any load, and every poll would then write the status.
func lag(seen Observation, id string) api.MemberLag {
	leader, ok := seen.Leader()
	if !ok {
		return ""
	}

	p := progress(leader, id)
	switch {
	case keepsUp(leader, id):
		return api.LagNone
	case p.Mode == "snapshot" || !p.Active:
		return api.LagFarBehind
	}

	return api.LagBehind
}

// conditions sets all conditions except Archiving and AccessControlled. Reconciling and Stalled are present only while
// they are True.
func conditions(
	status *api.RaftClusterStatus,
	generation int64,
	want Spec,
	seen Observation,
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
			LastTransitionTime: statusTime(now), // takes effect only if the status changes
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
func availableCondition(want Spec, seen Observation, step Step) (_ metav1.ConditionStatus, reason, message string) {
	verdict := seen.verdict()
	switch {
	case verdict.Closed:
		return metav1.ConditionFalse, step.Reason, step.Message
	case verdict.IsStandby && slices.ContainsFunc(seen.Pods, seen.isMigrating):
		return metav1.ConditionFalse, step.Reason, step.Message
	case verdict.IsStandby:
		return metav1.ConditionFalse, api.ReasonStandby, "the cluster has a quorum, but a standby serves no clients"
	// Failing disks are reported by Degraded. Available stays True while reads work, so that backups are still taken.
	case verdict.Quorum == admin.QuorumPresent:
		// The client Service uses only ready Pods, and a broken sidecar can affect all of them.
		anyReady := slices.ContainsFunc(seen.Pods, func(p Pod) bool { return p.Ready })
		if p, found := find(seen.Pods, Pod.isKeptOutOfService); found && !anyReady {
			return metav1.ConditionFalse, step.Reason, fmt.Sprintf(
				"no Pod is ready, so the client Service has no endpoints; in %s: %s", p.Name, p.NotReadyReason)
		}
		return metav1.ConditionTrue, api.ReasonQuorumHealthy, "a quorum answered a linearizable read"
	}

	// No quorum has answered. That is expected while the cluster is being created or is stopped on purpose, and the
	// step then has the explanation.
	stopped := want.Deleting || step.Reason == api.ReasonHibernated || seen.Persisted.InPlace.InProgress()
	shouldServe := seen.Persisted.Initialized && !stopped

	if starting := awaitedForQuorum(want, seen, step); shouldServe && len(starting) > 0 {
		if verdict.Quorum == admin.QuorumUnknown { // a member that does not answer may have started already
			return metav1.ConditionUnknown, api.ReasonMemberStarting, describeStart(starting)
		}
		return metav1.ConditionFalse, api.ReasonMemberStarting, describeStart(starting)
	}

	// Members that the operator cannot reach may still be serving clients. Available is then Unknown, because
	// QuorumLost could mislead the user into recovering a cluster that works.
	if verdict.Quorum == admin.QuorumUnknown {
		if !shouldServe {
			return metav1.ConditionUnknown, step.Reason, step.Message
		}
		reason, message = describeNoLeader(seen)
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
func isInEffect(want Spec, seen Observation, decided Decisions) (ready bool, message string) {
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
	want Spec, seen Observation, step Step, listed []api.MemberStatus,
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
	override(api.ReasonMemberUnhealthy, describeDamage(seen))
	override(api.ReasonAlarmActive, describeAlarms(seen))
	return degraded, reason, message
}

// describeAlarms describes the alarms that block writes, with the remedy, or returns "" if there are none.
func describeAlarms(seen Observation) string {
	if alarms := seen.verdict().Alarms; len(alarms) > 0 {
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
func degradation(want Spec, seen Observation, step Step) (bool, string, string) {
	starting := expectedAbsences(want, seen, step)
	leader, ok := seen.Leader()
	switch {
	case want.Deleting:
		return false, api.ReasonDeleting, "the RaftCluster is being deleted: no members are expected"
	case want.Replicas == 0 && seen.lossIfAllPodsStop() == "": // otherwise hibernation waits, and the members still run
		return false, api.ReasonHibernated, "replicas is 0: no members are expected"
	// The old leader still answers while the Pods are being stopped.
	case seen.Persisted.InPlace.InProgress() && (!ok || seen.Persisted.InPlace.Phase.AwaitsJob()):
		return true, api.ReasonRestoring, "the members are stopped for a restore in place"
	case !ok && !seen.Persisted.Initialized:
		return false, api.ReasonForming, "the cluster is still being bootstrapped"
	case len(awaitedForQuorum(want, seen, step)) > 0:
		return false, api.ReasonMemberStarting, describeStart(starting)
	case !ok:
		reason, why := describeNoLeader(seen)
		return reason == api.ReasonQuorumLost, reason, why
	}

	// The established voters are those that are not starting. Only their failures degrade the cluster.
	voters := leader.membership().Voters()
	isStarting := func(e admin.Member) bool { return slices.Contains(starting, e.Name) }
	established := without(voters, leader.membership().ids(isStarting))
	if _, failure := describeFailures(seen, leader, without(established, seen.joiningNewLeader())); failure != "" {
		reason, why := describeFailures(seen, leader, voters) // the message counts every voter that is down
		return true, reason, why
	}
	if len(established)+len(starting) < int(want.Replicas) {
		return true, api.ReasonMissingVoters, fmt.Sprintf("%d of %d members are voters", len(voters), want.Replicas)
	}

	// All established voters keep up with the leader. However, a voter's health is known only from its own report.
	answers := func(id string) bool {
		_, ok := seen.podOfMember(id)
		return ok
	}
	if silent := slices.DeleteFunc(established, answers); len(silent) > 0 {
		return false, api.ReasonMemberUnreachable,
			"the health of these voters is unknown, " +
				"because only the leader can reach them: " + leader.membership().names(silent)
	}

	if len(starting) > 0 {
		return false, api.ReasonMemberStarting, describeStart(starting) + "; all other voters are healthy"
	}
	return false, api.ReasonQuorumHealthy, "all voters are healthy"
}

// isKeptOutOfService reports whether the member is ready, but a sidecar or a readiness gate keeps its Pod out of the
// client Service. It is false if the Pod merely waits for the member's next readiness probe.
func (p Pod) isKeptOutOfService() bool {
	return p.isOnlyMemberReady() && p.NotReadyReason != ""
}

// describeFailures describes how many of the given voters do not keep up with the leader, and which of them are
// unhealthy. why is empty if there is no failure.
func describeFailures(seen Observation, leader Pod, voters []string) (reason, why string) {
	reason = api.ReasonMemberUnhealthy
	down := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return keepsUp(leader, id) })

	var failures []string
	if len(down) > 0 {
		lost := seen.describeLostNodes()
		if lost != "" {
			reason, lost = api.ReasonNodeNotReady, ": "+lost
		}
		failures = append(failures,
			fmt.Sprintf("%d of %d voters are down or lag behind the leader%s", len(down), len(voters), lost))
	}

	for _, p := range seen.Pods {
		// Only voters count. A new learner is unhealthy until it has caught up, which is not a failure.
		if p.unhealthy() != nil && slices.Contains(voters, p.Report.MemberID) {
			failures = append(failures, describeUnhealthy(p))
		}
		if p.isKeptOutOfService() && slices.Contains(voters, p.Report.MemberID) {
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
	for _, e := range leader.membership().Members {
		p, _ := seen.pod(e.Name)
		failsSilently := p.Report == nil && !p.probe().MayServe() && !p.NodeNotReady && leader.Report.Open
		if failsSilently && slices.Contains(voters, e.ID) && keepsUp(leader, e.ID) {
			failures = append(failures, e.Name+" does not answer, and serves no clients")
		}
	}
	return reason, strings.Join(failures, "; ")
}
