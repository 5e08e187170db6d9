package plan

import "fmt"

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

// hibernationLoss returns a warning if too few voters would keep their data for a quorum once all Pods have stopped,
// and "" otherwise.
func (o Observation) hibernationLoss() string {
	p, found := find(o.Pods, o.losesDataWhenDeleted)
	if !found {
		return ""
	}

	if m := o.Membership(); m != nil {
		kept := without(m.Voters(), o.memberIDs(func(p Pod) bool { return o.claimDeletion(p.Name) != "" }))
		if int32(len(kept)) >= quorum(len(m.Voters())) {
			return ""
		}
	}
	return o.claimDeletion(p.Name)
}
