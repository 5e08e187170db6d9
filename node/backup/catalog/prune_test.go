package catalog

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// These tests use the fixture from fixture_test.go. addBackup(name, schedule, revision, age) stores a backup, and
// addDelta(first, last, marks...) stores a delta. The schedule under test is named "own". The schedule "" means a
// manual backup, and format.AnySchedule means an automatic backup by the leader.
//
// prune(newest, count) applies a retention count to the schedule of the backup newest. wantBackups checks the names of
// the remaining backups, and wantDeltas checks the last revision of each remaining delta. wantRoutes checks how a
// restore would reach a state: "c1-2: a+3=30" means that it loads backup a in branch 2 of cluster c1, and replays 3
// deltas up to revision 30.
//
// A mark is a (time, revision) pair in a delta. A delta whose first revision is after its last, such as addDelta(51,
// 50), has no events.

// lockedStore simulates a bucket with an Object Lock period of just over two days.
type lockedStore struct{ objectstore.Store }

func (lockedStore) LockPeriod() time.Duration { return 2*day + time.Hour }

// Each case stores the backups a to d with increasing revisions, and then prunes the schedule of d.
func TestPruneAppliesTheRetentionPolicy(t *testing.T) {
	const (
		own       = "own"
		other     = "other"
		manual    = ""
		automatic = format.AnySchedule
	)
	allOwn := [4]string{own, own, own, own}
	daily := [4]time.Duration{3 * day, 2 * day, day, 0}
	dailyLongAgo := [4]time.Duration{99 * day, 98 * day, 97 * day, 96 * day}

	for name, test := range map[string]struct {
		schedules [4]string
		ages      [4]time.Duration
		keep      Keep
		locked    bool
		want      string // the remaining backups
	}{
		"without a limit, all backups are kept": {
			schedules: allOwn,
			ages:      daily,
			want:      "a b c d",
		},
		"Count keeps the newest backups": {
			schedules: allOwn,
			ages:      daily,
			keep:      Keep{Count: 2},
			want:      "c d",
		},
		"MaxAge applies even if Count is not reached": {
			schedules: allOwn,
			ages:      daily,
			keep:      Keep{Count: 9, MaxAge: 2 * day},
			want:      "b c d",
		},
		"the last backup is kept however old it is": {
			schedules: allOwn,
			ages:      dailyLongAgo,
			keep:      Keep{MaxAge: time.Second},
			want:      "d",
		},
		"MaxAge is measured from the newest backup": {
			schedules: allOwn,
			ages:      dailyLongAgo,
			keep:      Keep{MaxAge: day},
			want:      "c d",
		},
		"another schedule's backups are kept": {
			schedules: [4]string{other, own, other, own},
			ages:      daily,
			keep:      Keep{Count: 1},
			want:      "a c d",
		},
		"manual backups are kept, and do not count": {
			schedules: [4]string{manual, own, manual, own},
			ages:      daily,
			keep:      Keep{Count: 2},
			want:      "a b c d",
		},
		"automatic backups do not count, and expire once Count scheduled backups are newer": {
			schedules: [4]string{automatic, own, automatic, own},
			ages:      daily,
			keep:      Keep{Count: 2},
			want:      "b c d",
		},
		"an automatic backup is kept while another schedule retains the archive around it": {
			schedules: [4]string{automatic, other, automatic, own},
			ages:      daily,
			keep:      Keep{Count: 1},
			want:      "b c d",
		},
		"Object Lock keeps the backups of the last two days": {
			schedules: allOwn,
			ages:      daily,
			keep:      Keep{Count: 1},
			locked:    true,
			want:      "b c d",
		},
		"the revisions determine the order after the clock was set back": {
			schedules: allOwn,
			ages:      [4]time.Duration{-3 * day, -4 * day, day, 0},
			keep:      Keep{Count: 2},
			want:      "c d",
		},
		"the revisions determine the order after the objects were copied in another order": {
			schedules: allOwn,
			ages:      [4]time.Duration{time.Second, time.Minute, time.Hour, 0},
			keep:      Keep{Count: 2},
			want:      "c d",
		},
	} {
		f := newFixture(t)
		var newest format.Manifest
		for i, backup := range []string{"a", "b", "c", "d"} {
			newest = f.addBackup(backup, test.schedules[i], int64(10+i), test.ages[i])
		}

		if test.locked {
			f.Store = lockedStore{f.Store}
		}

		pruned, err := f.Prune(t.Context(), newest, test.keep)
		if err != nil {
			t.Errorf("%s: Prune: %v", name, err)
		}
		for _, dir := range []string{format.ManifestDir, format.DataDir} {
			if got := f.names(dir); got != test.want {
				t.Errorf("%s: directory %s contains %q, want %q", name, dir, got, test.want)
			}
		}
		if want := 4 - len(strings.Fields(test.want)); len(pruned.Backups) != want {
			t.Errorf("%s: Pruned.Backups = %q, want %d names", name, pruned.Backups, want)
		}
		if (pruned.Locked > 0) != test.locked {
			t.Errorf("%s: Pruned.Locked = %d, want locked backups: %t", name, pruned.Locked, test.locked)
		}
	}
}

