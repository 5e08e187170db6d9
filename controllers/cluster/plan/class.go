package plan

import (
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The StorageClass of a claim (PersistentVolumeClaim) is immutable. To change the class, the operator first recreates
// the StatefulSet with the new claim template, and then replaces the members one at a time, so that each gets a new
// volume.
//
// A "rule" is a function that returns the operator's next step and true, or false if it does not apply. The planner
// tries the rules in a fixed order. OtherClass, on a claim or on the StatefulSet's template, means that it was not
// created for the spec's class.

// discardsClassOf reports whether claim c, which belongs to a member that is not a voter yet, should be replaced
// because of its class. It differs from ChangesClassOf if the user has removed the class from the spec:
//
//	claim with the previous class                    changesClassOf   discardsClassOf
//	has no volume (Empty)                            true             true
//	was created for a new member (CreatedEmpty)      false            true
//	any other                                        false            false
//
// A new member's volume is cheap to replace, and its class could be what keeps the member from catching up. The result
// is always false while a new claim would not get the spec's class.
func discardsClassOf(seen Observation, want Spec, c Claim) bool {
	return providesClass(seen) && (want.ChangesClassOf(c) || (c.OtherClass && c.CreatedEmpty))
}

// providesClass reports whether new claims would get the spec's StorageClass.
func providesClass(seen Observation) bool {
	return !seen.StatefulSet.OtherClass && !seen.StatefulSet.Terminating && seen.ClassProblem == ""
}

// changeTemplateClass is the rule that recreates the StatefulSet, leaving its Pods running. That is the only way to
// change its claim template. The template is outdated in four cases:
//
//	OtherClass   it has a different StorageClass than the spec
//	tooSmall     it is smaller than the spec, and volumes are about to be replaced with volumes of that size
//	tooLarge     it is larger than the spec and every volume, because the user has corrected a mistaken size
//	attributes   it has a different VolumeAttributesClass, and all existing volumes are already converted
//
// The rule does not wait for missing members, which could be missing because the current class provides no volumes. Nor
// does it wait for the expansion of volumes that are about to be replaced.
func changeTemplateClass(want Spec, seen Observation) (Step, bool) {
	set := seen.StatefulSet
	tooSmall := set.Storage.Cmp(want.Storage) < 0 && slices.ContainsFunc(seen.Claims, want.ChangesClassOf)
	tooLarge := set.Storage.Cmp(templateSize(seen, want)) > 0
	otherVolumes := set.OtherClass || tooSmall || tooLarge
	outdated := otherVolumes || changesTemplateAttributes(seen, want)
	if !outdated || set.Terminating || seen.QuorumLost(want) || !canApplyStatefulSet(seen, want) {
		return Step{}, false
	}

	// recreates lists the objects whose creation is first tried with a dry run. Include a claim only if new volumes are
	// needed. A different VolumeAttributesClass needs none, so it must not be rejected because a quota is full.
	recreates := model.Recreation{StatefulSet: true}
	if otherVolumes {
		recreates.Member, recreates.Claim = want.Pod(0), true
	}

	return Step{
		Action:    model.RecreateStatefulSet{StatefulSet: set},
		Recreates: recreates,
		Reason:    api.ReasonApplyingObjects,
		Operation: bootstrapOr(seen, ""),
		Message:   "spec.storage has changed: recreating the StatefulSet without restarting its Pods",
	}, true
}

// deleteEmptyClaims is the rule that deletes claims that are still waiting for a volume of a previous class, so that
// the user can correct a wrong class. These claims hold no data, so the rule needs no quorum.
func deleteEmptyClaims(want Spec, seen Observation) (Step, bool) {
	if !providesClass(seen) {
		return Step{}, false
	}

	for _, c := range seen.Claims {
		// With the old template, the StatefulSet would create the same claim again.
		earlierAttributes := hasEarlierAttributes(c, want) && !seen.StatefulSet.OtherAttributesClass
		earlierClass := want.ChangesClassOf(c) || earlierAttributes
		if !c.Empty || c.Terminating || !earlierClass {
			continue
		}

		kind := "VolumeAttributesClass"
		if want.ChangesClassOf(c) {
			kind = "StorageClass"
		}
		return Step{
			Action:    model.DeleteEmptyClaim{Claim: c},
			Reason:    api.ReasonDeletingVolume,
			Operation: bootstrapOr(seen, api.OperationReplaceMember),
			Message:   fmt.Sprintf("deleting claim %s, which is not bound yet and has a different %s", c.Name, kind),
		}, true
	}
	return Step{}, false
}

// changeLearnerClass is the rule that starts to replace a lagging learner whose volume has a previous StorageClass,
// because the learner might never catch up on that volume. It requires two up-to-date voters (hasTwoCopies). With
// fewer, for example after a recovery, the learner's volume could still be needed.
func changeLearnerClass(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	for _, e := range m.Members {
		// Skip a learner that has the name of a voter, because it is already replacing that voter.
		if model.IsVoter(e) || model.KeepsUp(leader, e.ID) || len(votersOfSameName(m, e)) > 0 {
			continue
		}
		if c, _ := seen.Claim(e.Name); discardsClassOf(seen, want, c) && hasTwoCopies(leader) {
			return beginReplacement(want, seen, leader, e, causeClass)
		}
	}
	return Step{}, false
}

// changeMemberClass is the rule that starts to replace one member whose volume has a different StorageClass than the
// spec. The earlier rules have ensured that all members are voters, so the previous replacement is complete.
func changeMemberClass(want Spec, seen Observation, leader Pod, m *Membership) (Step, bool) {
	var pending []Pod
	for _, c := range seen.Claims {
		if p, ok := seen.Pod(c.Pod); ok && want.ChangesClassOf(c) {
			pending = append(pending, p)
		}
	}
	next := firstToDisrupt(pending, leader)

	switch {
	case next.Report == nil || !providesClass(seen):
		return Step{}, false
	case len(m.Voters()) < 3:
		return rejectClassChange("replacing a member requires at least three members: " +
			"set replicas to 3 for this change, or revert storage.storageClassName"), true
	case leader.Report.StoreBytes > seen.StatefulSet.Storage.Value()/4*3:
		// Some classes do not enforce the requested size, so the data may be larger. A quarter of the volume must stay
		// free for the log and the free-space reserve.
		return rejectClassChange(fmt.Sprintf("the data does not fit on a new volume of %s: raise storage.size",
			seen.StatefulSet.Storage.String())), true
	}

	e, _ := m.Find(next.Report.MemberID)
	return beginReplacement(want, seen, leader, e, causeClass)
}

// rejectClassChange returns a step that keeps the current StorageClass, and asks the user to resolve problem.
func rejectClassChange(problem string) Step {
	return Step{
		Action:  model.None{},
		Reason:  api.ReasonInvalidSpec,
		Stalled: api.ReasonInvalidSpec,
		Message: classIsKept + problem,
	}
}

// classIsKept begins every message about a rejected change of the StorageClass.
const classIsKept = "the volumes keep their StorageClass: "

// checkClassProblem reports Observation.ClassProblem, even while the step waits for something else. The new class may
// be meant to repair a member, which would otherwise stay down without an explanation.
func checkClassProblem(s *situation) finding {
	if s.seen.ClassProblem == "" {
		return finding{}
	}
	return s.refusedSpec(api.ReasonInvalidSpec, classIsKept+s.seen.ClassProblem)
}
