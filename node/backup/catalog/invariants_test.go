package catalog

import (
	"slices"
	"testing"
)

// documented returns the location of the example in the package documentation.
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

func TestDocumentedChoices(t *testing.T) {
	documented(t).wantRoutes(map[Point]string{
		{}:             "c1-2: C+1=28",
		{Revision: 45}: "c1-1: B+1=45",
		{Revision: 35}: "to revision 30:",
		{Revision: 23}: "set the branch",

		{Branch: testCluster + "-2", Revision: 23}: "c1-2: A+2=23",
	})
}

// TestViolatedInvariants spoils the route to the newest state in one way at a time.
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