// A slow backup can finish after a backup with a higher revision. The higher revision is kept, because the archive may
// depend on it.
func TestPruneKeepsALaterState(t *testing.T) {
	f := newFixture(t)
	f.addBackup("later", format.AnySchedule, 20, time.Minute)
	slow := f.addBackup("slow", "own", 10, 0)
	if p, err := f.Prune(t.Context(), slow, Keep{Count: 1}); err != nil || len(p.Backups) > 0 {
		t.Errorf("pruned %+v (error %v), want no backup", p, err)
	}
}

// Pruning deletes old leftovers of failed uploads, and the deltas before the oldest backup of any schedule. It keeps
// recent uploads, and snapshots whose manifests are damaged.
func TestPruneOrphansAndDeltas(t *testing.T) {
	f := newFixture(t)
	f.addBackup("expired", "own", 5, 20*day)
	f.addBackup("other", "other", 21, 10*day)
	f.put(f.addBackup("damaged", "own", 25, 9*day).DataPath(), nil, 9*day)
	f.put(format.ManifestPath(testCluster, "damaged"), []byte("{"), 9*day)
	f.put(path.Join(testCluster, format.DataDir, "failed-x.db.zst.tmp1"), nil, 8*day)
	f.put(path.Join(testCluster, format.DataDir, "running-x.db.zst.tmp1"), nil, day)
	for first := int64(2); first < 40; first += 10 {
		f.addDelta(first, first+9)
	}

	// The oldest remaining backup is "other" at revision 21, so the deltas that end at 11 and 21 are deleted. Of the
	// two temporary files, only "failed" is older than a week.
	f.prune(f.addBackup("own", "own", 50, 0), 1)
	f.wantDeltas(31, 41)
	if got, want := f.names(format.DataDir), "damaged other own running"; got != want {
		t.Errorf("remaining snapshots = %q, want %q", got, want)
	}

	// When the other schedule moves on too, no backup needs the archive anymore.
	f.prune(f.addBackup("other2", "other", 60, 0), 1)
	f.wantDeltas(41) // the last delta is kept, because the writer continues from it
}

func (f fixture) prune(newest format.Manifest, count int) {
	_, err := f.Prune(f.t.Context(), newest, Keep{Count: count})
	must(f.t, err)
}

// wantDeltas checks the last revision of each of the cluster's deltas.
func (f fixture) wantDeltas(want ...int64) {
	f.t.Helper()
	var deltas []format.Delta
	add := func(d format.Delta) { deltas = append(deltas, d) }
	must(f.t, f.eachDelta(f.t.Context(), &Catalog{Cluster: f.cluster}, add))
	slices.SortFunc(deltas, format.CompareDeltas)

	var got []int64
	for _, d := range deltas {
		got = append(got, d.End.Revision)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("the deltas end at the revisions %v, want %v", got, want)
	}
}

func (f fixture) wantBackups(want string) {
	f.t.Helper()
	if got := f.names(format.ManifestDir); got != want {
		f.t.Errorf("cluster %s has the backups %q, want %q", f.cluster, got, want)
	}
}

// An idle cluster uploads deltas that contain only marks. They are deleted if their marks precede the oldest backup,
// which starts at second 50.
func TestPruneAnIdleCluster(t *testing.T) {
	f := newFixture(t)
	for _, second := range []int64{30, 40, 50, 60} {
		f.addDelta(51, 50, markAt(second, 50))
	}

	f.prune(f.addBackup("a", "own", 50, 0), 1)
	// The deltas for the seconds 50 and 60 remain. Both end at revision 50.
	f.wantDeltas(50, 50)
}

