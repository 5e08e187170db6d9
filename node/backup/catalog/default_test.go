package catalog_test

import (
	"os"
	"strings"
	"testing"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest/catalogtest"
)

// wantConflict checks which other cluster makes a default restore of f's cluster ambiguous. "" means none.
func wantConflict(f fixture, want string) {
	f.T.Helper()
	if got, err := f.FindConflict(f.T.Context(), f.List()); got != want || err != nil {
		f.T.Errorf("FindConflict for cluster %s = %q, %v, want %q", f.Cluster, got, err, want)
	}
}

// An abandoned cluster keeps uploading. Its later writes are only restored if the request specifies its branch, and a
// default restore warns about them.
func TestAbandonedClusterStaysReplacedAfterLateUploads(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "", 10, 2*day)
	old.AddDelta(11, 12, catalogtest.MarkAt(20, 12))
	live := old.AbandonedFor(otherCluster)
	live.AddBackup("b", "", 100, day)
	live.AddDelta(101, 105, catalogtest.MarkAt(110, 105))
	old.AddDelta(13, 14, catalogtest.MarkAt(110, 13), catalogtest.MarkAt(120, 14))

	// Both clusters have recorded second 110, and only the abandoned cluster has recorded second 120.
	old.WantRoutes(map[Point]string{
		{}:                           "c2-1: b+1=105",
		{Cluster: testCluster}:       "c2-1: b+1=105",
		{Time: format.Second(20)}:    "c1-1: a+1=12",
		{Time: format.Second(110)}:   "c2-1: b+1=105",
		{Time: format.Second(120)}:   "does not have",
		{Branch: testCluster + "-1"}: "c1-1: a+2=14",

		{Branch: testCluster + "-1", Time: format.Second(110)}: "c1-1: a+2=13",
		{Cluster: testCluster, Time: format.Second(110)}:       "c2-1: b+1=105",
	})
	wantConflict(live, "")
	wantConflict(old, otherCluster)

	route, err := live.FindRoute(t.Context(), Point{})
	must(t, err)
	warnings := strings.Join(route.Unused(route.Time, route.AuthVersion), "; ")
	catalogtest.WantContains(t, warnings, "c1-1 has another history")
}

// After two in-place restores, restoring an old backup warns only about the newer data of the live cluster, and not
// about the abandoned clusters.
func TestUnusedIgnoresAbandonedClusters(t *testing.T) {
	first := catalogtest.New(t)
	first.AddBackup("a", "", 10, 3*day)
	second := first.AbandonedFor(otherCluster)
	second.AddBackup("b", "", 100, 2*day)
	second.AbandonedFor(thirdCluster).AddBackup("c", "", 200, day)

	for backup, wantWarnings := range map[string]int{"a": 1, "b": 1, "c": 0} {
		route, err := first.FindRoute(t.Context(), Point{Backup: backup})
		must(t, err)
		unused := route.Unused(route.Time, route.AuthVersion)
		if len(unused) != wantWarnings {
			t.Errorf("restore of backup %s: Unused = %q, want %d warnings", backup, unused, wantWarnings)
		} else if wantWarnings > 0 {
			catalogtest.WantContains(t, unused[0], thirdCluster)
		}
	}
}

// The first and the third cluster remain related after the second cluster, which linked them, has been deleted.
func TestLineageSurvivesADeletedIntermediateCluster(t *testing.T) {
	first := catalogtest.New(t)
	first.AddBackup("a", "", 10, 3*day)
	link := first.AbandonedFor(otherCluster)
	link.AddBackup("b", "", 100, 2*day)
	last := link.RestoredAs(thirdCluster)
	last.AddBackup("c", "", 200, day)
	must(t, os.RemoveAll(first.File(otherCluster)))

	last.WantRoutes(map[Point]string{{}: "c3-1: c+0=200", {Cluster: testCluster}: "c3-1: c+0=200"})
	wantConflict(last, "")
}

// A cluster with a different signing key still counts as a conflict, because a restore after a disaster may run without
// any key.
func TestConflictWithAnotherKey(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "", 10, day)
	empty := old.Unrelated(otherCluster)
	_, empty.Keys.SigningKey = catalogtest.NewSigningKey(t)
	empty.AddBackup("b", "", 1, 0)

	wantConflict(empty, testCluster)
}

// The restore of a salvaged backup warns about the damaged cluster's branch, which ends at revision 12, only if that
// branch may contain more data.
func TestAlternativesToASalvagedBackup(t *testing.T) {
	for _, c := range []struct {
		name     string
		salvage  format.Salvage
		revision int64
		want     int // number of warnings
	}{
		{"behind the archive", format.Salvage{Cluster: testCluster}, 11, 1},
		{"up to date", format.Salvage{Cluster: testCluster}, 12, 0},
		{"ahead, but with lost keys", format.Salvage{Cluster: testCluster, Inconsistent: true}, 20, 1},
		// If the damaged member's cluster is unknown, any cluster may be the damaged cluster.
		{"without an identity", format.Salvage{}, 11, 1},
		{"of another cluster", format.Salvage{Cluster: thirdCluster}, 11, 0},
	} {
		damaged := catalogtest.New(t)
		damaged.AddBackup("a", "", 10, day)
		damaged.AddDelta(11, 12, catalogtest.MarkAt(20, 12))
		salvaged := damaged.Unrelated(otherCluster)
		salvaged.Salvage = &c.salvage
		salvaged.AddBackup("s", "", c.revision, 0)

		route, err := damaged.FindRoute(t.Context(), Point{Backup: "s"})
		must(t, err)
		if unused := route.Unused(route.Time, route.AuthVersion); len(unused) != c.want {
			t.Errorf("%s: Unused = %q, want %d warnings", c.name, unused, c.want)
		}
	}
}

// Neither a salvaged backup nor a cluster that is restored from it replaces the damaged cluster, or prunes its backups.
func TestSalvagedBackupReplacesNothing(t *testing.T) {
	damaged := catalogtest.New(t)
	damaged.AddBackup("a", "own", 10, 9*day)
	salvaged := damaged.Unrelated(otherCluster)
	salvaged.Salvage = &format.Salvage{Cluster: testCluster, Inconsistent: true}
	salvaged.AddBackup("s", "", 20, 3*day)
	// The two clusters are unrelated, so a default restore fails and lists both.
	damaged.WantRoutes(map[Point]string{{}: "salvaged with", {Cluster: testCluster}: "c1-1: a+0=10"})

	restored := salvaged.RestoredAs(thirdCluster)
	restored.Salvage = nil
	restored.AddBackup("x", "own", 100, day)
	restored.Prune(restored.AddBackup("y", "own", 110, 0), 1)
	damaged.WantBackups("a")
	salvaged.WantBackups("s")
}
