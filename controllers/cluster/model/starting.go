package model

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

// StartingMembers returns the new value of status.operation.startingMembers: the members that were listed before or
// that the step starts, except those that have finished starting or have failed.
func StartingMembers(want Spec, seen Observation, step Step) []string {
	if step.Stalled != "" {
		return nil
	}

	var listed, names []string
	if op := seen.Persisted.Operation; op != nil {
		listed = op.StartingMembers
	}

	// After a restore in place or a hibernation, all members start again.
	startsAll := !seen.Persisted.Initialized || seen.Verdict().Closed || seen.Persisted.HibernatedReplicas > 0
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
		isLeaving := !want.IsDesired(name) && m != nil && m.hasVoterNamed(name)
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
	p, exists := o.Pod(name)
	awaitsEviction := exists && o.IsOutdated(p) && p.HasBeenReady && !p.Terminating
	if op == api.OperationRollingUpdate && awaitsEviction {
		return o.IsServingVoter(name)
	}
	return !o.IsServingVoter(name) && !o.HasFailedToStart(name)
}

// isYetToBeAdded reports whether a member is part of a scale-out that has not reached the StatefulSet yet.
func (o Observation) isYetToBeAdded(want Spec, name string) bool {
	leader, ok := o.Leader()
	return ok && o.StatefulSet != nil && want.Ordinal(name) >= o.StatefulSet.Replicas &&
		!leader.Membership().hasVoterNamed(name)
}

// hasVoterNamed reports whether a voter of the new configuration has the given name.
func (m *Membership) hasVoterNamed(name string) bool {
	return slices.ContainsFunc(m.Members, func(e admin.Member) bool { return e.Name == name && IsVoter(e) })
}

// starts reports whether the step restarts the named member for a rolling update while it is healthy, or promotes it.
// A promoted member needs a moment until its Pod becomes ready.
func (s Step) starts(seen Observation, name string) bool {
	switch a := s.Action.(type) {
	case EvictPod, DeletePod:
		return s.Operation == api.OperationRollingUpdate && s.Member() == name && seen.IsServingVoter(name)
	case ChangeMembership:
		p, _ := seen.Pod(name)
		return p.Report != nil && slices.Contains(a.Promote, p.Report.MemberID)
	}
	return false
}

// IsServingVoter reports whether the named member is a healthy voter whose Pod is ready.
func (o Observation) IsServingVoter(name string) bool {
	leader, hasLeader := o.Leader()
	p, _ := o.Pod(name)
	if !hasLeader || !o.IsMember(p) || p.Terminating || !p.IsSteady() || !p.Report.Ready {
		return false
	}
	return slices.Contains(leader.Membership().Voters(), p.Report.MemberID) && o.IsHealthy(leader, p.Report.MemberID)
}

// ExpectedAbsences returns the starting members that must not be reported as failed, because the operator is working on
// them, the cluster is not stalled, and nothing shows that their start has failed.
func ExpectedAbsences(want Spec, seen Observation, step Step) []string {
	if isWorking := step.Operation != "" || step.Acts(); !isWorking {
		return nil
	}
	return slices.DeleteFunc(StartingMembers(want, seen, step), seen.HasFailedToStart)
}

// AwaitedForQuorum returns the starting members if there is no leader only because the operation has stopped them. It
// returns nil if there is a leader, if any member has failed, or if the other members could form a quorum.
func AwaitedForQuorum(want Spec, seen Observation, step Step) []string {
	_, hasLeader := seen.Leader()
	stopsQuorum := step.Operation == api.OperationResume || step.Operation == api.OperationRollingUpdate
	if hasLeader || !stopsQuorum || seen.StatefulSet == nil {
		return nil
	}

	starting := ExpectedAbsences(want, seen, step)
	members := max(seen.StatefulSet.Replicas, seen.Persisted.HibernatedReplicas)
	var waiting int32
	for n := range members {
		name := want.Pod(n)
		p, _ := seen.Pod(name)
		// A cluster resumes with its old size, which may be larger than the desired size.
		isSurplus := step.Operation == api.OperationResume && !want.IsDesired(name)

		switch {
		case slices.Contains(starting, name), isSurplus && !seen.HasFailedToStart(name):
		case seen.IsMember(p) && (p.Unhealthy() == nil || p.Unhealthy().Cause == admin.CauseNoLeader):
			waiting++
		default:
			return nil
		}
	}

	if waiting >= Quorum(int(members)) {
		return nil
	}
	return starting
}

// ContactPatience is how long a starting member may take to get in contact with the leader. It is twice the time for
// which CoreDNS caches a Pod's previous address by default.
const ContactPatience = time.Minute

// HasFailedToStart reports whether a starting member has a problem that is not part of a normal start.
func (o Observation) HasFailedToStart(name string) bool {
	p, exists := o.Pod(name)
	usesDeletedClaim := exists && o.ClaimDeletion(name) != ""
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
		return p.RunningFor > ContactPatience
	case p.Report.State == admin.StateUnjoined: // an empty volume is normal only for a new member
		m := o.Membership()
		return m != nil && m.hasVoterNamed(name) && !m.Has(p.Report.MemberID)
	case !o.IsMember(p):
		return true
	case p.Unhealthy() == nil:
		return false
	}

	// The leader can reach a new Pod only once DNS has its address, and the member must then catch up. Both can take
	// long enough for the member to report itself unhealthy. If it already serves clients, its start is over.
	switch p.Unhealthy().Cause {
	case admin.CauseStarting:
		return false
	case admin.CauseNoLeader, admin.CauseNetwork:
		return p.Report.Ready || p.RunningFor > ContactPatience
	case admin.CauseLagging:
		return p.Report.Ready
	}
	return true
}

// DescribeStart returns the message for members that are starting.
func DescribeStart(names []string) string {
	return "waiting for " + strings.Join(names, ", ") + " to start"
}
