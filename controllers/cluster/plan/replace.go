package plan

import (
	"fmt"
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A member that has not reported its data as lost is replaced for one of three causes: the user requests it, its node
// is lost, or it needs another StorageClass. The steps are always the same. beginReplacement removes the member from
// the membership, deleteReplacedMember deletes its claim and its Pod, and a new member with the same name then joins as
// a learner.
//
// A rule compares the spec (want) with the observed state (seen), and returns a step and true if it applies. The cause
// of a replacement is not stored, so deleteReplacedMember derives it again.

// These phrases describe the cause of a replacement in messages.
const (
	causeRequest  = "as requested by the annotation raftsman.dev/replace-member"
	causeNodeLoss = "after the loss of its node"
	causeClass    = "to move it to a different StorageClass"
)

// replaceMember is the rule that starts to replace the member that the user has specified in an annotation.
func replaceMember(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	e, isMember := m.Find(want.ReplaceMember)
	if !isMember {
		return Step{}, false
	}
	return beginReplacement(want, seen, leader, e, causeRequest)
}

// replaceAfterNodeLoss is the rule that starts to replace a member whose node has been lost for longer than the spec
// allows. A member that still responds to the leader is kept, because its node may have lost only its kubelet, or its
// connection to the control plane.
func replaceAfterNodeLoss(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	if want.ReplaceAfterNodeLoss == 0 {
		return Step{}, false
	}

	for _, e := range m.Members {
		p, _ := seen.Pod(e.Name)
		if !nodeLossExpired(want, p) || model.Progress(leader, e.ID).Active {
			continue
		}
		if s, ok := beginReplacement(want, seen, leader, e, causeNodeLoss); ok {
			return s, true
		}
	}
	return Step{}, false
}

// beginReplacement returns the step that removes the desired member e from the membership, or false if that is not safe
// now (see canReplace). If e is the leader, the step transfers leadership first.
func beginReplacement(want Spec, seen Observation, leader Pod, e admin.Member, cause string) (Step, bool) {
	if !seen.Persisted.Initialized || !want.IsDesired(e.Name) || !canReplace(seen, leader, e) {
		return Step{}, false
	}

	m := leader.Membership()
	s := Step{
		Action:    model.ChangeMembership{Leader: leader, Index: m.Index, Remove: []string{e.ID}},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Event:     api.EventMemberRemoved,
		Message:   fmt.Sprintf("replacing %s %s: removing member %s", e.Name, cause, e.ID),
		Recreates: newMember(e.Name),
	}
	if e.ID == leader.Report.MemberID {
		return transferLeadership(seen, leader, model.Without(m.Voters(), []string{e.ID}), s), true
	}

	return s, true
}

// canReplace reports whether the cluster can do without member e. That is the case if e is not a voter, or if there are
// at least two other voters and all of them are healthy. healthObstacle describes the exception for unhealthy voters.
func canReplace(seen Observation, leader Pod, e admin.Member) bool {
	if !model.IsVoter(e) {
		return true
	}
	rest := model.Without(leader.Membership().Voters(), []string{e.ID})
	deleted := seen.MembersBeingDeleted()
	missing := func(id string) bool { return !model.KeepsUp(leader, id) || slices.Contains(deleted, id) }
	return len(rest) > 1 && !slices.ContainsFunc(rest, missing) && healthObstacle(seen, leader, e.ID) == ""
}

// deleteReplacedMember is the rule that deletes the claim and then the Pod of a member that is being replaced, after
// the member has been removed from the membership.
func deleteReplacedMember(want Spec, seen Observation, leader Pod, _ *Membership) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}

	for _, c := range seen.Claims {
		p, exists := seen.Pod(c.Pod)
		if !exists || !want.IsDesired(c.Pod) {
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

// recreationOfVolume returns the objects of p that the step deletes and expects to be created again. The step is
// withheld if a dry run shows that Kubernetes would reject them. Once the claim is being deleted, the result is empty,
// because withholding the step could no longer save the volume.
func recreationOfVolume(seen Observation, p Pod) model.Recreation {
	if c, _ := seen.Claim(p.Name); c.Terminating {
		return model.Recreation{}
	}
	return newMember(p.Name)
}

// replacementCause returns the reason why Pod p needs a new volume. It returns "" if the Pod needs none, or if the
// volume may still belong to a member or to another program.
func replacementCause(want Spec, seen Observation, leader Pod, p Pod, c Claim) string {
	m := leader.Membership()
	mayBeMember := slices.ContainsFunc(m.Members, func(e admin.Member) bool { return e.Name == p.Name })
	switch {
	case mayBeMember, c.Foreign:
		return ""
	case want.ReplaceMember != "" && c.MemberID == want.ReplaceMember:
		return causeRequest
	case !hasTwoCopies(leader):
		// The two causes below are not the user's explicit request, so they need a second copy of the data.
		return ""
	case nodeLossExpired(want, p) && (c.Terminating || c.MemberID != "" || c.CreatedEmpty):
		// The claim is already being deleted, or is known to hold nothing but this cluster's data.
		return causeNodeLoss
	case discardsClassOf(seen, want, c) && hasNoOtherData(seen, p, c):
		return causeClass
	}
	return ""
}

// hasTwoCopies reports whether at least two voters keep up with the leader, counting the leader itself. With fewer, for
// example after a recovery, a former member's volume may still be needed.
func hasTwoCopies(leader Pod) bool {
	return model.CountKeepingUp(leader, leader.Membership().Voters(), nil) >= 2
}

// hasNoOtherData reports whether the volume of p is known to be empty or to hold this cluster's data. Only the user may
// delete a copied volume, or another cluster's data.
func hasNoOtherData(seen Observation, p Pod, c Claim) bool {
	if p.Report == nil {
		return c.CreatedEmpty
	}
	return p.Report.State == admin.StateUnjoined || p.Report.State == admin.StateRemoved || seen.IsMember(p)
}

// deletePodsWithoutClaim is the rule that deletes unscheduled Pods that have lost their claim. An unscheduled Pod does
// not block the deletion of its claim, and the StatefulSet controller does not notice the missing claim until the Pod
// changes.
func deletePodsWithoutClaim(_ Spec, seen Observation) (Step, bool) {
	for _, p := range seen.Pods {
		if !p.Unscheduled || p.Terminating {
			continue
		}
		if _, hasClaim := seen.Claim(p.Name); !hasClaim {
			return Step{
				Action:    model.DeletePod{Pod: p, StatefulSet: seen.StatefulSet},
				Reason:    api.ReasonReplacingMember,
				Operation: bootstrapOr(seen, api.OperationReplaceMember),
				Message:   fmt.Sprintf("Pod %s has no volume claim: deleting it, so that both are created", p.Name),
			}, true
		}
	}
	return Step{}, false
}

// pendingReplacement is the rule that explains why the member that the user wants replaced is still in the membership.
func pendingReplacement(want Spec, seen Observation, _ Pod, m *Membership) (Step, bool) {
	e, isMember := m.Find(want.ReplaceMember)
	return Step{
		Action:    model.Wait{},
		Reason:    api.ReasonReplacingMember,
		Operation: api.OperationReplaceMember,
		Message: fmt.Sprintf("the annotation raftsman.dev/replace-member requests the replacement of %s, "+
			"which needs at least two other voters, all of them healthy", e.Name),
	}, isMember && seen.Persisted.Initialized
}

// nodeLossExpired reports whether the member in p does not respond, and the operator has waited for its node as long as
// the spec allows.
func nodeLossExpired(want Spec, p Pod) bool {
	return want.ReplaceAfterNodeLoss > 0 && p.AwaitedFor >= want.ReplaceAfterNodeLoss && p.Report == nil
}
