package prune_test

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// These tests use catalogtest.Fixture. The schedule under test is named "own", and format.AnySchedule means an
// automatic backup by the leader. A delta whose first revision is after its last, such as AddDelta(51, 50), has no
// events.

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
		keep      prune.Keep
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
			keep:      prune.Keep{Count: 2},
			want:      "c d",
		},
		"MaxAge applies even if Count is not reached": {
			schedules: allOwn,
			ages:      daily,
			keep:      prune.Keep{Count: 9, MaxAge: 2 * day},
			want:      "b c d",
		},
		"the last backup is kept however old it is": {
			schedules: allOwn,
			ages:      dailyLongAgo,
			keep:      prune.Keep{MaxAge: time.Second},
			want:      "d",
		},
		"MaxAge is measured from the newest backup": {
			schedules: allOwn,
			ages:      dailyLongAgo,
			keep:      prune.Keep{MaxAge: day},
			want:      "c d",
		},
		"another schedule's backups are kept": {
			schedules: [4]string{other, own, other, own},
			ages:      daily,
			keep:      prune.Keep{Count: 1},
			want:      "a c d",
		},
		"manual backups are kept, and do not count": {
			schedules: [4]string{manual, own, manual, own},
			ages:      daily,
			keep:      prune.Keep{Count: 2},
			want:      "a b c d",
		},
		"automatic backups do not count, and expire once Count scheduled backups are newer": {
			schedules: [4]string{automatic, own, automatic, own},
			ages:      daily,
			keep:      prune.Keep{Count: 2},
			want:      "b c d",
		},
		"an automatic backup is kept while another schedule retains the archive around it": {
			schedules: [4]string{automatic, other, automatic, own},
			ages:      daily,
			keep:      prune.Keep{Count: 1},
			want:      "b c d",
		},
		"Object Lock keeps the backups of the last two days": {
			schedules: allOwn,
			ages:      daily,
			keep:      prune.Keep{Count: 1},
			locked:    true,
			want:      "b c d",
		},
		"the revisions determine the order after the clock was set back": {
			schedules: allOwn,
			ages:      [4]time.Duration{-3 * day, -4 * day, day, 0},
			keep:      prune.Keep{Count: 2},
			want:      "c d",
		},
		"the revisions determine the order after the objects were copied in another order": {
			schedules: allOwn,
			ages:      [4]time.Duration{time.Second, time.Minute, time.Hour, 0},
			keep:      prune.Keep{Count: 2},
			want:      "c d",
		},
	} {
		f := catalogtest.New(t)
		var newest format.Manifest
		for i, backup := range []string{"a", "b", "c", "d"} {
			newest = f.AddBackup(backup, test.schedules[i], int64(10+i), test.ages[i])
		}

		if test.locked {
			f.Store = lockedStore{f.Store}
		}

		pruned, err := prune.Apply(t.Context(), f.Repository, newest, test.keep)
		if err != nil {
			t.Errorf("%s: Prune: %v", name, err)
		}
		for _, dir := range []string{format.ManifestDir, format.DataDir} {
			if got := f.Names(dir); got != test.want {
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
	f := catalogtest.New(t)
	f.AddBackup("later", format.AnySchedule, 20, time.Minute)
	slow := f.AddBackup("slow", "own", 10, 0)
	if p, err := prune.Apply(t.Context(), f.Repository, slow, prune.Keep{Count: 1}); err != nil || len(p.Backups) > 0 {
		t.Errorf("pruned %+v (error %v), want no backup", p, err)
	}
}

// Pruning deletes old leftovers of failed uploads, and the deltas before the oldest backup of any schedule. It keeps
// recent uploads, and snapshots whose manifests are damaged.
func TestPruneOrphansAndDeltas(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("expired", "own", 5, 20*day)
	f.AddBackup("other", "other", 21, 10*day)
	f.Put(f.AddBackup("damaged", "own", 25, 9*day).DataPath(), nil, 9*day)
	f.Put(format.ManifestPath(testCluster, "damaged"), []byte("{"), 9*day)
	f.Put(path.Join(testCluster, format.DataDir, "failed-x.db.zst.tmp1"), nil, 8*day)
	f.Put(path.Join(testCluster, format.DataDir, "running-x.db.zst.tmp1"), nil, day)
	for first := int64(2); first < 40; first += 10 {
		f.AddDelta(first, first+9)
	}

	// The oldest remaining backup is "other" at revision 21, so the deltas that end at 11 and 21 are deleted. Of the
	// two temporary files, only "failed" is older than a week.
	f.Prune(f.AddBackup("own", "own", 50, 0), 1)
	f.WantDeltas(31, 41)
	if got, want := f.Names(format.DataDir), "damaged other own running"; got != want {
		t.Errorf("remaining snapshots = %q, want %q", got, want)
	}

	// When the other schedule moves on too, no backup needs the archive anymore.
	f.Prune(f.AddBackup("other2", "other", 60, 0), 1)
	f.WantDeltas(41) // the last delta is kept, because the writer continues from it
}

// An idle cluster uploads deltas that contain only marks. They are deleted if their marks precede the oldest backup,
// which starts at second 50.
func TestPruneAnIdleCluster(t *testing.T) {
	f := catalogtest.New(t)
	for _, second := range []int64{30, 40, 50, 60} {
		f.AddDelta(51, 50, catalogtest.MarkAt(second, 50))
	}

	f.Prune(f.AddBackup("a", "own", 50, 0), 1)
	// The deltas for the seconds 50 and 60 remain. Both end at revision 50.
	f.WantDeltas(50, 50)
}

// The delta that the leader continues from is kept. It may have no marks, which makes it sort before older deltas.
func TestPruneKeepsWhatTheLeaderContinues(t *testing.T) {
	f := catalogtest.New(t)
	earlier := f.AddDelta(2, 10, catalogtest.MarkAt(5, 10))
	must(t, os.Chtimes(f.File(earlier.Path), f.Began, f.Began.Add(-time.Minute)))
	last := f.AddDelta(11, 10)

	f.Prune(f.AddBackup("a", "own", 20, 0), 1)
	if lost, err := check.Delta(t.Context(), f.Repository, last); lost != nil || err != nil {
		t.Errorf("CheckDelta of the last delta = %v, %v, want no errors", lost, err)
	}
}

// A backup whose snapshot is missing does not displace an intact backup.
func TestPruneCountsOnlyIntactBackups(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "own", 10, 2*day)
	must(t, os.Remove(f.File(f.AddBackup("b", "own", 20, day).DataPath())))

	f.Prune(f.AddBackup("c", "own", 30, 0), 2)
	f.WantBackups("a b c")
}

// After a rollback, the old branch's backups count as older than the new branch's backups, regardless of their
// revisions. Inherited objects are kept for as long as the new branch needs them.
func TestPruneAnAbandonedBranch(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "other", 5, 5*day)
	f.AddDelta(2, 10)
	f.AddDelta(11, 50)
	f.AddBackup("b", "own", 40, 4*day)
	f.AddBackup("c", "own", 50, 3*day)

	// Branch 2 inherits backup a and the delta up to revision 10. Its backups d and e displace b and c.
	next := f.RolledBackTo(10)
	next.AddDelta(11, 20)
	f.Prune(next.AddBackup("d", "own", 15, 2*day), 2)
	f.WantBackups("a c d")

	// Backup a belongs to the other schedule, which still keeps all deltas.
	f.Prune(next.AddBackup("e", "own", 18, day), 2)
	f.WantBackups("a d e")
	f.WantDeltas(10, 20, 50)

	// Once a has expired too, nothing of branch 1 is needed.
	f.Prune(next.AddBackup("f", "other", 20, 0), 1)
	f.WantBackups("d e f")
	f.WantDeltas(20)
}

