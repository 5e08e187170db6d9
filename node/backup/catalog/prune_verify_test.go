package catalog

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

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// damageSnapshot flips one bit in the named backup's snapshot, without changing its size. The fixture's snapshots all
// have the content "snapshot".
func (f fixture) damageSnapshot(name string) {
	f.put(path.Join(f.cluster, format.DataDir, name+"-x.db.zst"), []byte("snapshou"), 0)
}

// newScheduled returns a repository with five daily backups, and the deltas (archived changes) between them. Backup a
// belongs to the given schedule, and the others belong to the schedule "own", which the tests prune:
//
//	backup        a    b    c    d    e
//	revision      10   20   30   40   50
//	age in days   4    3    2    1    0
func newScheduled(t *testing.T, schedule string) (f fixture, newest format.Manifest) {
	f = newFixture(t)
	for i, name := range strings.Split("abcde", "") {
		revision := int64(10 * (i + 1))
		newest = f.addBackup(name, schedule, revision, time.Duration(4-i)*day)
		f.addDelta(revision+1, revision+10)
		schedule = "own"
	}
	return f, newest
}

// Pruning also deletes the deltas before the oldest remaining backup, so it relies on that backup. If a backup that the
// policy keeps is damaged, pruning therefore keeps the nearest intact backup in its place.
func TestPruneKeepsSubstitutesForDamagedBackups(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		scheduleOfA string
		keep        Keep
		damaged     string // one letter for each damaged backup
		want        string // the remaining backups
		// from is the start revision of the first remaining delta.
		from int64
	}{
		// A count includes only intact backups, so c takes the place of d.
		{"own", Keep{Count: 2}, "d", "c d e", 30},
		// If the newest backup is damaged, nothing is deleted.
		{"own", Keep{Count: 2}, "e", "a b c d e", 10},
		// The age limit keeps d and e. d is damaged, so b stays too: it is the nearest intact backup before d.
		{"own", Keep{MaxAge: day}, "cd", "b d e", 20},
		// No earlier backup is intact, so none is kept.
		{"own", Keep{MaxAge: day}, "abcd", "d e", 40},
		// The schedule "" makes a a manual backup, which is never pruned. It serves as the substitute for d, so the
		// archive is kept from a on.
		{"", Keep{MaxAge: day}, "bcd", "a d e", 10},
		// Backup a is kept because it belongs to another schedule. It is damaged, so the next backup, b, is kept too.
		{"other", Keep{Count: 1}, "a", "a b e", 10},
	} {
		f, newest := newScheduled(t, test.scheduleOfA)
		for _, name := range test.damaged {
			f.damageSnapshot(string(name))
		}

		pruned, err := f.Prune(t.Context(), newest, test.keep)
		wantContains(t, pruned.Describe(f.Repository, err), "damaged")
		f.wantBackups(test.want)
		if from := f.catalog().Branches[0].Deltas[0].Start.Revision; from != test.from {
			t.Errorf("%+v: the archive starts after revision %d, want %d", test, from, test.from)
		}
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
	// Test both Prune and PruneArchive, each with the backups a to e and a limit that makes c the start of the archive.
	// The newest backup counts as verified already, as it does after a real backup.
	scheduled, newest := newScheduled(t, "own")
	scheduled.Verdicts = &Verdicts{}
	must(t, scheduled.CheckReadBack(t.Context(), newest))
	unscheduled := newUnscheduled(t)
	const period = 15 * time.Second

	for f, prune := range map[*fixture]func() (Pruned, error){
		&scheduled:   func() (Pruned, error) { return scheduled.Prune(t.Context(), newest, Keep{Count: 3}) },
		&unscheduled: func() (Pruned, error) { return unscheduled.PruneArchive(t.Context(), testCluster, period) },
	} {
		// While every download ends in an error, nothing may be deleted.
		store := &watchedStore{Store: f.Store, end: syscall.ECONNRESET}
		f.Store = store
		if _, err := prune(); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("pruning with a failing download: error = %v, want ECONNRESET", err)
		}
		f.wantBackups("a b c d e")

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

// Delete protects the last intact backup, but deletes a damaged backup.
func TestDeleteProtectsTheLastIntactBackup(t *testing.T) {
	f := newFixture(t)
	f.addBackup("a", "", 10, 2*day)
	f.addBackup("b", "", 20, day)
	f.damageSnapshot("b")

	_, err := f.Delete(t.Context(), "", "a")
	wantContains(t, err, "no other intact backup")
	_, err = f.Delete(t.Context(), "", "b")
	must(t, err)
}
