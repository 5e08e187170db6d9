package plan

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Each member reports its own health (see admin.Unhealthy). The leader cannot judge it, because a follower with a
// frozen disk still responds to heartbeats. This file distinguishes three degrees:
//
//   - unhealthy: the member reports any problem, even that it is still starting.
//   - impaired: it is unhealthy, and not just starting.
//   - failing: it is unhealthy, and has therefore stopped serving clients.
//
// To disrupt a Pod is to restart or remove it. While any member is unhealthy, the operator disrupts no healthy member.
// However, a spec change may be the remedy, so it must be able to reach the unhealthy members. The table shows which of
// three voters may be restarted. The cause Disk means a slow disk, and Lagging means that the member has fallen behind.
//
//	db-0     db-1     db-2     may be restarted
//	healthy  healthy  Disk     db-2
//	Lagging  Lagging  Lagging  any one: all are slow, so all stay ready
//	Lagging  Lagging  healthy  db-0 or db-1: both may send their clients to db-2, but still keep the log
//	Lagging  Disk     healthy  none: without db-0, every commit would wait for the disk of db-1

// unhealthy returns why the Pod's member is unhealthy, or nil if it is healthy or does not respond.
func (p Pod) unhealthy() *admin.Unhealthy {
	if !p.joined() {
		return nil
	}
	return p.Report.Unhealthy
}

// isImpaired reports whether the Pod's member is unhealthy for a reason other than that it is still starting.
func (p Pod) isImpaired() bool {
	return p.unhealthy() != nil && p.unhealthy().Cause != admin.CauseStarting
}

// isHealthy reports whether the member with the given ID keeps up with the leader (responds and has caught up), and
// does not report itself as unhealthy.
func (o Observation) isHealthy(leader Pod, id string) bool {
	p, _ := o.podOfMember(id)
	return keepsUp(leader, id) && p.unhealthy() == nil
}

// isFailing reports whether the Pod's member has stopped serving clients because it is unhealthy. A learner, or a
// member of a cluster that is not open to clients yet, does not count, because it would not be ready anyway.
func (p Pod) isFailing() bool {
	return p.unhealthy() != nil && !p.Report.Ready && p.Report.Open && p.Report.Role != admin.RoleLearner
}

// unavailableMembers returns the IDs of the members whose Pods the PodDisruptionBudget does not count as available,
// although the members may still respond to the leader.
func (o Observation) unavailableMembers() []string {
	return o.memberIDs(func(p Pod) bool { return p.Terminating || p.isFailing() })
}

// sharesBottleneck reports whether the members in a and b are short of the same resource. A quorum is then no slower
// with one of them than with the other.
func sharesBottleneck(a, b Pod) bool {
	if !a.isImpaired() || !b.isImpaired() {
		return false
	}
	cause := a.unhealthy().Cause
	lacksResource := cause == admin.CauseDisk || cause == admin.CauseDiskFull || cause == admin.CauseLagging
	return lacksResource && cause == b.unhealthy().Cause
}

// healthObstacle describes the unhealthy members that forbid disrupting a Pod, or returns "" if the Pod may be
// disrupted. That Pod is the target, and disrupted are its member IDs.
//
// Normally, every other unhealthy member forbids the disruption. If the target is dispensable, only the members that
// are still starting forbid it. This exception lets a fix reach a cluster with several impaired members.
func (o Observation) healthObstacle(leader Pod, disrupted ...string) string {
	m := leader.membership()
	dispensable := o.isDispensable(leader, disrupted)

	var others []Pod
	for _, p := range o.Pods {
		isOther := p.joined() && m.has(p.Report.MemberID) && !slices.Contains(disrupted, p.Report.MemberID)
		tolerated := dispensable && p.isImpaired()
		if isOther && !tolerated {
			others = append(others, p)
		}
	}
	return describeUnhealthy(others...) // skips the healthy members
}

// isDispensable reports whether the target, the Pod with the member IDs in disrupted, is not healthy, and enough usable
// voters remain without it to satisfy the PodDisruptionBudget.
//
// A failing voter is usable only if it is short of the same resource as the target. That is the difference between the
// last two rows of the table at the top of this file.
func (o Observation) isDispensable(leader Pod, disrupted []string) bool {
	target, _ := find(o.Pods, func(p Pod) bool { return p.joined() && slices.Contains(disrupted, p.Report.MemberID) })
	targetIsHealthy := slices.ContainsFunc(disrupted, func(id string) bool { return o.isHealthy(leader, id) })

	unusable := o.memberIDs(func(p Pod) bool {
		return p.Terminating || (p.isFailing() && !sharesBottleneck(p, target))
	})
	voters := leader.membership().Voters()
	remaining := countKeepingUp(leader, voters, append(unusable, disrupted...))
	return !targetIsHealthy && remaining >= budget(len(voters))
}

// firstToDisrupt chooses which of pods to disrupt first. If any are impaired, only those are candidates. Among the
// candidates, it takes the follower with the highest ordinal, and the leader only if there is no follower. pods must be
// sorted by ordinal. It returns the zero Pod if pods is empty.
func firstToDisrupt(pods []Pod, leader Pod) (first Pod) {
	anyImpaired := slices.ContainsFunc(pods, Pod.isImpaired)
	for _, p := range slices.Backward(pods) {
		if anyImpaired && !p.isImpaired() {
			continue
		}
		first = p
		if p.Name != leader.Name {
			break
		}
	}
	return first
}

// orUpdateOfUnhealthy returns s, unless s is waiting and an unhealthy member can safely be updated now. In that case it
// returns the update instead. The new Pod template may be the remedy, and waiting for healthy members would keep the
// rollout from ever starting.
func orUpdateOfUnhealthy(want Spec, seen Observation, leader Pod, s Step) Step {
	if next, _ := nextToUpdate(seen, leader); !s.Waiting() || !next.isImpaired() {
		return s
	}

	update, _ := rollingUpdate(want, seen, leader, leader.membership())
	if update.Waiting() {
		return s
	}

	// The PodDisruptionBudget may still be set for a larger cluster, and would then reject the eviction.
	if relax, ok := relaxDisruptionBudget(want, seen, leader, leader.membership()); ok {
		return relax
	}
	return update
}

// awaitHealth is the rule that waits for unhealthy members. It comes after the rules that may fix them.
func awaitHealth(_ Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	why := describeUnhealthy(seen.Pods...)
	return Step{Action: Wait{}, Reason: api.ReasonMemberUnhealthy, Message: why}, why != ""
}

// describeUnhealthy lists the unhealthy members among pods, with their causes. It returns "" if there are none.
func describeUnhealthy(pods ...Pod) string {
	var all []string
	for _, p := range pods {
		if u := p.unhealthy(); u != nil {
			all = append(all, fmt.Sprintf("%s is unhealthy (%s): %s", p.Name, u.Cause, u.Message))
		}
	}
	return strings.Join(all, "; ")
}
