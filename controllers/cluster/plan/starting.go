package plan

import (
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A member that the operator has just created or restarted looks exactly like a failed member: its Pod is missing or
// not ready, and the leader gets no replies from it. To tell the two apart, the operator records the members that an
// operation starts in status.operation.startingMembers. During a rolling update, for example:
//
//	observation                        starting members   Progressing       Degraded
//	db-2 is evicted                    db-2               RollingUpdate     False
//	the new Pod db-2 is not ready      db-2               RollingUpdate     False (MemberStarting)
//	db-1 fails in the meantime         db-2               RollingUpdate     True
//	db-2 crashes                       db-2               RollingUpdate     True
//	db-2 is ready                      none               RollingUpdate     False
//
// The same goes for an operation that stops the quorum: a rolling update of one or two members, or the end of a
// hibernation. Available is then False or Unknown, but with the reason MemberStarting instead of QuorumLost.
//
// Invariants:
//   - The list affects only the status. The rules never read it, so it cannot make a disruption unsafe.
//   - A member that was already unhealthy is never added, so an operation does not hide an earlier failure.
//   - A member whose start has failed is removed, and counts as failed until it serves. Its Pod may be recreated, and
//     would otherwise look like a normal start each time.
//   - Once the cluster is stalled, for example after the progress deadline, the list is emptied. A member that
//     is still absent then counts as failed, also during the next operation.

// startingMembers returns the new value of status.operation.startingMembers: the members that were listed before or
// that the step starts, except those that have finished starting or have failed.
func startingMembers(want Spec, seen Observation, step Step) []string {
	if step.Stalled != "" {
		return nil
	}

	var listed, names []string
	if op := seen.Persisted.Operation; op != nil {
		listed = op.StartingMembers
	}

	// After a restore in place or a hibernation, all members start again.
	startsAll := !seen.Persisted.Initialized || seen.verdict().Closed || seen.Persisted.HibernatedReplicas > 0
	for n := range want.Replicas {
		name := want.Pod(n)
		isNew := startsAll || seen.isYetToBeAdded(want, name)
		isListed := isNew || slices.Contains(listed, name) || step.starts(seen, name)
		if isListed && seen.isStillStarting(name, step.Operation) {
			names = append(names, name)
		}
	}

	// A scale-in may begin while a member is starting. That member remains a voter until it is removed.
	m := seen.Membership()
	for _, name := range listed {
		isLeaving := !want.isDesired(name) && m != nil && m.hasVoterNamed(name)
		if isLeaving && seen.isStillStarting(name, step.Operation) {
			names = append(names, name)
		}
	}
	return names
}

// isStillStarting reports whether a starting member stays in the list during the given operation.
func (o Observation) isStillStarting(name string, op api.OperationType) bool {
	// A member is listed before its eviction, which may be refused for a long time. If the old Pod fails in the
	// meantime, the operation is not the cause.
	p, exists := o.pod(name)
	awaitsEviction := exists && o.outdated(p) && p.HasBeenReady && !p.Terminating
	if op == api.OperationRollingUpdate && awaitsEviction {
		return o.isServingVoter(name)
	}
	return !o.isServingVoter(name) && !o.hasFailedToStart(name)
}

// isYetToBeAdded reports whether a member is part of a scale-out that has not reached the StatefulSet yet.
func (o Observation) isYetToBeAdded(want Spec, name string) bool {
	leader, ok := o.Leader()
	return ok && o.StatefulSet != nil && want.Ordinal(name) >= o.StatefulSet.Replicas &&
		!leader.membership().hasVoterNamed(name)
}

// hasVoterNamed reports whether a voter of the new configuration has the given name.
func (m *Membership) hasVoterNamed(name string) bool {
	return slices.ContainsFunc(m.Members, func(e admin.Member) bool { return e.Name == name && isVoter(e) })
}

// starts reports whether the step restarts the named member for a rolling update while it is healthy, or promotes it.
// A promoted member needs a moment until its Pod becomes ready.
func (s Step) starts(seen Observation, name string) bool {
	switch a := s.Action.(type) {
	case EvictPod, DeletePod:
		return s.Operation == api.OperationRollingUpdate && s.Member() == name && seen.isServingVoter(name)
	case ChangeMembership:
		p, _ := seen.pod(name)
		return p.Report != nil && slices.Contains(a.Promote, p.Report.MemberID)
	}
	return false
}

// isServingVoter reports whether the named member is a healthy voter whose Pod is ready.
func (o Observation) isServingVoter(name string) bool {
	leader, hasLeader := o.Leader()
	p, _ := o.pod(name)
	if !hasLeader || !o.isMember(p) || p.Terminating || !p.isSteady() || !p.Report.Ready {
		return false
	}
	return slices.Contains(leader.membership().Voters(), p.Report.MemberID) && o.isHealthy(leader, p.Report.MemberID)
}

// expectedAbsences returns the starting members that must not be reported as failed, because the operator is working on
// them, the cluster is not stalled, and nothing shows that their start has failed.
func expectedAbsences(want Spec, seen Observation, step Step) []string {
	if isWorking := step.Operation != "" || step.Acts(); !isWorking {
		return nil
	}
	return slices.DeleteFunc(startingMembers(want, seen, step), seen.hasFailedToStart)
}

// awaitedForQuorum returns the starting members if there is no leader only because the operation has stopped them. It
// returns nil if there is a leader, if any member has failed, or if the other members could form a quorum.
func awaitedForQuorum(want Spec, seen Observation, step Step) []string {
	_, hasLeader := seen.Leader()
	stopsQuorum := step.Operation == api.OperationResume || step.Operation == api.OperationRollingUpdate
	if hasLeader || !stopsQuorum || seen.StatefulSet == nil {
		return nil
	}

	starting := expectedAbsences(want, seen, step)
	members := max(seen.StatefulSet.Replicas, seen.Persisted.HibernatedReplicas)
	var waiting int32
	for n := range members {
		name := want.Pod(n)
		p, _ := seen.pod(name)
		// A cluster resumes with its old size, which may be larger than the desired size.
		isSurplus := step.Operation == api.OperationResume && !want.isDesired(name)

		switch {
		case slices.Contains(starting, name), isSurplus && !seen.hasFailedToStart(name):
		case seen.isMember(p) && (p.unhealthy() == nil || p.unhealthy().Cause == admin.CauseNoLeader):
			waiting++
		default:
			return nil
		}
	}

	if waiting >= quorum(int(members)) {
		return nil
	}
	return starting
}

// contactPatience is how long a starting member may take to get in contact with the leader. It is twice the time for
// which CoreDNS caches a Pod's previous address by default.
const contactPatience = time.Minute

// hasFailedToStart reports whether a starting member has a problem that is not part of a normal start.
func (o Observation) hasFailedToStart(name string) bool {
	p, exists := o.pod(name)
	usesDeletedClaim := exists && o.claimDeletion(name) != ""
	isBlocked := slices.ContainsFunc(o.Blocked, func(b BlockedPod) bool { return b.Name == name && !b.SettingUp })
	if isBlocked || p.NodeNotReady || p.TerminatingReason != "" || usesDeletedClaim {
		return true
	}

	switch {
	case p.Terminating:
		return false
	case !p.CrashedAt.IsZero(), p.SidecarFailing:
		return true
	case p.Report == nil:
		return p.RunningFor > contactPatience
	case p.Report.State == admin.StateUnjoined: // an empty volume is normal only for a new member
		m := o.Membership()
		return m != nil && m.hasVoterNamed(name) && !m.has(p.Report.MemberID)
	case !o.isMember(p):
		return true
	case p.unhealthy() == nil:
		return false
	}

	// The leader can reach a new Pod only once DNS has its address, and the member must then catch up. Both can take
	// long enough for the member to report itself unhealthy. If it already serves clients, its start is over.
	switch p.unhealthy().Cause {
	case admin.CauseStarting:
		return false
	case admin.CauseNoLeader, admin.CauseNetwork:
		return p.Report.Ready || p.RunningFor > contactPatience
	case admin.CauseLagging:
		return p.Report.Ready
	}
	return true
}

// joiningNewLeader returns the IDs of the healthy members if the previous step has transferred leadership. The operator
// observes the new leader within milliseconds, often before all followers have replied to its first message.
func (o Observation) joiningNewLeader() []string {
	if op := o.Persisted.Operation; op == nil || op.Step != (Step{Action: TransferLeadership{}}).Kind() {
		return nil
	}
	return o.memberIDs(func(p Pod) bool { return p.Ready && p.joined() && p.Report.Ready && p.unhealthy() == nil })
}

// checkStartingMembers detects that the step is waiting only for members that its operation is starting. The status
// then describes them as starting, and shows the operation's reason instead of a failure.
func checkStartingMembers(s *situation) finding {
	reason := startReason(s.step.Operation)
	if !s.step.Waiting() || reason == "" || describeDamage(s.seen) != "" {
		return finding{}
	}

	if starting := awaitedForQuorum(s.want, s.seen, s.step); len(starting) > 0 {
		outage := awaitQuorum(s.want, s.seen)
		if s.step.Reason != outage.Reason {
			return finding{}
		}

		routine := describeStart(starting)
		if s.seen.verdict().Quorum == admin.QuorumLost {
			routine += ": the cluster serves no clients until then"
		}
		return finding{reason: reason, message: strings.Replace(s.step.Message, outage.Message, routine, 1)}
	}

	_, hasLeader := s.seen.Leader()
	expected := expectedAbsences(s.want, s.seen, s.step)
	if !hasLeader || len(expected) == 0 {
		return finding{}
	}

	for n := range s.want.Replicas {
		name := s.want.Pod(n)
		isFine := s.seen.isServingVoter(name) && s.seen.claimDeletion(name) == ""
		if !isFine && !slices.Contains(expected, name) {
			return finding{}
		}
	}

	// The rule does not know which members are starting, so its message may quote their health reports.
	f := finding{message: s.step.Message}
	for _, name := range expected {
		if p, _ := s.seen.pod(name); p.unhealthy() != nil {
			f.message = strings.ReplaceAll(f.message, describeUnhealthy(p), name+" is starting: "+p.unhealthy().Message)
		}
	}

	if s.step.Reason == api.ReasonMemberUnhealthy || s.step.Reason == api.ReasonMemberUnreachable {
		f.reason = reason
		f.cause = describeStart(expected)
	}
	return f
}

// startReason returns the reason to report while an operation waits for its last members to become ready. It is empty
// for an operation that starts no members.
func startReason(op api.OperationType) string {
	switch op {
	case api.OperationBootstrap:
		return api.ReasonOpeningToClients
	case api.OperationScaleOut:
		return api.ReasonPromotingLearners
	case api.OperationRollingUpdate:
		return api.ReasonRollingUpdate
	case api.OperationReplaceMember:
		return api.ReasonReplacingMember
	case api.OperationResume:
		return api.ReasonMemberStarting
	}
	return ""
}

func describeStart(names []string) string {
	return "waiting for " + strings.Join(names, ", ") + " to start"
}
