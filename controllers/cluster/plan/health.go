package plan

import (
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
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

// isFailing reports whether the Pod's member has stopped serving clients because it is unhealthy. A learner, or a
// member of a cluster that is not open to clients yet, does not count, because it would not be ready anyway.
func isFailing(p Pod) bool {
	return p.Unhealthy() != nil && !p.Report.Ready && p.Report.Open && p.Report.Role != admin.RoleLearner
}

// unavailableMembers returns the IDs of the members whose Pods the PodDisruptionBudget does not count as available,
// although the members may still respond to the leader.
func unavailableMembers(seen Observation) []string {
	return seen.MemberIDs(func(p Pod) bool { return p.Terminating || isFailing(p) })
}

// sharesBottleneck reports whether the members in a and b are short of the same resource. A quorum is then no slower
// with one of them than with the other.
func sharesBottleneck(a, b Pod) bool {
	if !a.IsImpaired() || !b.IsImpaired() {
		return false
	}
	cause := a.Unhealthy().Cause
	lacksResource := cause == admin.CauseDisk || cause == admin.CauseDiskFull || cause == admin.CauseLagging
	return lacksResource && cause == b.Unhealthy().Cause
}

// healthObstacle describes the unhealthy members that forbid disrupting a Pod, or returns "" if the Pod may be
// disrupted. That Pod is the target, and disrupted are its member IDs.
//
// Normally, every other unhealthy member forbids the disruption. If the target is dispensable, only the members that
// are still starting forbid it. This exception lets a fix reach a cluster with several impaired members.
func healthObstacle(seen Observation, leader Pod, disrupted ...string) string {
	m := leader.Membership()
	dispensable := isDispensable(seen, leader, disrupted)

	var others []Pod
	for _, p := range seen.Pods {
		isOther := p.Joined() && m.Has(p.Report.MemberID) && !slices.Contains(disrupted, p.Report.MemberID)
		tolerated := dispensable && p.IsImpaired()
		if isOther && !tolerated {
			others = append(others, p)
		}
	}
	return model.DescribeUnhealthy(others...) // skips the healthy members
}

// isDispensable reports whether the target, the Pod with the member IDs in disrupted, is not healthy, and enough usable
// voters remain without it to satisfy the PodDisruptionBudget.
//
// A failing voter is usable only if it is short of the same resource as the target. That is the difference between the
// last two rows of the table at the top of this file.
func isDispensable(seen Observation, leader Pod, disrupted []string) bool {
	target, _ := model.Find(seen.Pods, func(p Pod) bool {
		return p.Joined() && slices.Contains(disrupted, p.Report.MemberID)
	})
	targetIsHealthy := slices.ContainsFunc(disrupted, func(id string) bool { return seen.IsHealthy(leader, id) })

	unusable := seen.MemberIDs(func(p Pod) bool {
		return p.Terminating || (isFailing(p) && !sharesBottleneck(p, target))
	})
	voters := leader.Membership().Voters()
	remaining := model.CountKeepingUp(leader, voters, append(unusable, disrupted...))
	return !targetIsHealthy && remaining >= budget(len(voters))
}

// firstToDisrupt chooses which of pods to disrupt first. If any are impaired, only those are candidates. Among the
// candidates, it takes the follower with the highest ordinal, and the leader only if there is no follower. pods must be
// sorted by ordinal. It returns the zero Pod if pods is empty.
func firstToDisrupt(pods []Pod, leader Pod) (first Pod) {
	anyImpaired := slices.ContainsFunc(pods, Pod.IsImpaired)
	for _, p := range slices.Backward(pods) {
		if anyImpaired && !p.IsImpaired() {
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
	if next, _ := nextToUpdate(seen, leader); !s.Waiting() || !next.IsImpaired() {
		return s
	}

	update, _ := rollingUpdate(want, seen, leader, leader.Membership())
	if update.Waiting() {
		return s
	}

	// The PodDisruptionBudget may still be set for a larger cluster, and would then reject the eviction.
	if relax, ok := relaxDisruptionBudget(want, seen, leader, leader.Membership()); ok {
		return relax
	}
	return update
}

// awaitHealth is the rule that waits for unhealthy members. It comes after the rules that may fix them.
func awaitHealth(_ Spec, seen Observation, _ Pod, _ *Membership) (Step, bool) {
	why := model.DescribeUnhealthy(seen.Pods...)
	return Step{Action: model.Wait{}, Reason: api.ReasonMemberUnhealthy, Message: why}, why != ""
}
