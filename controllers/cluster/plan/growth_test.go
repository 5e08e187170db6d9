package plan

import (
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
)

// TestSizeIsAMinimum rolls storage.size back to 1Gi from a template of 2Gi. A claim is written as REQUEST/CAPACITY.
func TestSizeIsAMinimum(t *testing.T) {
	for _, x := range []struct {
		name, claims, needed string
		tooLarge             bool
	}{
		{name: "all have grown", claims: "2Gi/2Gi 2Gi/2Gi 2Gi/2Gi", needed: "2Gi"},
		{name: "a quota has stopped the growth", claims: "2Gi/2Gi 2Gi/2Gi 1Gi/1Gi", needed: "1Gi"},
		{name: "the storage cannot grow", claims: "2Gi/1Gi 2Gi/1Gi 2Gi/1Gi", needed: "1Gi"},
		{name: "the storage rounds up", claims: "2Gi/8Gi 2Gi/8Gi 2Gi/8Gi", needed: "2Gi"},
		{name: "no claim has a volume", claims: "2Gi/0 2Gi/0 2Gi/0", needed: "1Gi", tooLarge: true},
		{name: "no claim was admitted", needed: "1Gi", tooLarge: true},
	} {
		want := Spec{Name: "db", Replicas: 3, Storage: resource.MustParse("1Gi")}
		seen := Observation{StatefulSet: &StatefulSet{Replicas: 3, Storage: resource.MustParse("2Gi")}}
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
		if want.Storage.String() != x.needed || recreates != x.tooLarge {
			t.Errorf("%s: the volumes need %s, want %s; the template is replaced: %v, want %v",
				x.name, &want.Storage, x.needed, recreates, x.tooLarge)
		}
	}
}
