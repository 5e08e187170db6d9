package catalogtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/errtest"
)

// Prune keeps count backups of the schedule that took the backup newest.
func (f Fixture) Prune(newest format.Manifest, count int) {
	_, err := prune.Apply(f.T.Context(), f.Repository, newest, prune.Keep{Count: count})
	errtest.Must(f.T, err)
}

// WantDeltas checks the last revision of each of the cluster's deltas.
func (f Fixture) WantDeltas(want ...int64) {
	f.T.Helper()
	var deltas []format.Delta
	add := func(d format.Delta) { deltas = append(deltas, d) }
	errtest.Must(f.T, f.EachDelta(f.T.Context(), &catalog.Catalog{Cluster: f.Cluster}, add))
	slices.SortFunc(deltas, format.CompareDeltas)

	var got []int64
	for _, d := range deltas {
		got = append(got, d.End.Revision)
	}
	if !slices.Equal(got, want) {
		f.T.Errorf("the deltas end at the revisions %v, want %v", got, want)
	}
}

// WantBackups checks the names of the cluster's backups, separated by spaces.
func (f Fixture) WantBackups(want string) {
	f.T.Helper()
	if got := f.Names(format.ManifestDir); got != want {
		f.T.Errorf("cluster %s has the backups %q, want %q", f.Cluster, got, want)
	}
}

// Check runs check.Catalogs with a download budget of readBytes, and returns its findings and the first branch.
func (f Fixture) Check(readBytes int64) (check.Findings, *catalog.Branch) {
	all, err := f.Catalogs(f.T.Context())
	errtest.Must(f.T, err)
	findings, err := check.Catalogs(f.T.Context(), f.Repository, all, readBytes)
	errtest.Must(f.T, err)
	return findings, all[0].Branches[0]
}

// WantRoutes calls FindRoute for each point, and checks that the route or the error contains the given text. For
// example, the route "c1-2: a+3=30" means branch 2 of cluster c1, backup a, and 3 deltas to reach revision 30.
func (f Fixture) WantRoutes(want map[catalog.Point]string) {
	f.T.Helper()
	for p, text := range want {
		route, err := f.FindRoute(f.T.Context(), p)
		got := fmt.Sprint(err)
		if err == nil {
			errtest.Must(f.T, route.CheckInvariants())
			base := route.Bases[0]
			deltas, _ := catalog.Chain(route.Branch.Deltas, base.Revision, route.Revision)
			got = fmt.Sprintf("%s: %s+%d=%d",
				strings.TrimLeft(route.Branch.ID, "0"), base.Name, len(deltas), route.Revision)
		}
		if !strings.Contains(got, text) {
			f.T.Errorf("FindRoute(%+v) = %q, want it to contain %q", p, got, text)
		}
	}
}

// WantContains checks that the printed form of got contains want.
func WantContains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %q, want it to contain %q", fmt.Sprint(got), want)
	}
}