// A leader notices a new branch only when it lists the repository again. Until then, it extends the previous branch,
// which can therefore end later than a branch with a newer backup.
func TestPruneKeepsANewerBackupOfABranchThatEndedEarlier(t *testing.T) {
	first := catalogtest.New(t)
	first.AddBackup("a", "own", 10, 5*day)
	first.AddBackup("b", "own", 20, 4*day)

	// The second branch takes backup c, but the first branch then grows until two days ago.
	second := first.RolledBackTo(0)
	second.AddBackup("c", "own", 30, 3*day)
	first.AddDelta(21, 40, catalogtest.MarkAt(first.Began.Add(-2*day).Unix(), 40))

	// With a count of 2, the newest backups are d and c, although c's branch ended before b's branch.
	third := second.RolledBackTo(0)
	third.Prune(third.AddBackup("d", "own", 40, day), 2)
	first.WantBackups("b c d") // b is the base for the archive between c and d

	third.Prune(third.AddBackup("e", "own", 50, 0), 2)
	first.WantBackups("d e")
}

// The backups and deltas of a replaced cluster expire under the new cluster's schedule.
func TestPruneEarlierClusters(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "own", 10, 5*day)
	old.AddBackup("b", "own", 20, 4*day)
	old.AddBackup("manual", "", 20, 4*day)
	old.AddDelta(11, 15)
	old.AddDelta(16, 30)
	unrelated := old.Unrelated(thirdCluster)
	unrelated.AddBackup("x", "own", 10, 9*day)

	// The first backup of the new cluster deletes nothing. Its different signing key must not prevent the later
	// pruning.
	next := old.RecreatedAs(otherCluster)
	_, next.Keys.SigningKey = catalogtest.NewSigningKey(t)
	next.Prune(next.AddBackup("c", "own", 100, 3*day), 1)
	old.WantBackups("a b manual") // the old cluster may still be running

	// The three newest backups are d, c and b. The old archive is kept from b on.
	next.Prune(next.AddBackup("d", "own", 110, 2*day), 3)
	old.WantBackups("b manual")
	old.WantDeltas(30)

	// With e, the rest of the old cluster expires. Manual backups and unrelated clusters are never pruned.
	next.Prune(next.AddBackup("e", "own", 120, day), 3)
	old.WantBackups("manual")
	old.WantDeltas()
	unrelated.WantBackups("x")
}