// The delta that the leader continues from is kept. It may have no marks, which makes it sort before older deltas.
func TestPruneKeepsWhatTheLeaderContinues(t *testing.T) {
	f := newFixture(t)
	earlier := f.addDelta(2, 10, markAt(5, 10))
	must(t, os.Chtimes(f.file(earlier.Path), f.now, f.now.Add(-time.Minute)))
	last := f.addDelta(11, 10)

	f.prune(f.addBackup("a", "own", 20, 0), 1)
	if lost, err := f.CheckDelta(t.Context(), last); lost != nil || err != nil {
		t.Errorf("CheckDelta of the last delta = %v, %v, want no errors", lost, err)
	}
}

// A backup whose snapshot is missing does not displace an intact backup.
func TestPruneCountsOnlyIntactBackups(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "own", 10, 2*day)
	must(t, os.Remove(f.file(f.addBackup("b", "own", 20, day).DataPath())))

	f.prune(f.addBackup("c", "own", 30, 0), 2)
	f.wantBackups("a b c")
}

// After a rollback, the old branch's backups count as older than the new branch's backups, regardless of their
// revisions. Inherited objects are kept for as long as the new branch needs them.
func TestPruneAnAbandonedBranch(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "other", 5, 5*day)
	f.addDelta(2, 10)
	f.addDelta(11, 50)
	f.addBackup("b", "own", 40, 4*day)
	f.addBackup("c", "own", 50, 3*day)

	// Branch 2 inherits backup a and the delta up to revision 10. Its backups d and e displace b and c.
	next := f.rolledBackTo(10)
	next.addDelta(11, 20)
	f.prune(next.addBackup("d", "own", 15, 2*day), 2)
	f.wantBackups("a c d")

	// Backup a belongs to the other schedule, which still keeps all deltas.
	f.prune(next.addBackup("e", "own", 18, day), 2)
	f.wantBackups("a d e")
	f.wantDeltas(10, 20, 50)

	// Once a has expired too, nothing of branch 1 is needed.
	f.prune(next.addBackup("f", "other", 20, 0), 1)
	f.wantBackups("d e f")
	f.wantDeltas(20)
}

// A leader notices a new branch only when it lists the repository again. Until then, it extends the previous branch,
// which can therefore end later than a branch with a newer backup.
func TestPruneKeepsANewerBackupOfABranchThatEndedEarlier(t *testing.T) {
	first := newFixture(t)
	first.addBackup("a", "own", 10, 5*day)
	first.addBackup("b", "own", 20, 4*day)

	// The second branch takes backup c, but the first branch then grows until two days ago.
	second := first.rolledBackTo(0)
	second.addBackup("c", "own", 30, 3*day)
	first.addDelta(21, 40, markAt(first.now.Add(-2*day).Unix(), 40))

	// With a count of 2, the newest backups are d and c, although c's branch ended before b's branch.
	third := second.rolledBackTo(0)
	third.prune(third.addBackup("d", "own", 40, day), 2)
	first.wantBackups("b c d") // b is the base for the archive between c and d

	third.prune(third.addBackup("e", "own", 50, 0), 2)
	first.wantBackups("d e")
}

// The backups and deltas of a replaced cluster expire under the new cluster's schedule.
func TestPruneEarlierClusters(t *testing.T) {
	old := newFixture(t)
	old.addBackup("a", "own", 10, 5*day)
	old.addBackup("b", "own", 20, 4*day)
	old.addBackup("manual", "", 20, 4*day)
	old.addDelta(11, 15)
	old.addDelta(16, 30)
	unrelated := old.unrelated(thirdCluster)
	unrelated.addBackup("x", "own", 10, 9*day)

	// The first backup of the new cluster deletes nothing. Its different signing key must not prevent the later
	// pruning.
	next := old.recreatedAs(otherCluster)
	_, next.Keys.SigningKey = newSigningKey(t)
	next.prune(next.addBackup("c", "own", 100, 3*day), 1)
	old.wantBackups("a b manual") // the old cluster may still be running

	// The three newest backups are d, c and b. The old archive is kept from b on.
	next.prune(next.addBackup("d", "own", 110, 2*day), 3)
	old.wantBackups("b manual")
	old.wantDeltas(30)

	// With e, the rest of the old cluster expires. Manual backups and unrelated clusters are never pruned.
	next.prune(next.addBackup("e", "own", 120, day), 3)
	old.wantBackups("manual")
	old.wantDeltas()
	unrelated.wantBackups("x")
}

