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

// evictionLosesOnlyCopy reports whether m has a single voter, whose data would be destroyed by evicting its Pod.
func (o Observation) evictionLosesOnlyCopy(m *Membership) bool {
	voters := m.Voters()
	return len(voters) == 1 && slices.Contains(o.memberIDs(o.losesDataWhenDeleted), voters[0])
}

// lossIfAllPodsStop returns a warning if stopping all Pods would destroy data that the quorum needs, and "" otherwise.
// Only voters that are known to work count. A silent member's claim may be intact, but its node may never return.
func (o Observation) lossIfAllPodsStop() string {
	p, found := find(o.Pods, o.deletionLosesNeededData)
	if !found {
		return ""
	}
	return o.claimDeletion(p.Name) + "; to keep that data, wait with 3 or more working replicas until the member is " +
		"replaced, or to discard it, delete the Pod"
}

// describeDeletedClaim returns a warning about the first desired member whose claim is being deleted, or "" if there is
// none. Hibernation keeps the claims, so it counts the members that still run.
func describeDeletedClaim(want Spec, seen Observation) string {
	for _, p := range seen.Pods {
		claim, _ := seen.claim(p.Name)
		isKept := (want.isDesired(p.Name) || want.Replicas == 0) && !want.Deleting
		if claim.Terminating && claim.MemberID != "" && isKept {
			return seen.claimDeletion(p.Name)
		}
	}
	return ""
}
