package plan

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// A member whose data is not lost is replaced on request, after the loss of its node, or for another StorageClass. The
// steps are the same: beginReplacement removes it from the membership, deleteReplacedMember deletes its volume claim
// and its Pod, and a new member with its name joins in the usual way.

// Causes of a replacement, for messages.
const (
	causeRequest  = "as requested by the annotation raftsman.dev/replace-member"
	causeNodeLoss = "after the loss of its node"
	causeClass    = "to move it to a different StorageClass"
)

// replaceMember begins to replace the member that a person has named.
func replaceMember(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	e, member := m.Find(want.ReplaceMember)
	if !member {
		return Step{}, false
	}
	return beginReplacement(want, seen, leader, e, causeRequest)
}

// replaceAfterNodeLoss begins to replace a member whose node has been lost for longer than the spec tolerates. A member
// that still answers the leader stays: its node may have lost only its kubelet, or the way to the control plane.
func replaceAfterNodeLoss(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if want.ReplaceAfterNodeLoss == 0 {
		return Step{}, false
	}

	for _, e := range m.Members {
		p, _ := seen.pod(e.Name)
		if !want.givesUpNode(p) || progress(leader, e.ID).Active {
			continue
		}
		if s, ok := beginReplacement(want, seen, leader, e, causeNodeLoss); ok {
			return s, true
		}
	}
	return Step{}, false
}

// beginReplacement removes a desired member while all others are healthy. If it is the leader, it transfers leadership
// first.
func beginReplacement(want Spec, seen Observation, leader Pod, e admin.Member, cause string) (Step, bool) {
	if !seen.Persisted.Initialized || !want.isDesired(e.Name) || !canReplace(seen, leader, e) {
		return Step{}, false
	}

	m := leader.membership()
	s := Step{
		Action:    ChangeMembership{Leader: leader, Index: m.Index, Remove: []string{e.ID}},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Event:     api.EventMemberRemoved,
		Message:   fmt.Sprintf("replacing %s %s: removing member %s", e.Name, cause, e.ID),
		Recreates: newMember(e.Name),
	}
	if e.ID == leader.Report.MemberID {
		return transferLeadership(seen, leader, without(m.Voters(), []string{e.ID}), s), true
	}

	return s, true
}

// canReplace reports whether the cluster can do without a member: it does not vote, or at least two others do and all
// of them are healthy. See healthObstacle for the exception.
func canReplace(seen Observation, leader Pod, e admin.Member) bool {
	if !isVoter(e) {
		return true
	}
	rest := without(leader.membership().Voters(), []string{e.ID})
	deleted := seen.membersBeingDeleted()
	missing := func(id string) bool { return !keepsUp(leader, id) || slices.Contains(deleted, id) }
	return len(rest) > 1 && !slices.ContainsFunc(rest, missing) && seen.healthObstacle(leader, e.ID) == ""
}

// deleteReplacedMember deletes the volume claim and then the Pod of a member that is being replaced, after its removal
// from the membership.
func deleteReplacedMember(want Spec, seen Observation, leader Pod, _ *Membership) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}

	for _, c := range seen.Claims {
		p, exists := seen.pod(c.Pod)
		if !exists || !want.isDesired(c.Pod) {
			continue
		}
		cause := replacementCause(want, seen, leader, p, c)
		if cause == "" {
			continue
		}

		return Step{
			Action:    deleteVolumeThenPod(seen, p),
			Reason:    api.ReasonDeletingVolume,
			Operation: api.OperationReplaceMember,
			Message:   fmt.Sprintf("replacing %s %s: deleting volume claim %s, then the Pod", p.Name, cause, c.Name),
			Recreates: recreationOfVolume(seen, p),
		}, true
	}
	return Step{}, false
}

// recreationOfVolume returns the renewal that deleteVolumeThenPod begins. Once the claim is being deleted, nothing is
// left to keep.
func recreationOfVolume(seen Observation, p Pod) Recreation {
	if c, _ := seen.claim(p.Name); c.Terminating {
		return Recreation{}
	}
	return newMember(p.Name)
}

// replacementCause returns why a Pod needs a new volume. It is empty if the Pod needs none, or if the volume may still
// belong to a member or to another program.
func replacementCause(want Spec, seen Observation, leader Pod, p Pod, c Claim) string {
	m := leader.membership()
	mayBeMember := slices.ContainsFunc(m.Members, func(e admin.Member) bool { return e.Name == p.Name })
	switch {
	case mayBeMember, c.Foreign:
		return ""
	case want.ReplaceMember != "" && c.MemberID == want.ReplaceMember:
		return causeRequest
	case !hasTwoCopies(leader):
		return ""
	case want.givesUpNode(p) && (c.Terminating || c.MemberID != "" || c.CreatedEmpty):
		return causeNodeLoss
	case seen.discardsClassOf(want, c) && seen.hasNoOtherData(p, c):
		return causeClass
	}
	return ""
}

// hasTwoCopies reports whether at least two healthy voters have the data. With fewer, as after a recovery, the volume
// of a former member may still be needed.
func hasTwoCopies(leader Pod) bool {
	return countKeepingUp(leader, leader.membership().Voters(), nil) >= 2
}

// hasNoOtherData reports whether a Pod's volume is known to be empty, or to hold data of this cluster. Only a person
// may delete a copy, or the data of another cluster.
func (o Observation) hasNoOtherData(p Pod, c Claim) bool {
	if p.Report == nil {
		return c.CreatedEmpty
	}
	return p.Report.State == admin.StateUnjoined || p.Report.State == admin.StateRemoved || o.isMember(p)
}

// deletePodsWithoutClaim deletes Pods that are not scheduled and have lost their claim. Such a Pod does not delay the
// deletion of its claim, and the StatefulSet controller does not notice that until the Pod changes.
func deletePodsWithoutClaim(_ Spec, seen Observation) (Step, bool) {
	for _, p := range seen.Pods {
		if !p.Unscheduled || p.Terminating {
			continue
		}
		if _, hasClaim := seen.claim(p.Name); !hasClaim {
			return Step{
				Action:    DeletePod{Pod: p, StatefulSet: seen.StatefulSet},
				Reason:    api.ReasonReplacingMember,
				Operation: bootstrapOr(seen, api.OperationReplaceMember),
				Message:   fmt.Sprintf("Pod %s has no volume claim: deleting it, so that both are created", p.Name),
			}, true
		}
	}
	return Step{}, false
}

// pendingReplacement reports why the member to replace is still in the membership.
func pendingReplacement(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	e, member := m.Find(want.ReplaceMember)
	return Step{
		Action:    Wait{},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Message: fmt.Sprintf("the annotation raftsman.dev/replace-member requests the replacement of %s, "+
			"which needs at least two other voters, all of them healthy", e.Name),
	}, member && seen.Persisted.Initialized
}
