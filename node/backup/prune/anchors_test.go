package prune_test

import (
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest/catalogtest"
)

// damageSnapshot flips one bit in the named backup's snapshot, without changing its size. The fixture's snapshots all
// have the content "snapshot".
func damageSnapshot(f fixture, name string) {
	f.Put(path.Join(f.Cluster, format.DataDir, name+"-x.db.zst"), []byte("snapshou"), 0)
}

// Pruning also deletes the deltas before the oldest remaining backup, so it relies on that backup. If a backup that the
// policy keeps is damaged, pruning therefore keeps the nearest intact backup in its place.
func TestPruneKeepsSubstitutesForDamagedBackups(t *testing.T) {
	t.Parallel()
	const manual = "" // a backup without a schedule, which is never pruned
	keepDAndE := prune.Keep{MaxAge: day}

	for name, test := range map[string]struct {
		scheduleOfA      string
		keep             prune.Keep
		damaged          string
		wantBackups      string
		wantArchiveStart int64 // the start revision of the first remaining delta
	}{
		"a count includes only intact backups": {
			scheduleOfA:      "own",
			keep:             prune.Keep{Count: 2},
			damaged:          "d",
			wantBackups:      "c d e",
			wantArchiveStart: 30,
		},
		"nothing is deleted if the newest backup is damaged": {
			scheduleOfA:      "own",
			keep:             prune.Keep{Count: 2},
			damaged:          "e",
			wantBackups:      "a b c d e",
			wantArchiveStart: 10,
		},
		"the nearest earlier intact backup is the substitute": {
			scheduleOfA:      "own",
			keep:             keepDAndE,
			damaged:          "c d",
			wantBackups:      "b d e",
			wantArchiveStart: 20,
		},
		"there is no substitute if all earlier backups are damaged": {
			scheduleOfA:      "own",
			keep:             keepDAndE,
			damaged:          "a b c d",
			wantBackups:      "d e",
			wantArchiveStart: 40,
		},
		"a manual backup can be the substitute": {
			scheduleOfA:      manual,
			keep:             keepDAndE,
			damaged:          "b c d",
			wantBackups:      "a d e",
			wantArchiveStart: 10,
		},
		"the next backup is the substitute for another schedule's backup": {
			scheduleOfA:      "other",
			keep:             prune.Keep{Count: 1},
			damaged:          "a",
			wantBackups:      "a b e",
			wantArchiveStart: 10,
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, newest := catalogtest.NewScheduled(t, test.scheduleOfA)
			for backup := range strings.FieldsSeq(test.damaged) {
				damageSnapshot(f, backup)
			}

			pruned, err := prune.Apply(t.Context(), f.Repository, newest, test.keep)
			catalogtest.WantContains(t, pruned.Describe(f.Repository, err), "damaged")
			f.WantBackups(test.wantBackups)
			if got := f.List().Branches[0].Deltas[0].Start.Revision; got != test.wantArchiveStart {
				t.Errorf("the archive starts after revision %d, want %d", got, test.wantArchiveStart)
			}
		})
	}
}

// watchedStore records which snapshots are read completely. At the end of each snapshot, it returns the error in end.
type watchedStore struct {
	objectstore.Store
	end  error
	read []string
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (s *watchedStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := s.Store.Get(ctx, name)
	if err != nil || path.Base(path.Dir(name)) != format.DataDir {
		return object, err
	}

	note := readerFunc(func([]byte) (int, error) {
		s.read = append(s.read, format.BackupOfData(path.Base(name)))
		return 0, io.EOF
	})
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(object, note, iotest.ErrReader(s.end)), object}, nil
}

// Pruning deletes nothing if a download fails. It downloads only the backup that becomes the start of the archive, and
// does so only once.
func TestPruneDownloadsOnlyTheBackupItReliesOn(t *testing.T) {
	// Test both a schedule and the leader, each with the backups a to e and a limit that makes c the start of the
	// archive. The newest backup counts as verified already, as it does after a real backup.
	scheduled, newest := catalogtest.NewScheduled(t, "own")
	scheduled.Verdicts = &catalog.Verdicts{}
	must(t, check.ReadBack(t.Context(), scheduled.Repository, newest))
	unscheduled := newUnscheduled(t)
	const period = 15 * time.Second

	for f, prune := range map[*fixture]func() (prune.Result, error){
		&scheduled: func() (prune.Result, error) {
			return prune.Apply(t.Context(), scheduled.Repository, newest, prune.Keep{Count: 3})
		},
		&unscheduled: func() (prune.Result, error) { return pruneAsLeader(unscheduled, period) },
	} {
		// While every download ends in an error, nothing may be deleted.
		store := &watchedStore{Store: f.Store, end: syscall.ECONNRESET}
		f.Store = store
		if _, err := prune(); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("pruning with a failing download: error = %v, want ECONNRESET", err)
		}
		f.WantBackups("a b c d e")

		// With working downloads, the first call verifies c and prunes. The other calls have nothing to verify.
		store.end = io.EOF
		store.read = nil
		for range 3 {
			_, err := prune()
			must(t, err)
		}
		if want := []string{"c"}; !slices.Equal(store.read, want) {
			t.Errorf("pruning downloaded %q, want %q", store.read, want)
		}
	}
}

// DeleteBackup protects the last intact backup, but deletes a damaged backup.
func TestDeleteProtectsTheLastIntactBackup(t *testing.T) {
	f := catalogtest.New(t)
	f.AddBackup("a", "", 10, 2*day)
	f.AddBackup("b", "", 20, day)
	damageSnapshot(f, "b")

	_, err := prune.DeleteBackup(t.Context(), f.Repository, "", "a")
	catalogtest.WantContains(t, err, "no other intact backup")
	_, err = prune.DeleteBackup(t.Context(), f.Repository, "", "b")
	must(t, err)
}