// An earlier cluster keeps its last backup for as long as its deltas are kept.
func TestPruneByAgeKeepsAnArchiveUsable(t *testing.T) {
	old := newFixture(t)
	old.addBackup("a", "own", 10, 9*day)
	old.addBackup("b", "own", 20, 8*day)
	old.addDelta(21, 30)

	next := old.recreatedAs(otherCluster)
	// Both old backups exceed MaxAge, but the old cluster's delta was stored just now, and needs b as its base.
	next.addBackup("c", "own", 100, day)
	_, err := next.Prune(t.Context(), next.addBackup("d", "own", 110, 0), Keep{MaxAge: 3 * day})
	must(t, err)
	old.wantBackups("b")

	// Even without that backup, the old cluster remains part of the lineage.
	must(t, os.Remove(old.file(format.ManifestPath(testCluster, "b"))))
	old.wantRoutes(map[Point]string{{}: "c2-1: d+0=110"})
}

// A restored copy with a more frequent schedule does not prune an original cluster that has not recorded its end.
// Here the original backs up daily, and its last backup is only three hours old.
func TestPruneSparesASilentOriginal(t *testing.T) {
	original := newFixture(t)
	original.addBackup("a", "own", 10, day+3*time.Hour)
	original.addBackup("b", "own", 20, 3*time.Hour)
	staging := original.restoredAs(otherCluster)
	staging.addBackup("x", "own", 100, time.Hour)

	staging.prune(staging.addBackup("y", "own", 110, 0), 1)
	original.wantBackups("a b")
}

// A restored copy deletes nothing from an original cluster that has taken another backup since the restore.
func TestPruneSparesAnOriginalWithANewBackup(t *testing.T) {
	original := newFixture(t)
	original.addBackup("a", "own", 10, 3*day)
	staging := original.recreatedAs(otherCluster)
	staging.addBackup("x", "own", 100, 2*day)
	original.addBackup("b", "own", 20, day)

	staging.prune(staging.addBackup("y", "own", 110, 0), 1)
	staging.wantBackups("y")
	original.wantBackups("a b")
}

// A restored copy deletes nothing from an original cluster that has uploaded another delta since the restore.
func TestPruneSparesAnOriginalWithANewDelta(t *testing.T) {
	original := newFixture(t)
	original.addBackup("a", "own", 10, 9*day)
	original.addBackup("b", "own", 20, 8*day)
	staging := original.recreatedAs(otherCluster)
	staging.addBackup("x", "own", 100, 2*day)
	original.addDelta(21, 30)

	staging.prune(staging.addBackup("y", "own", 110, 0), 1)
	original.wantBackups("a b")
	original.wantDeltas(30)
}

// The first backup after a gap is kept for as long as another schedule keeps the deltas that follow it.
func TestPruneKeepsABridge(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "other", 10, 5*day)
	f.addBackup("b", "own", 20, 4*day)
	f.addBackup("c", "own", 30, 3*day)
	f.addBackup("d", "own", 40, 2*day)
	f.addDelta(11, 20)
	f.addDelta(31, 40)
	f.addDelta(41, 60)

	// The revisions 21 to 30 are missing. Backup c has expired, but it is the only way to reach the revisions 31 to 49,
	// which the other schedule retains from a on.
	f.prune(f.addBackup("e", "own", 50, day), 1)
	f.wantBackups("a c e")
	f.wantRoutes(map[Point]string{{Revision: 45}: "c+2=45"})

	// After a has expired, c is no longer needed.
	f.prune(f.addBackup("f", "other", 55, 0), 1)
	f.prune(f.addBackup("g", "own", 60, 0), 1)
	f.wantBackups("f g")
}

// With more than maxBranches branches, pruning uncovers old branches whose ends the newest backup could not record.
// They must not be mistaken for the newest branch.
func TestPruneMoreBranchesThanACatalogHas(t *testing.T) {
	f := newFixture(t)
	// Give each branch one backup, and a history that differs from the first branch.
	for i := range int64(maxBranches + 3) {
		f.addBackup(fmt.Sprint("old", i), "own", 10+i, 2*day)
		f = f.copiedAt(1)
		f.branch++
	}
	f = f.withReplacedBranches()

	// Each round deletes old branches, which makes even older branches visible.
	for i := range int64(3) {
		name := fmt.Sprint("new", i)
		f.prune(f.addBackup(name, "own", 1000+i, 0), 1)
		f.wantRoutes(map[Point]string{{}: name + "+0="})
	}
	f.wantBackups("new2")
}
