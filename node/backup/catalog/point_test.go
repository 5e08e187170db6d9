package catalog_test

import (
	"crypto/ed25519"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	. "raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest/catalogtest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/version"
)

// The archive in this test has overlapping deltas, seconds without a mark, and a gap after revision 30.
func TestRouteWithOverlapsAndGaps(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("old", "", 10, 2*day)
	f.AddBackup("new", "", 50, day)
	f.AddDelta(5, 20, catalogtest.MarkAt(100, 8), catalogtest.MarkAt(101, 12), catalogtest.MarkAt(102, 20))
	f.AddDelta(15, 30, catalogtest.MarkAt(102, 19), catalogtest.MarkAt(104, 25), catalogtest.MarkAt(106, 25))
	f.AddDelta(41, 60, catalogtest.MarkAt(110, 45), catalogtest.MarkAt(111, 55))

	summary := f.List().Branches[0].String()
	catalogtest.WantContains(t, summary, "revisions 10 to 30 (")
	catalogtest.WantContains(t, summary, "revisions 50 to 60 (")

	f.WantRoutes(map[Point]string{
		{}:                         "new+1=60",
		{Backup: "old"}:            "old+0=10",
		{Revision: 30}:             "old+2=30",
		{Time: format.Second(102)}: "old+1=19", // of two marks for the same second, the earlier state is used
		{Time: format.Second(105)}: "old+2=25", // no mark, but both neighbors have revision 25
		{Time: format.Second(111)}: "new+1=55",

		// These points are within the archive, but cannot be restored.
		{Time: format.Second(100)}:    "no backup precedes it",     // revision 8
		{Time: format.Second(103)}:    "does not record the state", // no mark, and the neighbors differ
		{Time: format.Second(108)}:    "does not record the state",
		{Time: format.Second(110)}:    "to revision 30:", // revision 45 is between the gap and the next backup
		{Backup: "old", Revision: 55}: "has a gap",

		// These points do not exist, or are invalid.
		{Time: format.Second(112)}:               "does not have",
		{Revision: 61}:                           "does not have",
		{Backup: "none"}:                         "has no backup none",
		{Cluster: otherCluster}:                  "does not have",
		{Branch: testCluster + "-2"}:             "does not have",
		{Time: format.Second(102), Revision: 19}: "not both",
		{Time: time.Unix(102, 5)}:                "whole seconds: set a time such as 1970-01-01T00:01:42Z",
		{Revision: -1}:                           "must be positive",
	})
}

// Users copy a time from the listing, so both ends of a range must be restorable.
func TestRouteToTheEndsOfAListedRange(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 100, day)
	f.AddDelta(91, 120, catalogtest.MarkAt(100, 95), catalogtest.MarkAt(101, 110), catalogtest.MarkAt(102, 120))

	listed := f.List().Branches[0].Ranges()[0]
	listed.From = listed.From.Add(time.Second / 2)
	catalogtest.WantContains(t, listed.String(), "(1970-01-01T00:01:41Z to 1970-01-01T00:01:42Z)")

	f.WantRoutes(map[Point]string{
		{Time: format.Second(100)}: "no backup precedes it",
		{Time: format.Second(101)}: "base+1=110",
		{Time: format.Second(102)}: "base+1=120",
	})
}

// The time of a backup that no mark follows cannot be restored, so the listing must not offer it as a time.
func TestListedRangeOfOneBackup(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 100, day)

	catalogtest.WantContains(t, f.List().Branches[0].String(), "revision 100 (a backup of ")
}

// The error recommends waiting only if a future upload can still add the requested time.
func TestRouteToARecentTime(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 100, time.Minute) // started at second 100
	f.AddDelta(101, 120, catalogtest.MarkAt(101, 110), catalogtest.MarkAt(102, 120))
	f.Clock = func() time.Time { return format.Second(130) }

	f.WantRoutes(map[Point]string{
		{Time: format.Second(120)}: "try again in a minute if the cluster is running",
		{Time: format.Second(90)}:  "does not have the requested time or revision",
	})
}

// Without an archive, not even the time that is shown beside a backup can be restored, so the error must not offer it.
func TestRouteToATimeWithoutAnArchive(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 100, day)

	f.WantRoutes(map[Point]string{{Time: format.Second(100)}: "has no archive, which a restore by time needs"})
}

