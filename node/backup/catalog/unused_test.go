package catalog_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/nodetest/catalogtest"
)

// Two clusters take turns, and each promotion starts a branch. A restore warns only about writes that it lacks.
func TestUnusedAfterSwitchovers(t *testing.T) {
	// A turn begins from a revision of the other cluster, and ends at a revision of its own.
	type turn struct{ inherited, end int64 }
	for _, c := range []struct {
		name  string
		turns []turn
		want  []string
	}{
		{"without loss", []turn{{0, 10}, {10, 20}, {20, 30}, {30, 40}, {40, 50}}, nil},
		{"without writes", []turn{{0, 10}, {10, 10}, {10, 10}, {10, 20}}, nil},
		{
			"with a failover at the end", []turn{{0, 10}, {10, 20}, {20, 30}, {25, 100}},
			[]string{"c1-2 has writes up to revision 30", "began from revision 25"},
		},
		{
			"with an earlier failover", []turn{{0, 10}, {10, 20}, {15, 100}, {100, 110}, {110, 120}},
			[]string{"c2-1 has writes up to revision 20", "began from revision 15"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := catalogtest.New(t)
			clusters := []string{testCluster, otherCluster}
			for i, turn := range c.turns {
				if i > 0 {
					f.Ancestors = []string{f.Cluster}
					f.Cluster = clusters[i%2]
					f.Branch = i/2 + 1
					f.Inherited = turn.inherited
					f = f.WithReplacedBranches()
				}
				f.AddBackup(fmt.Sprint("b", i), "", turn.end, day-time.Duration(i)*time.Hour)
			}

			route, err := f.FindRoute(t.Context(), Point{Backup: fmt.Sprint("b", len(c.turns)-1)})
			must(t, err)
			unused := route.Unused(route.Time, route.AuthVersion)
			if want := min(len(c.want), 1); len(unused) != want {
				t.Errorf("Unused = %q, want %d warnings", unused, want)
			}
			for _, part := range c.want {
				catalogtest.WantContains(t, strings.Join(unused, "; "), part)
			}
		})
	}
}
