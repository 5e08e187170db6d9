package catalog

import (
	"slices"
	"testing"
)

// newDocExample builds the example from the package documentation. A@10 is a backup, and [11-20] is a delta:
//
//	branch 1:  A@10  [11-20]  [21-30]  gap  B@40  [41-50]
//	branch 2:                 [21-25]  C@25  [26-28]
func newDocExample(t *testing.T) fixture {
	f := newFixture(t)
	f.addBackup("A", "", 10, 3*day)
	f.addDelta(11, 20)
	f.addDelta(21, 30)
	f.addBackup("B", "", 40, 2*day)
	f.addDelta(41, 50)

	next := f.rolledBackTo(20)
	next.addDelta(21, 25)
	next.addBackup("C", "", 25, day)
	next.addDelta(26, 28)
	return f
}

// FindRoute behaves as the table in the package documentation says. wantRoutes maps each restore request to a part of
// the expected error, or to the expected route. For example, "c1-2: C+1=28" means branch 2 of cluster c1, backup C, and
// 1 delta to reach revision 28.
func TestRoutesInThePackageDocumentation(t *testing.T) {
	newDocExample(t).wantRoutes(map[Point]string{
		{}:             "c1-2: C+1=28",
		{Revision: 45}: "c1-1: B+1=45",
		{Revision: 35}: "to revision 30:",
		{Revision: 23}: "set the branch",

		{Branch: testCluster + "-2", Revision: 23}: "c1-2: A+2=23",
	})
}

// Each case corrupts the route to the newest state in one way, and CheckInvariants must report the violation. The map
// keys are parts of the expected errors. The correct route has the bases C and A, and the deltas [11-20], [21-25] and
// [26-28].
func TestCheckInvariantsDetectsViolations(t *testing.T) {
	f := newDocExample(t)
	for want, corrupt := range map[string]func(*Route){
		"not the requested point": func(route *Route) { route.Revision-- },
		"two states":              func(route *Route) { route.Branch.Deltas[1].End.Digest++ },
		"another history":         func(route *Route) { route.Branch.Deltas[1].Start.Digest++ },
		`bases are ["C"]`:         func(route *Route) { route.Bases = route.Bases[:1] },
		`bases are ["A" "C"]`:     func(route *Route) { slices.Reverse(route.Bases) },
		`backups ["C"] lead`:      func(route *Route) { route.Branch.Deltas = route.Branch.Deltas[1:] },
		"replaces it": func(route *Route) {
			route.Branch = route.catalog.Branches[0]
			route.Revision = route.Branch.End.Revision
		},
	} {
		route, err := f.FindRoute(t.Context(), Point{})
		must(t, err)
		must(t, route.CheckInvariants())

		corrupt(&route)
		wantContains(t, route.CheckInvariants(), want)
	}
}
