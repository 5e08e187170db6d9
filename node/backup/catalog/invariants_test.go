package catalog_test

import (
	"slices"
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/nodetest/catalogtest"
)

// newDocExample builds the example from the package documentation. A@10 is a backup, and [11-20] is a delta:
//
//	branch 1:  A@10  [11-20]  [21-30]  gap  B@40  [41-50]
//	branch 2:                 [21-25]  C@25  [26-28]
func newDocExample(t *testing.T) fixture {
	f := catalogtest.New(t)
	f.AddBackup("A", "", 10, 3*day)
	f.AddDelta(11, 20)
	f.AddDelta(21, 30)
	f.AddBackup("B", "", 40, 2*day)
	f.AddDelta(41, 50)

	next := f.RolledBackTo(20)
	next.AddDelta(21, 25)
	next.AddBackup("C", "", 25, day)
	next.AddDelta(26, 28)
	return f
}

// FindRoute behaves as the table in the package documentation says. WantRoutes maps each restore request to a part of
// the expected error, or to the expected route. For example, "c1-2: C+1=28" means branch 2 of cluster c1, backup C, and
// 1 delta to reach revision 28.
func TestRoutesInThePackageDocumentation(t *testing.T) {
	newDocExample(t).WantRoutes(map[Point]string{
		{}:             "c1-2: C+1=28",
		{Revision: 45}: "c1-1: B+1=45",
		{Revision: 35}: "to revision 30:",
		{Revision: 23}: "set the branch",

		{Branch: testCluster + "-2", Revision: 23}: "c1-2: A+2=23",
	})
}

// Each case corrupts the route to the newest state in one way, and CheckInvariants must report the violation. The
// correct route leads to revision 28 of branch 2, which has the deltas [11-20], [21-25] and [26-28]. Its bases, the
// backups from which a restore can start, are C and A. A digest is a checksum of all writes up to a revision.
func TestCheckInvariantsDetectsViolations(t *testing.T) {
	f := newDocExample(t)
	for name, test := range map[string]struct {
		corrupt   func(*Route)
		wantError string
	}{
		"the route stops before the newest revision": {
			corrupt:   func(route *Route) { route.Revision-- },
			wantError: "not the requested point",
		},
		"delta [21-25] ends with another digest than backup C": {
			corrupt:   func(route *Route) { route.Branch.Deltas[1].End.Digest++ },
			wantError: "two states",
		},
		"delta [21-25] does not start with the digest at the end of [11-20]": {
			corrupt:   func(route *Route) { route.Branch.Deltas[1].Start.Digest++ },
			wantError: "another history",
		},
		"the usable backup A is missing from the bases": {
			corrupt:   func(route *Route) { route.Bases = route.Bases[:1] },
			wantError: `bases are ["C"]`,
		},
		"the bases are not ordered newest first": {
			corrupt:   func(route *Route) { slices.Reverse(route.Bases) },
			wantError: `bases are ["A" "C"]`,
		},
		"backup A is a base, although the delta after it is missing": {
			corrupt:   func(route *Route) { route.Branch.Deltas = route.Branch.Deltas[1:] },
			wantError: `backups ["C"] lead`,
		},
		"the route leads to the end of branch 1, which was rolled back": {
			corrupt: func(route *Route) {
				route.Branch = route.Catalog().Branches[0]
				route.Revision = route.Branch.End.Revision
			},
			wantError: "replaces it",
		},
	} {
		t.Run(name, func(t *testing.T) {
			route, err := f.FindRoute(t.Context(), Point{})
			must(t, err)
			must(t, route.CheckInvariants())

			test.corrupt(&route)
			catalogtest.WantContains(t, route.CheckInvariants(), test.wantError)
		})
	}
}