// After a rollback, the newest state is in the later branch, even though the earlier branch has higher revisions.
func TestRouteAfterARollback(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 5, 3*day)
	f.AddDelta(2, 10, catalogtest.MarkAt(100, 10))
	f.AddDelta(11, 30, catalogtest.MarkAt(101, 20), catalogtest.MarkAt(102, 30))
	f.AddBackup("abandoned", "", 15, 2*day)

	// Branch 2 shares the revisions up to 10 with branch 1, and has different revisions 11 to 20.
	next := f.RolledBackTo(10)
	next.AddDelta(11, 20, catalogtest.MarkAt(110, 12), catalogtest.MarkAt(111, 20))
	f.WantRoutes(map[Point]string{
		{}:                           "c1-2: base+2=20",
		{Time: format.Second(101)}:   "c1-1: abandoned+1=20",
		{Time: format.Second(111)}:   "c1-2: base+2=20",
		{Time: format.Second(105)}:   "does not have",
		{Revision: 8}:                "c1-1: base+1=8",
		{Revision: 18}:               "in several histories",
		{Revision: 25}:               "c1-1: abandoned+1=25",
		{Backup: "abandoned"}:        "c1-1: abandoned+0=15",
		{Branch: testCluster + "-1"}: "c1-1: abandoned+1=30",

		{Branch: testCluster + "-2", Revision: 18}: "c1-2: base+2=18",
	})

	// Once branch 2 has a backup of its own, that backup is preferred to the inherited backup.
	next.AddBackup("own", "", 19, day)
	f.WantRoutes(map[Point]string{{}: "c1-2: own+1=20"})

	// If the earlier branch grows again, neither branch is clearly the newest.
	f.AddDelta(31, 31)
	f.WantRoutes(map[Point]string{{}: "none began after all others had ended"})
}

// Two copies of a cluster have written different data to the same branch. Neither history is the newest, and no route
// mixes them.
func TestRouteNeverMixesTwoCopies(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 5, day)
	f.AddDelta(2, 10)
	f.AddDelta(11, 20)
	f.AddDelta(21, 30)
	copied := f.CopiedAt(10)
	copied.AddDelta(11, 15)
	copied.AddDelta(16, 25)
	copied.AddBackup("rival", "", 22, 0)

	branches := f.List().Branches
	if len(branches) != 2 {
		t.Fatalf("Branches = %v, want 2 branches", branches)
	}
	f.WantRoutes(map[Point]string{
		{}:                       "set the branch",
		{Branch: branches[0].ID}: "base+3=30",
		{Branch: branches[1].ID}: "rival+1=25",

		{Branch: branches[1].ID, Revision: 20}: "base+3=20",
	})
}

// A time or a revision does not select between unrelated clusters, even if only one of them contains it.
func TestRouteRequiresAChoiceBetweenUnrelatedClusters(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("dead", "", 5, day)
	f.AddDelta(2, 10, catalogtest.MarkAt(100, 10))
	other := f.Unrelated(otherCluster)
	other.AddBackup("alive", "", 5, day)
	other.AddDelta(2, 20, catalogtest.MarkAt(100, 10), catalogtest.MarkAt(101, 20))

	f.WantRoutes(map[Point]string{
		{}:                         "unrelated: set the branch",
		{Time: format.Second(101)}: "unrelated: set the branch",
		{Revision: 20}:             "unrelated: set the branch",
		{Backup: "dead"}:           "c1-1: dead+0=5",
		{Cluster: testCluster}:     "c1-1: dead+1=10",

		{Cluster: testCluster, Time: format.Second(101)}: "does not have",
	})
}

// A recovered cluster has deltas, but no backup yet. Its predecessor must not be mistaken for the newest state.
func TestRouteDetectsASuccessorWithoutABackup(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("old", "", 10, day)
	f.Unrelated(otherCluster).AddDelta(1000, 1005)

	f.WantRoutes(map[Point]string{
		{}:                     "unrelated: set the branch",
		{Cluster: testCluster}: "has a newer archive",
	})
	// The old branch can still be requested explicitly. The restore must then know the successor's revisions, so that
	// the new cluster starts above them.
	route, err := f.FindRoute(t.Context(), Point{Branch: testCluster + "-1"})
	must(t, err)
	if route.Revision != 10 {
		t.Errorf("Revision = %d, want 10", route.Revision)
	}
	if got := route.KnownRevision(); got != 1005 {
		t.Errorf("KnownRevision() = %d, want 1005", got)
	}
}

