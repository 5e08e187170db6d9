package plan

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Each member judges its own health, see admin.Unhealthy. The leader cannot: a follower with a frozen disk still
// answers its heartbeats.
//
// While a member is unhealthy, no healthy one is disrupted. But a change of the spec may be the remedy, so it must
// reach the unhealthy members. With three voters and their causes:
//
//	db-0     db-1     db-2     may be restarted
//	healthy  healthy  Disk     db-2
//	Lagging  Lagging  Lagging  any one: all are slow, so all stay ready
//	Lagging  Lagging  healthy  db-0 or db-1: both may send their clients to db-2, but still keep the log
//	Lagging  Disk     healthy  none: without db-0, every commit would wait for the disk of db-1

// unhealthy returns why the member of a Pod is unhealthy; nil if it is healthy or does not answer.
func (p Pod) unhealthy() *admin.Unhealthy {
	if !p.joined() {
		return nil
	}
	return p.Report.Unhealthy
}

// isImpaired reports whether the member of a Pod is unhealthy for another cause than its start.
func (p Pod) isImpaired() bool {
	return p.unhealthy() != nil && p.unhealthy().Cause != admin.CauseStarting
}

// isHealthy reports whether a member keeps up with the leader, and does not report that it is unhealthy.
func (o Observation) isHealthy(leader Pod, id string) bool {
	p, _ := o.podOfMember(id)
	return keepsUp(leader, id) && p.unhealthy() == nil
}

// isFailing reports whether the member of a Pod serves no clients because it is unhealthy.
func (p Pod) isFailing() bool {
	return p.unhealthy() != nil && !p.Report.Ready && p.Report.Open && p.Report.Role != admin.RoleLearner
}

// unavailableMembers returns the IDs of the members that may answer the leader, but do not count for the
// PodDisruptionBudget.
func (o Observation) unavailableMembers() []string {
	return o.memberIDs(func(p Pod) bool { return p.Terminating || p.isFailing() })
}

// sharesBottleneck reports whether two members lack the same resource. A quorum is then no slower with one than with
// the other.
func sharesBottleneck(a, b Pod) bool {
	if !a.isImpaired() || !b.isImpaired() {
		return false
	}
	cause := a.unhealthy().Cause
	lacksResource := cause == admin.CauseDisk || cause == admin.CauseDiskFull || cause == admin.CauseLagging
	return lacksResource && cause == b.unhealthy().Cause
}

// healthObstacle returns the unhealthy members that forbid the disruption of a Pod, with their causes; empty if none
// does. disrupted are the IDs of that Pod.
func (o Observation) healthObstacle(leader Pod, disrupted ...string) string {
	m := leader.membership()
	voters := m.Voters()
	target, _ := find(o.Pods, func(p Pod) bool { return p.joined() && slices.Contains(disrupted, p.Report.MemberID) })
	healthy := slices.ContainsFunc(disrupted, func(id string) bool { return o.isHealthy(leader, id) })

	failed := o.memberIDs(func(p Pod) bool { return p.Terminating || (p.isFailing() && !sharesBottleneck(p, target)) })
	remaining := countKeepingUp(leader, voters, append(failed, disrupted...))
	dispensable := !healthy && remaining >= budget(len(voters))

	var obstacles []Pod
	for _, p := range o.Pods {
		isOther := p.joined() && m.has(p.Report.MemberID) && !slices.Contains(disrupted, p.Report.MemberID)
		tolerated := dispensable && p.isImpaired()
		if isOther && !tolerated {
			obstacles = append(obstacles, p)
		}
	}
	return describeUnhealthy(obstacles...)
}

// firstToDisrupt returns the Pod that a change reaches first: unhealthy members before healthy ones, then followers
// before the leader, then the highest ordinal. It returns the zero Pod if there is none.
func firstToDisrupt(pods []Pod, leader Pod) (first Pod) {
	anyImpaired := slices.ContainsFunc(pods, Pod.isImpaired)
	for _, p := range slices.Backward(pods) {
		if p.isImpaired() == anyImpaired && (first.Name == "" || first.Name == leader.Name) {
			first = p
		}
	}
	return first
}

// orUpdateOfUnhealthy replaces a step that waits for healthy members by the update of an unhealthy member, if that is
// safe now. The new template may be the remedy, and the step would keep the rollout from ever beginning.
func orUpdateOfUnhealthy(want Spec, seen Observation, leader Pod, s Step) Step {
	if next, _ := nextToUpdate(seen, leader); !s.Waiting() || !next.isImpaired() {
		return s
	}

	update, _ := rollingUpdate(want, seen, leader, leader.membership())
	if update.Waiting() {
		return s
	}

	// The budget may still be meant for a larger cluster, and would refuse the eviction.
	if relax, ok := relaxDisruptionBudget(want, seen, leader, leader.membership()); ok {
		return relax
	}
	return update
}

// awaitHealth waits for unhealthy members. It follows the rules that may bring the remedy.
func awaitHealth(_ Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	why := describeUnhealthy(seen.Pods...)
	return Step{Action: Wait{}, Reason: api.ReasonMemberUnhealthy, Message: why}, why != ""
}

// describeUnhealthy names the unhealthy members of some Pods with their causes; empty if there are none.
func describeUnhealthy(pods ...Pod) string {
	var all []string
	for _, p := range pods {
		if u := p.unhealthy(); u != nil {
			all = append(all, fmt.Sprintf("%s is unhealthy (%s): %s", p.Name, u.Cause, u.Message))
		}
	}
	return strings.Join(all, "; ")
}
