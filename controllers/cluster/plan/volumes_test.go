package plan

import (
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
)

// TestRefusalOfAnEarlierClass checks that a claim that cannot grow holds back the others only if it is to stay.
func TestRefusalOfAnEarlierClass(t *testing.T) {
	want := Spec{Name: "db", Replicas: 2, Class: "new", Storage: resource.MustParse("2Gi")}
	for _, earlierClass := range []bool{false, true} {
		seen := Observation{
			StatefulSet: &StatefulSet{Replicas: 2},
			Claims: []Claim{
				{Pod: "db-0", Bound: true, OtherClass: earlierClass, Refusal: "forbidden"},
				{Pod: "db-1", Bound: true},
			},
		}

		step, expands := expandVolumes(want, seen)
		if expands != earlierClass || (expands && step.Action.(ExpandClaim).Claim.Pod != "db-1") {
			t.Errorf("earlier class %v: the action is %+v", earlierClass, step.Action)
		}
	}
}
