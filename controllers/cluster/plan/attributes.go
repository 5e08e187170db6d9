package plan

import (
	"cmp"
	"fmt"
	"slices"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// A change of the VolumeAttributesClass proceeds in the same order as a volume expansion:
//
//	modifyVolumes          requests the class on each bound claim
//	checkVolumeAttributes  reports how far the storage driver has come with the request
//	changeTemplateClass    puts the class into the claim template, once all volumes have it
//
// The template comes last, because a claim with a nonexistent class gets no volume. In the opposite order, a typo in
// the spec would keep a lost member from being replaced.

// unmodifiedClaims returns the claims whose volumes do not have the spec's VolumeAttributesClass yet. If the spec
// specifies no class, all volumes keep their current class.
//
// Unbound claims are skipped, because their spec is immutable. Claims of another StorageClass are skipped, because
// their storage driver may not know the class.
func unmodifiedClaims(seen Observation, want Spec) []Claim {
	if want.AttributesClass == "" {
		return nil
	}

	return slices.DeleteFunc(seen.ClaimsInUse(want), func(c Claim) bool {
		a := c.Attributes
		inEffect := a.Requested == want.AttributesClass && a.Current == want.AttributesClass
		return inEffect || !c.Bound || c.Foreign || want.ChangesClassOf(c)
	})
}

// modifyVolumes is the rule that requests the spec's VolumeAttributesClass, for one claim per step. It does not wait
// for the volumes to be modified, so that lost members can be replaced in the meantime.
func modifyVolumes(want Spec, seen Observation) (Step, bool) {
	for _, c := range unmodifiedClaims(seen, want) {
		if c.Attributes.Requested == want.AttributesClass {
			continue
		}
		return Step{
			Action:    model.ModifyClaim{Claim: c, AttributesClass: want.AttributesClass},
			Reason:    api.ReasonModifyingVolumes,
			Operation: bootstrapOr(seen, cmp.Or(seen.Persisted.Operation.Name(), api.OperationModifyVolumes)),
			Message:   fmt.Sprintf("changing volume %s to VolumeAttributesClass %s", c.Name, want.AttributesClass),
		}, true
	}
	return Step{}, false
}

// changesTemplateAttributes reports whether the claim template needs a different VolumeAttributesClass, and all volumes
// already have that class.
func changesTemplateAttributes(seen Observation, want Spec) bool {
	return seen.StatefulSet.OtherAttributesClass && len(unmodifiedClaims(seen, want)) == 0
}

// awaitsAttributes reports whether the claim template needs a different VolumeAttributesClass, but some volumes do not
// have that class yet. A larger size in the template must then wait too, because a new StatefulSet takes its whole
// template from the spec.
func awaitsAttributes(seen Observation, want Spec) bool {
	return seen.StatefulSet.OtherAttributesClass && len(unmodifiedClaims(seen, want)) > 0
}

// hasEarlierAttributes reports whether c was created with a VolumeAttributesClass that the spec no longer specifies. If
// the claim is unbound, that class may be the cause.
func hasEarlierAttributes(c Claim, want Spec) bool {
	return c.Attributes.Initial != "" && c.Attributes.Initial != want.AttributesClass
}

// checkVolumeAttributes keeps the cluster from being reported as ready until all volumes have the spec's
// VolumeAttributesClass, and reports a class that the storage driver rejects. Its result, a finding, only adds to the
// status of the step that the planner has chosen. An empty finding adds nothing.
func checkVolumeAttributes(s *situation) finding {
	claims := unmodifiedClaims(s.seen, s.want)
	class := s.want.AttributesClass

	isRejected := func(c Claim) bool { return c.Attributes.Requested == class && c.Attributes.Infeasible }
	if c, rejected := model.Find(claims, isRejected); rejected {
		return s.refusedSpec(api.ReasonInvalidSpec, fmt.Sprintf(
			"correct storage.volumeAttributesClassName: the storage driver rejects the class %s for volume %s%s",
			class, c.Name, model.WithReason(c.Attributes.Error)))
	}
	if len(claims) == 0 || !s.ready() {
		return finding{}
	}

	c := claims[0]
	state := "its claim has no modifyVolumeStatus; if this does not change, check that the class exists, and " +
		"that the storage driver can modify volumes"
	if c.Attributes.Status != "" {
		state = fmt.Sprintf("its modifyVolumeStatus is %s%s; if this does not change, check that the class exists, "+
			"and read the events of the claim", c.Attributes.Status, model.WithReason(c.Attributes.Error))
	}
	return finding{
		pending:   true,
		reason:    api.ReasonModifyingVolumes,
		operation: api.OperationModifyVolumes,
		message:   fmt.Sprintf("waiting for volume %s to get VolumeAttributesClass %s: %s", c.Name, class, state),
	}
}
