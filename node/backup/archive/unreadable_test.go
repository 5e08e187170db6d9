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

// coldStore refuses to return the existing objects whose names contain a text.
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

// startWithColdStore starts a leader that has archived some writes.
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

// TestUnreadableObjects: the leader does without its only backup or its last delta, and all writes can be restored.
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

// TestLocationReturnsNothing: the leader reports that, piles up no backups, and recovers by itself.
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
