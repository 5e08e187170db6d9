package catalog

import (
	"path"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
)

// newUnscheduled returns a repository with the backups a to e at the revisions 10 to 50, and the deltas between them. b
// is a manual backup, and the others are the leader's automatic backups. The backups are a day apart according to the
// object store's clock, but only ten seconds apart according to the writer's clock.
func newUnscheduled(t *testing.T) fixture {
	f := newFixture(t)
	for i, name := range []string{"a", "b", "c", "d", "e"} {
		schedule := format.AnySchedule
		if name == "b" {
			schedule = ""
		}

		revision := int64(10 * (i + 1))
		f.addBackup(name, schedule, revision, time.Duration(4-i)*day)
		f.addDelta(revision+1, revision+5)
		f.addDelta(revision+6, revision+10, markAt(revision+9, revision+9))
	}
	return f
}

// Each case changes the repository from newUnscheduled in one way, and checks which backups and deltas PruneArchive
// keeps.
//
// PruneArchive keeps the automatic backups within the period before e, plus the last usable one before the period, at
// which the archive then starts. A backup must be old by both clocks, so the writer's clock decides: d is 10 s old, c
// is 20 s old, and a is 40 s old. With the default period of 0, the archive starts at d. The manual backup b is always
// kept, but the archive never starts at it.
//
// PruneArchive deletes nothing if the cluster has a scheduled backup, which does its own pruning, or a manifest that it
// cannot read, which might be such a backup. "Cold" objects are listed, but cannot be read.
func TestPruneArchive(t *testing.T) {
	t.Parallel()
	const all = "a b c d e"
	// refuse makes the object store deny the deletion of objects with the given prefix.
	refuse := func(prefix string) func(*fixture) {
		return func(f *fixture) { f.Store = faultyStore{Store: f.Store, prefix: prefix, delErr: errCold} }
	}

	for name, test := range map[string]struct {
		period time.Duration
		change func(*fixture)
		want   string // the remaining backups
		// from is the start revision of the first remaining delta.
		from  int64
		fails bool
	}{
		"never the last two":            {want: "b d e", from: 40},
		"the backup before the period":  {period: 15 * time.Second, want: "b c d e", from: 30},
		"a manual backup is no base":    {period: 25 * time.Second, want: all, from: 10},
		"old only by the store's clock": {period: time.Hour, want: all, from: 10},
		"old only by the writer's clock": {
			// Storing e again with an age of 9 days makes all other backups newer than e by the store's clock.
			change: func(f *fixture) { f.addBackup("e", format.AnySchedule, 50, 9*day) },
			want:   all,
			from:   10,
		},
		"a schedule": {
			change: func(f *fixture) { f.addBackup("b", "monthly", 20, 3*day) },
			want:   all,
			from:   10,
		},
		"an unreadable manifest": {
			change: func(f *fixture) { *f = f.withColdObjects(format.ManifestPath(testCluster, "b")) },
			want:   all,
			from:   10,
			fails:  true,
		},
		"an unreadable snapshot": {
			change: func(f *fixture) { *f = f.withColdObjects(path.Join(testCluster, format.DataDir, "d")) },
			want:   "b c d e",
			from:   30,
		},
		"a damaged snapshot": {
			change: func(f *fixture) { f.damageSnapshot("d") },
			want:   "b c d e",
			from:   30,
		},
		"Object Lock": {
			change: func(f *fixture) { f.Store = lockedStore{f.Store} },
			want:   all,
			from:   10,
		},
		"an abandoned branch": {
			change: func(f *fixture) { f.rolledBackTo(45).addBackup("f", format.AnySchedule, 70, 0) },
			want:   all + " f",
			from:   10,
		},
		"no backup may be deleted": {
			change: refuse(path.Join(testCluster, format.ManifestDir)),
			want:   all,
			from:   10,
			fails:  true,
		},
		"one backup may not be deleted": {
			change: refuse(format.ManifestPath(testCluster, "c")),
			want:   "b c d e",
			from:   40,
			fails:  true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newUnscheduled(t)
			if test.change != nil {
				test.change(&f)
			}

			if _, err := f.PruneArchive(t.Context(), testCluster, test.period); (err != nil) != test.fails {
				t.Errorf("PruneArchive: error = %v, want an error: %t", err, test.fails)
			}
			f.wantBackups(test.want)
			if from := f.catalog().Branches[0].Deltas[0].Start.Revision; from != test.from {
				t.Errorf("the archive begins after revision %d, want %d", from, test.from)
			}
		})
	}
}

// PruneArchive deletes a snapshot without a manifest only if it comes from an automatic backup.
func TestPruneArchiveDeletesOnlyAutomaticOrphans(t *testing.T) {
	f := newUnscheduled(t)
	for _, name := range []string{format.ArchiveBackupPrefix + "1-x.db.zst", "manual-x.db.zst"} {
		f.put(path.Join(testCluster, format.DataDir, name), nil, orphanAge+day)
	}

	_, err := f.PruneArchive(t.Context(), testCluster, time.Second)
	must(t, err)
	if got, want := f.names(format.DataDir), "b d e manual"; got != want {
		t.Errorf("remaining snapshots = %q, want %q", got, want)
	}
}
