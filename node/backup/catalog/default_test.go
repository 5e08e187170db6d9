package catalog

import (
	"os"
	"strings"
	"testing"

	"raftsman.dev/node/backup/format"
)

func (f fixture) wantConflict(want string) {
	f.t.Helper()
	if got, err := f.FindConflict(f.t.Context(), f.catalog()); got != want || err != nil {
		f.t.Errorf("cluster %s conflicts with %q, want %q: %v", f.cluster, got, want, err)
	}
}

// TestAbandonedClusterGoesOn: its later writes are reported, and are restored only on request.
func TestAbandonedClusterGoesOn(t *testing.T) {
	old := newFixture(t)
	old.add("a", "", 10, 2*day)
	old.delta(11, 12, at(20, 12))
	live := old.abandonedFor(otherCluster)
	live.add("b", "", 100, day)
	live.delta(101, 105, at(110, 105))
	old.delta(13, 14, at(110, 13), at(120, 14))

	old.wantRoutes(map[Point]string{
		{}:                           "c2-1: b+1=105",
		{Cluster: testCluster}:       "c2-1: b+1=105",
		{Time: format.Second(20)}:    "c1-1: a+1=12",
		{Time: format.Second(110)}:   "c2-1: b+1=105",
		{Time: format.Second(120)}:   "does not have",
		{Branch: testCluster + "-1"}: "c1-1: a+2=14",

		{Branch: testCluster + "-1", Time: format.Second(110)}: "c1-1: a+2=13",
		{Cluster: testCluster, Time: format.Second(110)}:       "c2-1: b+1=105",
	})
	live.wantConflict("")
	old.wantConflict(otherCluster)

	way, err := live.FindRoute(t.Context(), Point{})
	must(t, err)
	wantText(t, strings.Join(way.Unused(way.Time, way.AuthVersion), "; "), "c1-1 has another history")
}

// TestUnusedDataOfAbandonedClusters: after two restores in place, only the live cluster's data is reported.
func TestUnusedDataOfAbandonedClusters(t *testing.T) {
	first := newFixture(t)
	first.add("a", "", 10, 3*day)
	second := first.abandonedFor(otherCluster)
	second.add("b", "", 100, 2*day)
	second.abandonedFor(thirdCluster).add("c", "", 200, day)

	for backup, want := range map[string]int{"a": 1, "b": 1, "c": 0} {
		way, err := first.FindRoute(t.Context(), Point{Backup: backup})
		must(t, err)
		unused := way.Unused(way.Time, way.AuthVersion)
		if len(unused) != want || (want > 0 && !strings.Contains(unused[0], thirdCluster)) {
			t.Errorf("the restore of backup %s does not use: %q", backup, unused)
		}
	}
}

// TestLineageOutlastsItsLink: the only cluster that has named the first one as abandoned is deleted.
func TestLineageOutlastsItsLink(t *testing.T) {
	first := newFixture(t)
	first.add("a", "", 10, 3*day)
	link := first.abandonedFor(otherCluster)
	link.add("b", "", 100, 2*day)
	last := link.restoredAs(thirdCluster)
	last.add("c", "", 200, day)
	must(t, os.RemoveAll(first.file(otherCluster)))

	last.wantRoutes(map[Point]string{{}: "c3-1: c+0=200", {Cluster: testCluster}: "c3-1: c+0=200"})
	last.wantConflict("")
}

// TestConflictWithAnotherKey: after a disaster, a restore may have no key that tells the clusters apart.
func TestConflictWithAnotherKey(t *testing.T) {
	old := newFixture(t)
	old.add("a", "", 10, day)
	empty := old.unrelated(otherCluster)
	_, empty.Keys.SigningKey = newSigningKey(t)
	empty.add("b", "", 1, 0)

	empty.wantConflict(testCluster)
}

// TestPruneAnAbandonedCluster: it expires although it has uploaded late, but not while it may still run.
func TestPruneAnAbandonedCluster(t *testing.T) {
	old := newFixture(t)
	old.add("a", "own", 10, 9*day)
	live := old.abandonedFor(otherCluster)
	live.add("x", "own", 100, 3*day)
	old.add("late", format.AnySchedule, 20, 2*day)

	live.prune(live.add("y", "own", 110, day), 1)
	old.wantBackups("a late")

	live.prune(live.add("z", "own", 120, 0), 1)
	old.wantBackups("")
}

// TestAlternativesToASalvagedBackup: the damaged cluster's branch, which ends at revision 12, is reported only if it
// may have more.
func TestAlternativesToASalvagedBackup(t *testing.T) {
	for _, c := range []struct {
		name     string
		salvage  format.Salvage
		revision int64
		want     int
	}{
		{"behind the archive", format.Salvage{Cluster: testCluster}, 11, 1},
		{"up to date", format.Salvage{Cluster: testCluster}, 12, 0},
		{"ahead, but with lost keys", format.Salvage{Cluster: testCluster, Inconsistent: true}, 20, 1},
		{"without an identity", format.Salvage{}, 11, 1},
		{"of another cluster", format.Salvage{Cluster: thirdCluster}, 11, 0},
	} {
		damaged := newFixture(t)
		damaged.add("a", "", 10, day)
		damaged.delta(11, 12, at(20, 12))
		salvaged := damaged.unrelated(otherCluster)
		salvaged.salvage = &c.salvage
		salvaged.add("s", "", c.revision, 0)

		way, err := damaged.FindRoute(t.Context(), Point{Backup: "s"})
		must(t, err)
		if unused := way.Unused(way.Time, way.AuthVersion); len(unused) != c.want {
			t.Errorf("%s: got the notes %q, want %d", c.name, unused, c.want)
		}
	}
}

// TestSalvagedBackupReplacesNothing: neither it nor a cluster that is restored from it displaces the damaged cluster.
func TestSalvagedBackupReplacesNothing(t *testing.T) {
	damaged := newFixture(t)
	damaged.add("a", "own", 10, 9*day)
	salvaged := damaged.unrelated(otherCluster)
	salvaged.salvage = &format.Salvage{Cluster: testCluster, Inconsistent: true}
	salvaged.add("s", "", 20, 3*day)
	damaged.wantRoutes(map[Point]string{{}: "salvaged with", {Cluster: testCluster}: "c1-1: a+0=10"})

	restored := salvaged.restoredAs(thirdCluster)
	restored.salvage = nil
	restored.add("x", "own", 100, day)
	restored.prune(restored.add("y", "own", 110, 0), 1)
	damaged.wantBackups("a")
	salvaged.wantBackups("s")
}