// The ID of the original cluster selects the newest state of its successors, after any number of restores.
func TestRouteFollowsTheLineage(t *testing.T) {
	first := catalogtest.New(t)
	first.AddBackup("a", "", 10, 3*day)
	first.AddDelta(11, 12, catalogtest.MarkAt(20, 12))
	next := first.RestoredAs(otherCluster)
	next.AddBackup("b", "", 100, 2*day)
	last := next.RestoredAs(thirdCluster)
	last.AddBackup("c", "", 200, day)
	last.AddDelta(201, 205, catalogtest.MarkAt(210, 205))

	first.WantRoutes(map[Point]string{
		{}:                           "c3-1: c+1=205",
		{Cluster: testCluster}:       "c3-1: c+1=205",
		{Cluster: otherCluster}:      "c3-1: c+1=205",
		{Time: format.Second(20)}:    "c1-1: a+1=12",
		{Branch: testCluster + "-1"}: "c1-1: a+1=12",

		{Cluster: testCluster, Time: format.Second(210)}: "c3-1: c+1=205",
	})

	// A restore of an old revision warns about the rest of its branch, and about the last successor.
	route, err := first.FindRoute(t.Context(), Point{Revision: 11})
	must(t, err)
	unused := strings.Join(route.Unused(format.Second(10), 0), "; ")
	catalogtest.WantContains(t, unused, "c1-1 continues up to revision 12")
	catalogtest.WantContains(t, unused, "c3-1 has another")
}

// A restored copy does not replace an original cluster that keeps running, even if the original is idle.
func TestRestoredCopyDoesNotReplaceARunningOriginal(t *testing.T) {
	original := catalogtest.New(t)
	original.AddBackup("a", "", 10, 3*day)
	staging := original.RestoredAs(otherCluster)
	staging.AddBackup("b", "", 100, 2*day)

	// An idle cluster uploads deltas that have marks but no revisions, hence the empty range. The original has grown,
	// so the copy no longer replaces it. The copy's backup (second 100) is newer, so neither is clearly the newest.
	original.AddDelta(11, 10, catalogtest.MarkAt(50, 10))
	original.WantRoutes(map[Point]string{
		{}:                      "set the branch",
		{Cluster: testCluster}:  "set the branch",
		{Cluster: otherCluster}: "c2-1: b+0=100",
	})

	// Once the original has outlived the copy, its ID selects the original.
	original.AddDelta(11, 12, catalogtest.MarkAt(150, 12))
	original.WantRoutes(map[Point]string{{Cluster: testCluster}: "c1-1: a+1=12"})
}

// downgraded returns a location in which a cluster was finalized at revision 10 and wrote until the given second. The
// previous release, which cannot read those deltas, has restored the cluster, and has taken a backup at second 100.
func downgraded(t *testing.T, lastSecond int64) (restored fixture) {
	original := catalogtest.New(t)
	original.AddBackup("a", "", 10, 3*day)
	restored = original.RestoredAs(otherCluster)
	restored.AddBackup("b", "own", 100, 2*day)

	original.Version = version.Highest
	original.AddDelta(11, 12, catalogtest.MarkAt(lastSecond, 12))
	return restored
}

func TestDowngradedClusterReplacesOnlyAnOriginalThatHadEnded(t *testing.T) {
	downgraded(t, 50).WantRoutes(map[Point]string{{}: "c2-1: b+0=100"})
	downgraded(t, 150).WantRoutes(map[Point]string{{}: "several histories"})
}

// After the next upgrade, pruning deletes the backups whose version shows that the cluster was downgraded.
func TestDowngradedClusterStaysTheNewestAfterPruning(t *testing.T) {
	f := downgraded(t, 50)
	f.Version = version.Highest
	next := format.Manifest{Version: f.Version, ClusterID: f.Cluster, Ancestors: f.Ancestors}
	head := Head{
		Position:    format.PositionAt(200, f.HistorySum(200)),
		AuthVersion: auth.New().Version(),
	}
	_, err := f.PlaceBackup(t.Context(), f.List(), head, time.Time{}, &next)
	must(t, err)

	f.Replaces = next.Replaces
	f.AddBackup("c", "own", 200, 0)
	must(t, os.Remove(f.File(format.ManifestPath(f.Cluster, "b"))))
	f.WantRoutes(map[Point]string{{}: "c2-1: c+0=200"})
}

// If only the old cluster's public key is known, the old cluster is not mistaken for the newest cluster.
func TestRouteToASuccessorWithAnotherKey(t *testing.T) {
	firstPublic, firstKey := catalogtest.NewSigningKey(t)
	nextPublic, nextKey := catalogtest.NewSigningKey(t)
	first := catalogtest.New(t)
	first.Keys.SigningKey = firstKey
	first.AddBackup("a", "", 10, 2*day)
	next := first
	next.Keys.SigningKey = nextKey
	next.RestoredAs(otherCluster).AddBackup("b", "", 100, day)

	// With only the first key, the successor's backup is untrusted, so the restore fails unless it specifies the
	// branch.
	reader := first
	reader.Keys = format.Keys{PublicKeys: []ed25519.PublicKey{firstPublic}}
	reader.WantRoutes(map[Point]string{
		{Cluster: testCluster}:       "add the public key of that cluster",
		{Branch: testCluster + "-1"}: "c1-1: a+0=10",
	})

	// With both keys, the successor is found.
	withBoth := reader
	withBoth.Keys.PublicKeys = []ed25519.PublicKey{firstPublic, nextPublic}
	withBoth.WantRoutes(map[Point]string{{Cluster: testCluster}: "c2-1: b+0=100"})

	// If the first cluster has continued after the untrusted backup, that backup belongs to a mere copy, and is
	// ignored.
	first.AddBackup("went-on", "", 200, 0)
	reader.WantRoutes(map[Point]string{{Cluster: testCluster}: "c1-1: went-on+0=200"})
}

