package plan

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/controllers/cluster/model"
)

// Each test calls one rule of the planner, which returns a step and whether the rule applies. The claims have the size
// 0, so all of them need to be expanded. Claim.Refusal is the API server's reason for rejecting an expansion.

// A claim that cannot be expanded blocks the expansion of the other claims, unless it is about to be replaced because
// it has a previous StorageClass.
func TestRejectedExpansionBlocksOthersUnlessClaimIsReplaced(t *testing.T) {
	want := Spec{Name: "db", Replicas: 2, Class: "new", Storage: resource.MustParse("2Gi")}
	for _, earlierClass := range []bool{false, true} {
		seen := Observation{
			StatefulSet: &model.StatefulSet{Replicas: 2},
			Claims: []Claim{
				{Pod: "db-0", Bound: true, OtherClass: earlierClass, Refusal: "forbidden"},
				{Pod: "db-1", Bound: true},
			},
		}

		step, expands := expandVolumes(want, seen)
		if expands != earlierClass {
			t.Errorf("previous class %t: expandVolumes applies = %t, want %t", earlierClass, expands, earlierClass)
		}
		if expands && step.Action.(model.ExpandClaim).Claim.Pod != "db-1" {
			t.Errorf("previous class %t: step = %s, want it to expand the claim of db-1", earlierClass, step)
		}
	}
}

// The operator changes neither the owner nor the size of a claim that may belong to another program.
func TestForeignClaimIsNotModified(t *testing.T) {
	want := Spec{Name: "db", Replicas: 1, Storage: resource.MustParse("1Gi")}
	for _, foreign := range []bool{false, true} {
		seen := Observation{
			StatefulSet: &model.StatefulSet{Replicas: 1},
			Claims:      []Claim{{Pod: "db-0", Bound: true, WrongMetadata: true, Foreign: foreign}},
		}

		for _, r := range []rule{setClaimOwners, expandVolumes} {
			if step, changes := r(want, seen); changes == foreign {
				t.Errorf("foreign %t: rule applies = %t (%q), want %t", foreign, changes, step.Message, !foreign)
			}
		}
	}
}

// A scale-in does not delete a claim that may belong to another program.
func TestScalingInKeepsForeignClaim(t *testing.T) {
	want := Spec{Name: "db", Replicas: 1}
	for _, foreign := range []bool{false, true} {
		seen := Observation{
			StatefulSet: &model.StatefulSet{Replicas: 1},
			Claims:      []Claim{{Pod: "db-1", Bound: true, Foreign: foreign}},
		}

		if step, deletes := deleteVolumes(want, seen, Pod{}, &Membership{}); deletes == foreign {
			t.Errorf("foreign %t: deleteVolumes applies = %t (%q), want %t", foreign, deletes, step.Message, !foreign)
		}
	}
}
