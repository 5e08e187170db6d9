package plan

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/controllers/cluster/model"
)

// The user sets storage.size back to 1Gi while the claim template has 2Gi. Volumes never shrink, so the needed size
// stays at 2Gi if all volumes have already reached it, and otherwise returns to 1Gi. Each claim is written as
// REQUEST/CAPACITY.
func TestSizeIsAMinimum(t *testing.T) {
	for _, x := range []struct {
		name, claims, needed string
		tooLarge             bool // whether the template is recreated with the smaller size
	}{
		{name: "all have grown", claims: "2Gi/2Gi 2Gi/2Gi 2Gi/2Gi", needed: "2Gi"},
		{name: "a quota has stopped the growth", claims: "2Gi/2Gi 2Gi/2Gi 1Gi/1Gi", needed: "1Gi"},
		{name: "the storage cannot grow", claims: "2Gi/1Gi 2Gi/1Gi 2Gi/1Gi", needed: "1Gi"},
		{name: "the storage rounds up", claims: "2Gi/8Gi 2Gi/8Gi 2Gi/8Gi", needed: "2Gi"},
		{name: "no claim has a volume", claims: "2Gi/0 2Gi/0 2Gi/0", needed: "1Gi", tooLarge: true},
		{name: "no claim was admitted", needed: "1Gi", tooLarge: true},
	} {
		want := Spec{Name: "db", Replicas: 3, Storage: resource.MustParse("1Gi")}
		seen := Observation{StatefulSet: &model.StatefulSet{Replicas: 3, Storage: resource.MustParse("2Gi")}}
		for n, sizes := range strings.Fields(x.claims) {
			size, capacity, _ := strings.Cut(sizes, "/")
			seen.Claims = append(seen.Claims, Claim{
				Pod:      want.Pod(int32(n)),
				Size:     resource.MustParse(size),
				Capacity: resource.MustParse(capacity),
				Empty:    capacity == "0",
			})
		}

		want.Storage = seen.NeededStorage(want)
		_, recreates := changeTemplateClass(want, seen)
		if got := want.Storage.String(); got != x.needed {
			t.Errorf("%s: NeededStorage = %s, want %s", x.name, got, x.needed)
		}
		if recreates != x.tooLarge {
			t.Errorf("%s: StatefulSet is recreated = %t, want %t", x.name, recreates, x.tooLarge)
		}
	}
}

// The planner recreates a StatefulSet whose claim template has the wrong size. That must never apply to a StatefulSet
// that it has just created, or it would do so forever. The test tries all pairs of claim states, with sizes below and
// above the 2Gi in the spec.
func TestNewStatefulSetIsKept(t *testing.T) {
	sizes := []resource.Quantity{resource.MustParse("1Gi"), resource.MustParse("3Gi")}
	var claims []Claim
	for _, size := range sizes {
		for _, capacity := range sizes {
			for _, c := range []Claim{{}, {Empty: true}, {Terminating: true}} {
				c.Size, c.Capacity = size, capacity
				c.OtherClass = true
				claims = append(claims, c)
			}
		}
	}

	// wanted returns the spec as package observe would complete it. Its size depends on the observation.
	wanted := func(seen Observation) Spec {
		want := Spec{Name: "db", Replicas: 1, Class: "fast", Storage: resource.MustParse("2Gi")}
		want.Storage = seen.NeededStorage(want)
		return want
	}
	for _, first := range claims {
		for _, second := range claims {
			first.Pod, second.Pod = "db-0", "db-1"
			seen := Observation{Claims: []Claim{first, second}}
			seen.StatefulSet = &model.StatefulSet{Replicas: 2, Storage: appliedStorage(wanted(seen), seen)}

			if _, recreates := changeTemplateClass(wanted(seen), seen); recreates {
				t.Fatalf("a new StatefulSet with size %s is recreated, want it kept; claims: %+v",
					&seen.StatefulSet.Storage, seen.Claims)
			}
		}
	}
}
