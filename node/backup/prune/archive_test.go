package prune_test

import (
	"errors"
	"path"
	"testing"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// newUnscheduled returns a repository with five backups, and the deltas between them. b is a manual backup, and the
// others are the leader's automatic backups. The two clocks disagree about the ages:
//
//	backup                            a    b    c    d    e
//	revision                          10   20   30   40   50
//	days by the object store's clock  4    3    2    1    0
//	seconds by the writer's clock     40   30   20   10   0
func newUnscheduled(t *testing.T) fixture {
	f := catalogtest.New(t)
	for i, name := range []string{"a", "b", "c", "d", "e"} {
		schedule := format.AnySchedule
		if name == "b" {
			schedule = ""
		}

		revision := int64(10 * (i + 1))
		f.AddBackup(name, schedule, revision, time.Duration(4-i)*day)
		f.AddDelta(revision+1, revision+5)
		f.AddDelta(revision+6, revision+10, catalogtest.MarkAt(revision+9, revision+9))
	}
	return f
}

// Each case changes the repository from newUnscheduled in one way, and checks which backups and deltas pruning
// keeps.
//
// Pruning keeps the automatic backups within the period before e. It also keeps the last usable automatic backup
// before the period, at which the archive then starts. A backup must be old by both clocks, so the seconds of the
// writer's clock decide. Most cases have a period of 0, with which the archive would normally start at d.
func TestPruneArchive(t *testing.T) {
	t.Parallel()
	const all = "a b c d e"
	denyDeletionOf := func(prefix string) func(*fixture) {
		return func(f *fixture) {
			f.Store = catalogtest.FaultyStore{Store: f.Store, Prefix: prefix, DelErr: catalogtest.ColdError()}
		}
	}
	denyReadsOf := func(prefix string) func(*fixture) {
		return func(f *fixture) { *f = f.WithColdObjects(prefix) }
	}

	for name, test := range map[string]struct {
		period           time.Duration
		change           func(*fixture)
		wantBackups      string
		wantArchiveStart int64 // the start revision of the first remaining delta
		wantError        bool
	}{
		"the last two automatic backups and the manual backup are always kept": {
			wantBackups:      "b d e",
			wantArchiveStart: 40,
		},
		"the archive starts at the last backup before the period": {
			period:           15 * time.Second,
			wantBackups:      "b c d e",
			wantArchiveStart: 30,
		},
		"the archive does not start at the manual backup b": {
			period:           25 * time.Second,
			wantBackups:      all,
			wantArchiveStart: 10,
		},
		"backups that are old only by the object store's clock are kept": {
			period:           time.Hour,
			wantBackups:      all,
			wantArchiveStart: 10,
		},
		// Storing e again with an age of 9 days makes all other backups newer than e by the object store's clock.
		"backups that are old only by the writer's clock are kept": {
			change:           func(f *fixture) { f.AddBackup("e", format.AnySchedule, 50, 9*day) },
			wantBackups:      all,
			wantArchiveStart: 10,
		},
		"a scheduled backup leaves the pruning to its schedule": {
			change:           func(f *fixture) { f.AddBackup("b", "monthly", 20, 3*day) },
			wantBackups:      all,
			wantArchiveStart: 10,
		},
		"an unreadable manifest prevents pruning, because it may belong to a schedule": {
			change:           denyReadsOf(format.ManifestPath(testCluster, "b")),
			wantBackups:      all,
			wantArchiveStart: 10,
			wantError:        true,
		},
		"the archive does not start at an unreadable snapshot": {
			change:           denyReadsOf(path.Join(testCluster, format.DataDir, "d")),
			wantBackups:      "b c d e",
			wantArchiveStart: 30,
		},
		"the archive does not start at a damaged snapshot": {
			change:           func(f *fixture) { damageSnapshot(*f, "d") },
			wantBackups:      "b c d e",
			wantArchiveStart: 30,
		},
		"Object Lock extends the period to two days": {
			change:           func(f *fixture) { f.Store = lockedStore{f.Store} },
			wantBackups:      all,
			wantArchiveStart: 10,
		},
		"a branch that was rolled back is not pruned": {
			change:           func(f *fixture) { f.RolledBackTo(45).AddBackup("f", format.AnySchedule, 70, 0) },
			wantBackups:      all + " f",
			wantArchiveStart: 10,
		},
		"the deltas are kept if no backup can be deleted": {
			change:           denyDeletionOf(path.Join(testCluster, format.ManifestDir)),
			wantBackups:      all,
			wantArchiveStart: 10,
			wantError:        true,
		},
		"pruning continues if only one backup cannot be deleted": {
			change:           denyDeletionOf(format.ManifestPath(testCluster, "c")),
			wantBackups:      "b c d e",
			wantArchiveStart: 40,
			wantError:        true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newUnscheduled(t)
			if test.change != nil {
				test.change(&f)
			}

			if _, err := pruneAsLeader(f, test.period); (err != nil) != test.wantError {
				t.Errorf("Prune: error = %v, want an error: %t", err, test.wantError)
			}
			f.WantBackups(test.wantBackups)
			if got := f.List().Branches[0].Deltas[0].Start.Revision; got != test.wantArchiveStart {
				t.Errorf("the archive starts after revision %d, want %d", got, test.wantArchiveStart)
			}
		})
	}
}

// The leader deletes a snapshot without a manifest only if it comes from an automatic backup.
func TestPruneArchiveDeletesOnlyAutomaticOrphans(t *testing.T) {
	f := newUnscheduled(t)
	for _, name := range []string{format.ArchiveBackupPrefix + "1-x.db.zst", "manual-x.db.zst"} {
		f.Put(path.Join(testCluster, format.DataDir, name), nil, prune.OrphanAge+day)
	}

	_, err := pruneAsLeader(f, time.Second)
	must(t, err)
	if got, want := f.Names(format.DataDir), "b d e manual"; got != want {
		t.Errorf("remaining snapshots = %q, want %q", got, want)
	}
}

// pruneAsLeader prunes from the newest automatic backup. Like the leader, it turns problems into an error.
func pruneAsLeader(f fixture, period time.Duration) (prune.Result, error) {
	automatic := f.List().NewestBranch().ArchiveBackups()
	pruned, err := prune.Apply(f.T.Context(), f.Repository, automatic[len(automatic)-1], prune.Keep{MaxAge: period})
	if err == nil && len(pruned.Unreadable) > 0 {
		err = errors.New(pruned.Describe(f.Repository, nil))
	}
	return pruned, err
}
