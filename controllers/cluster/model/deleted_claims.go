package model

import "fmt"

// Kubernetes keeps a deleted claim, with its data, until the Pod that uses it is deleted. The data thus survives any
// number of container restarts, and a user who has deleted claims by accident has not lost anything yet. The rules
// that stop Pods use this file to avoid completing that loss. evictBeforeDataLoss replaces such members one at a time.

// ClaimDeletion returns a warning if the named Pod's claim is being deleted, and "" otherwise.
func (o Observation) ClaimDeletion(pod string) string {
	claim, _ := o.Claim(pod)
	if !claim.Terminating {
		return ""
	}
	return fmt.Sprintf("volume claim %s is being deleted: the data of %s is lost when its Pod stops", claim.Name, pod)
}

// LosesDataWhenDeleted reports whether p is all that keeps a member's claim from disappearing.
func (o Observation) LosesDataWhenDeleted(p Pod) bool {
	claim, _ := o.Claim(p.Name)
	return claim.Terminating && claim.MemberID != "" && !p.Terminating
}

// DeletionLosesNeededData reports whether deleting p would destroy a member's data while the other members have no
// quorum.
func (o Observation) DeletionLosesNeededData(p Pod) bool {
	if !o.LosesDataWhenDeleted(p) {
		return false
	}

	leader, ok := o.Leader()
	if !ok {
		return true
	}
	voters := leader.Membership().Voters()
	return !KeepsQuorum(leader, voters, voters, o.MembersBeingDeleted())
}

// LossIfAllPodsStop returns a warning if stopping all Pods would destroy data that the quorum needs, and "" otherwise.
// Only voters that are known to work count. A silent member's claim may be intact, but its node may never return.
func (o Observation) LossIfAllPodsStop() string {
	p, found := Find(o.Pods, o.DeletionLosesNeededData)
	if !found {
		return ""
	}
	return o.ClaimDeletion(p.Name) + "; to keep that data, wait with 3 or more working replicas until the member is " +
		"replaced, or to discard it, delete the Pod"
}