// An unsigned delta with a time in the future does not hide that the original cluster has kept running.
func TestRouteIgnoresAForgedBranchEnd(t *testing.T) {
	forger := catalogtest.New(t)
	forger.Began = format.Second(50)
	forger.AddDelta(11, 900, catalogtest.MarkAt(4_000_000_000, 900))
	original := forger
	_, original.Keys.SigningKey = catalogtest.NewSigningKey(t)
	original.AddBackup("a", "own", 10, 3*day)

	// The first backup of the staging cluster records where the original ended, without verifying signatures. If it
	// recorded the forged time, the original's later backup b would not count as growth.
	staging := original.RestoredAs(otherCluster)
	staging.AddBackup("x", "own", 55, 2*day)
	original.AddBackup("b", "own", 60, day)
	original.WantRoutes(map[Point]string{{Cluster: testCluster}: "c1-1: b+0=60"})
}

// Junk that looks like a damaged backup blocks the default restore, but not a restore that specifies the branch.
func TestJunkBackupBlocksOnlyTheDefaultRoute(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, day)
	f.Put(format.ManifestPath(otherCluster, "x"), nil, 0)
	f.Put(path.Join(otherCluster, format.DataDir, "x-1"), nil, 0)

	f.WantRoutes(map[Point]string{
		{}:                           "set the branch",
		{Branch: testCluster + "-1"}: "a+0=10",
	})
}

// A restore warns about newer users and roles, and about a cluster that may have been imported from the restored
// cluster.
func TestUnusedReportsNewerUsersAndImportedClusters(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, day)
	f.Unrelated(otherCluster).AddBackup("imported", "", 100, 0)

	route, err := f.FindRoute(t.Context(), Point{Cluster: testCluster})
	must(t, err)
	// Claim that the restored state has version 0 of the users and roles, which is older than the backup's version.
	unused := strings.Join(route.Unused(format.Second(10), 0), "; ")
	catalogtest.WantContains(t, unused, "newer users and roles")
	catalogtest.WantContains(t, unused, otherCluster+" began")
}

// A member whose clock was set back has marked second 140 twice, with different revisions. That second cannot be
// restored.
func TestRouteToARepeatedSecond(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("base", "", 2, day)
	f.AddDelta(2, 10, catalogtest.MarkAt(140, 10))
	f.AddDelta(11, 11,
		format.Mark{Time: 139, Revision: 10, Repeated: true},
		format.Mark{Time: 140, Revision: 11, Repeated: true})

	f.WantRoutes(map[Point]string{{Time: format.Second(140)}: "clock was wrong"})
}

// Seconds about which two clocks disagree are rejected, but all other seconds remain restorable. Revision 11 was really
// current between the seconds 100 and 110, but each case marks it with a wrong time. "=10" expects a route to revision
// 10.
func TestRouteWithAWrongClock(t *testing.T) {
	const year = 365 * 24 * 60 * 60
	for name, test := range map[string]struct {
		wrong int64 // the time of the mark at revision 11
		want  map[Point]string
	}{
		"ahead": {
			wrong: 140,
			want: map[Point]string{
				{Time: format.Second(100)}: "=10",
				{Time: format.Second(140)}: "clock was wrong",
				{Time: format.Second(150)}: "=30",
			},
		},
		"behind": {
			wrong: 90,
			want: map[Point]string{
				{Time: format.Second(90)}:  "=5", // of two marks for the same second, the earlier state is used
				{Time: format.Second(91)}:  "clock was wrong",
				{Time: format.Second(140)}: "=20",
			},
		},
		"a year ahead": {
			wrong: year,
			want: map[Point]string{
				{Time: format.Second(140)}:  "=20",
				{Time: format.Second(year)}: "does not have",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := catalogtest.New(t)
			f.AddBackup("base", "", 2, day)
			f.AddDelta(2, 10, catalogtest.MarkAt(90, 5), catalogtest.MarkAt(91, 6), catalogtest.MarkAt(100, 10))
			f.AddDelta(11, 11, catalogtest.MarkAt(test.wrong, 11))
			f.AddDelta(12, 30, catalogtest.MarkAt(110, 15), catalogtest.MarkAt(140, 20), catalogtest.MarkAt(150, 30))
			f.WantRoutes(test.want)
		})
	}
}
