package plan

import (
	"fmt"
	"slices"
)

// Kubernetes keeps a deleted claim, with its data, until the Pod that uses it is deleted. The data thus survives any
// number of container restarts, and a user who has deleted claims by accident has not lost anything yet. The rules
// that stop Pods use this file to avoid completing that loss. evictBeforeDataLoss replaces such members one at a time.

// claimDeletion returns a warning if the named Pod's claim is being deleted, and "" otherwise.
func (o Observation) claimDeletion(pod string) string {
	claim, _ := o.claim(pod)
	if !claim.Terminating {
		return ""
	}
	return fmt.Sprintf("volume claim %s is being deleted: the data of %s is lost when its Pod stops", claim.Name, pod)
}

// losesDataWhenDeleted reports whether p is all that keeps a member's claim from disappearing.
func (o Observation) losesDataWhenDeleted(p Pod) bool {
	claim, _ := o.claim(p.Name)
	return claim.Terminating && claim.MemberID != "" && !p.Terminating
}

// deletionLosesNeededData reports whether deleting p would destroy a member's data while the other members have no
// quorum.
func (o Observation) deletionLosesNeededData(p Pod) bool {
	if !o.losesDataWhenDeleted(p) {
		return false
	}

	leader, ok := o.Leader()
	if !ok {
		return true
	}
	voters := leader.membership().Voters()
	return !keepsQuorum(leader, voters, voters, o.membersBeingDeleted())
}

// lossIfAllPodsStop returns a warning if stopping all Pods would delete a member's data and leave too few voters with
// their data for a quorum. Otherwise it returns "". For example, with three voters:
//
//	claim of db-0     claim of db-1   claim of db-2   result
//	being deleted     intact          intact          "": two voters keep their data
//	being deleted     being deleted   intact          a warning
//	replaced, empty   being deleted   intact          a warning
//	replaced, empty   gone            intact          "": stopping the Pods makes nothing worse
func (o Observation) lossIfAllPodsStop() string {
	p, found := find(o.Pods, o.losesDataWhenDeleted)
	if !found {
		return ""
	}

	// If no member answers, assume that every Pod runs a voter.
	m := o.Membership()
	voters := int(o.StatefulSet.Replicas)
	if m != nil {
		voters = len(m.Voters())
	}

	var kept int32
	for _, c := range o.Claims {
		user, hasPod := o.pod(c.Pod)
		belongsToVoter := hasPod && c.MemberID != ""
		if m != nil {
			belongsToVoter = slices.Contains(m.Voters(), c.MemberID)
		}
		wasWiped := user.Report != nil && user.Report.MemberID != c.MemberID
		if belongsToVoter && !c.Terminating && !wasWiped {
			kept++
		}
	}

	if kept >= quorum(voters) {
		return ""
	}
	return o.claimDeletion(p.Name) + "; to keep that data, wait with 3 or more replicas until the member is " +
		"replaced, or to discard it, delete the Pod"
}
