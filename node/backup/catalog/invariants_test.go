package catalog

import (
	"slices"
	"testing"
)

// newDocExample builds the example from the package documentation. A@10 is a backup, and [11-20] is a delta:
//
//	branch 1:  A@10  [11-20]  [21-30]  gap  B@40  [41-50]
//	branch 2:                 [21-25]  C@25  [26-28]
func documented(t *testing.T) fixture {
	f := newFixture(t)
	f.add("A", "", 10, 3*day)
	f.delta(11, 20)
	f.delta(21, 30)
	f.add("B", "", 40, 2*day)
	f.delta(41, 50)

	next := f.rolledBackTo(20)
	next.delta(21, 25)
	next.add("C", "", 25, day)
	next.delta(26, 28)
	return f
}

// wantRoutes maps each restore request to a part of the expected error, or to the expected route. For example, "c1-2:
// a+3=30" means branch 2 of cluster c1, backup a, and 3 deltas to reach revision 30.
func TestDocumentedChoices(t *testing.T) {
	documented(t).wantRoutes(map[Point]string{
		{}:             "c1-2: C+1=28",
		{Revision: 45}: "c1-1: B+1=45",
		{Revision: 35}: "to revision 30:",
		{Revision: 23}: "set the branch",

		{Branch: testCluster + "-2", Revision: 23}: "c1-2: A+2=23",
	})
}

// Each case corrupts the route to the newest state in one way, and CheckInvariants must report the violation.
func TestViolatedInvariants(t *testing.T) {
	f := documented(t)
	for want, spoil := range map[string]func(*Route){
		"not the requested point": func(way *Route) { way.Revision-- },
		"two states":              func(way *Route) { way.Branch.Deltas[1].End.Digest++ },
		"another history":         func(way *Route) { way.Branch.Deltas[1].Start.Digest++ },
		`bases are ["C"]`:         func(way *Route) { way.Bases = way.Bases[:1] },
		`bases are ["A" "C"]`:     func(way *Route) { slices.Reverse(way.Bases) },
		`backups ["C"] lead`:      func(way *Route) { way.Branch.Deltas = way.Branch.Deltas[1:] },
		"replaces it": func(way *Route) {
			way.Branch = way.catalog.Branches[0]
			way.Revision = way.Branch.End.Revision
		},
	} {
		way, err := f.FindRoute(t.Context(), Point{})
		must(t, err)
		must(t, way.CheckInvariants())

		spoil(&way)
		wantText(t, way.CheckInvariants(), want)
	}
}
