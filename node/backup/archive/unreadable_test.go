package archive_test

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// These tests use soloMember from archive_test.go, which runs an Archiver without Raft on a simulated clock. A nonzero
// term makes the member the leader, and advance moves the clock forward.

// coldStore denies reads of existing objects whose names contain text, as if they were in cold storage.
type coldStore struct {
	objectstore.Store
	text *atomic.Pointer[string]
}

func (s coldStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	object, err := s.Store.Get(ctx, name)
	if text := s.text.Load(); err == nil && text != nil && strings.Contains(name, *text) {
		object.Close()
		return nil, objectstore.ErrInaccessible
	}
	return object, err
}

// startWithColdStore starts a leader and archives some writes. Store a string in cold to make the matching objects
// unreadable.
func startWithColdStore(t *testing.T) (_ *soloMember, cold *atomic.Pointer[string]) {
	cold = new(atomic.Pointer[string])
	repository := nodetest.NewRepository(t)
	repository.Store = coldStore{Store: repository.Store, text: cold}

	m := startSolo(t, repository)
	m.term.Store(1)
	m.writeSlowlyFor(5 * uploadInterval)
	return m, cold
}

func (m *soloMember) writeSlowlyFor(d time.Duration) {
	for range d / uploadInterval {
		m.put("v", "k")
		advance(uploadInterval)
	}
}

// If the only backup or the last delta becomes unreadable, the leader recovers, and all writes can be restored.
func TestUnreadableObjects(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"backups", "data", "archive"} {
		synctest.Test(t, func(t *testing.T) {
			m, cold := startWithColdStore(t)
			files := m.repository.Files(dir)
			cold.Store(new(filepath.Base(files[len(files)-1])))
			m.writeSlowlyFor(2 * uploadInterval)
			advance(time.Minute + 2*uploadInterval)

			done, err := restore.Into(t.Context(), m.repository.Repository, nodetest.NewMemoryLoader(t),
				restore.Request{Scratch: t.TempDir()})
			status := m.archiver.Status()
			if err != nil || done.Revision != int64(m.store.Revision()) || status.Problem != "" {
				t.Errorf("with an unreadable object in %s: %+v, %v; the leader reports %+v", dir, done, err, status)
			}
		})
	}
}

// If the location accepts writes but denies reads, the leader reports the problem, does not accumulate backups, and
// recovers once reads work again.
func TestLocationReturnsNothing(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{clusterID, "/data/", "/archive/"} {
		synctest.Test(t, func(t *testing.T) {
			m, cold := startWithColdStore(t)
			cold.Store(&dir)
			advance(time.Minute)
			m.writeSlowlyFor(10 * uploadInterval)

			problem := m.archiver.Status().Problem
			if backups := m.repository.Files("data"); !strings.Contains(problem, "not accessible") || len(backups) > 2 {
				t.Errorf("without %s the problem is %q, and there are %d backups", dir, problem, len(backups))
			}

			cold.Store(nil)
			advance(time.Minute + 2*uploadInterval)
			if status := m.archiver.Status(); status.Problem != "" || status.NeedsBackup {
				t.Errorf("after %s has returned: %+v", dir, status)
			}
		})
	}
}