// An earlier cluster keeps its last backup for as long as its deltas are kept.
func TestPruneByAgeKeepsAnArchiveUsable(t *testing.T) {
	old := catalogtest.New(t)
	old.AddBackup("a", "own", 10, 9*day)
	old.AddBackup("b", "own", 20, 8*day)
	old.AddDelta(21, 30)

	next := old.RecreatedAs(otherCluster)
	// Both old backups exceed MaxAge, but the old cluster's delta was stored just now, and needs b as its base.
	next.AddBackup("c", "own", 100, day)
	_, err := prune.Apply(t.Context(), next.Repository, next.AddBackup("d", "own", 110, 0), prune.Keep{MaxAge: 3 * day})
	must(t, err)
	old.WantBackups("b")

	// Even without that backup, the old cluster remains part of the lineage.
	must(t, os.Remove(old.File(format.ManifestPath(testCluster, "b"))))
	old.WantRoutes(map[catalog.Point]string{{}: "c2-1: d+0=110"})
}

// A restored copy with a more frequent schedule does not prune an original cluster that has not recorded its end.
// Here the original backs up daily, and its last backup is only three hours old.
func TestPruneSparesASilentOriginal(t *testing.T) {
	original := catalogtest.New(t)
	original.AddBackup("a", "own", 10, day+3*time.Hour)
	original.AddBackup("b", "own", 20, 3*time.Hour)
	staging := original.RestoredAs(otherCluster)
	staging.AddBackup("x", "own", 100, time.Hour)

	staging.Prune(staging.AddBackup("y", "own", 110, 0), 1)
	original.WantBackups("a b")
}

// A restored copy deletes nothing from an original cluster that has taken another backup since the restore.
func TestPruneSparesAnOriginalWithANewBackup(t *testing.T) {
	original := catalogtest.New(t)
	original.AddBackup("a", "own", 10, 3*day)
	staging := original.RecreatedAs(otherCluster)
	staging.AddBackup("x", "own", 100, 2*day)
	original.AddBackup("b", "own", 20, day)

	staging.Prune(staging.AddBackup("y", "own", 110, 0), 1)
	staging.WantBackups("y")
	original.WantBackups("a b")
}

// A restored copy deletes nothing from an original cluster that has uploaded another delta since the restore.
func TestPruneSparesAnOriginalWithANewDelta(t *testing.T) {
	original := catalogtest.New(t)
	original.AddBackup("a", "own", 10, 9*day)
	original.AddBackup("b", "own", 20, 8*day)
	staging := original.RecreatedAs(otherCluster)
	staging.AddBackup("x", "own", 100, 2*day)
	original.AddDelta(21, 30)

	staging.Prune(staging.AddBackup("y", "own", 110, 0), 1)
	original.WantBackups("a b")
	original.WantDeltas(30)
}

// The first backup after a gap is kept for as long as another schedule keeps the deltas that follow it.
func TestPruneKeepsABridge(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "other", 10, 5*day)
	f.AddBackup("b", "own", 20, 4*day)
	f.AddBackup("c", "own", 30, 3*day)
	f.AddBackup("d", "own", 40, 2*day)
	f.AddDelta(11, 20)
	f.AddDelta(31, 40)
	f.AddDelta(41, 60)

	// The revisions 21 to 30 are missing. Backup c has expired, but it is the only way to reach the revisions 31 to 49,
	// which the other schedule retains from a on.
	f.Prune(f.AddBackup("e", "own", 50, day), 1)
	f.WantBackups("a c e")
	f.WantRoutes(map[catalog.Point]string{{Revision: 45}: "c+2=45"})

	// After a has expired, c is no longer needed.
	f.Prune(f.AddBackup("f", "other", 55, 0), 1)
	f.Prune(f.AddBackup("g", "own", 60, 0), 1)
	f.WantBackups("f g")
}

// With more than MaxBranches branches, pruning uncovers old branches whose ends the newest backup could not record.
// They must not be mistaken for the newest branch.
func TestPruneMoreBranchesThanACatalogHas(t *testing.T) {
	f := catalogtest.New(t)
	// Give each branch one backup, and a history that differs from the first branch.
	for i := range int64(catalog.MaxBranches + 3) {
		f.AddBackup(fmt.Sprint("old", i), "own", 10+i, 2*day)
		f = f.CopiedAt(1)
		f.Branch++
	}
	f = f.WithReplacedBranches()

	// Each round deletes old branches, which makes even older branches visible.
	for i := range int64(3) {
		name := fmt.Sprint("new", i)
		f.Prune(f.AddBackup(name, "own", 1000+i, 0), 1)
		f.WantRoutes(map[catalog.Point]string{{}: name + "+0="})
	}
	f.WantBackups("new2")
}
