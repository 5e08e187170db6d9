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

// writeSlowlyFor writes once per upload interval, for the duration d.
func (m *soloMember) writeSlowlyFor(d time.Duration) {
	for range d / uploadInterval {
		m.put("v", "k")
		advance(uploadInterval)
	}
}

// If the only backup or the last delta becomes unreadable, the leader recovers, and all writes can be restored.
func TestLeaderRecoversFromUnreadableObjects(t *testing.T) {
	t.Parallel()
	// Make the last manifest, snapshot or delta unreadable. The leader notices at its next upload or at its next
	// listing, which is at most a minute later.
	for _, dir := range []string{"backups", "data", "archive"} {
		synctest.Test(t, func(t *testing.T) {
			m, cold := startWithColdStore(t)
			files := m.repository.Files(dir)
			cold.Store(new(filepath.Base(files[len(files)-1])))
			m.writeSlowlyFor(2 * uploadInterval)
			advance(time.Minute + 2*uploadInterval)

			m.wantNewestRestorable("with an unreadable object in " + dir)
			if problem := m.archiver.Status().Problem; problem != "" {
				t.Errorf("with an unreadable object in %s: Problem = %q, want none", dir, problem)
			}
		})
	}
}

// If the location accepts writes but denies reads, the leader reports the problem, does not accumulate backups, and
// recovers once reads work again.
func TestLeaderReportsALocationThatDeniesReads(t *testing.T) {
	t.Parallel()
	// Deny reads of all objects, of the snapshots, or of the deltas.
	for _, dir := range []string{clusterID, "/data/", "/archive/"} {
		synctest.Test(t, func(t *testing.T) {
			m, cold := startWithColdStore(t)
			cold.Store(&dir)
			advance(time.Minute)
			m.writeSlowlyFor(10 * uploadInterval)

			wantContains(t, "Problem without "+dir, m.archiver.Status().Problem, "not accessible")
			// A backup that cannot be read back must be deleted again. Only the initial backup and a running attempt
			// may exist.
			if snapshots := m.repository.Files("data"); len(snapshots) > 2 {
				t.Errorf("without %s: got %d snapshots, want at most 2", dir, len(snapshots))
			}

			cold.Store(nil)
			advance(time.Minute + 2*uploadInterval)
			m.wantHealthy("after " + dir + " became readable")
		})
	}
}
