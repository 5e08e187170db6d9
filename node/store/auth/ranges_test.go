package auth

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// A role that is changed one permission at a time has the same spans as a role that is built from its permissions, as
// after a restart. The first permissions are unsorted and may repeat a range, like those that the operator sets.
func TestUpdatedSpansEqualRebuiltSpans(t *testing.T) {
	starts := []string{"\x00", "a", "a\x00", "b", "b\x00", "c", "d", "e", "f", "g"}
	ends := append([]string{"", "", ""}, starts...)
	rng := rand.New(rand.NewPCG(1, 2))
	random := func() (p Permission) {
		for p.invalid() {
			p = Permission{Access(1 + rng.IntN(3)), starts[rng.IntN(len(starts))], ends[rng.IntN(len(ends))]}
		}
		return p
	}
	equal := func(a, b spans) bool {
		return slices.EqualFunc(a, b, func(x, y Range) bool { return reflect.DeepEqual(x, y) })
	}
	isRebuilt := func(r Role) bool {
		want := newRole(r.Name, r.Permissions)
		return equal(r.readable, want.readable) && equal(r.writable, want.writable)
	}

	for range 300 {
		role := newRole("r", []Permission{random(), random(), random()})
		for range 40 {
			before := role
			if n := len(role.Permissions); rng.IntN(8) >= n {
				role.grant(random())
			} else if err := role.revoke(role.Permissions[rng.IntN(n)]); err != nil {
				t.Fatal(err)
			}

			if !isRebuilt(role) {
				t.Fatalf("after a change of %#v, the role has wrong spans: %#v", before.Permissions, role)
			}
			if !isRebuilt(before) {
				t.Fatalf("a change has modified the earlier role: %#v", before)
			}
		}
	}
}
