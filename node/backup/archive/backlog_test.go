package archive_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/nodetest"
)

// These tests use soloMember from archive_test.go, which runs an Archiver without Raft on a simulated clock. A nonzero
// term makes the member the leader, and advance moves the clock forward.

// The load in these tests writes 1 MiB per second, and compacts after every write. The member retains up to 24 MiB of
// compacted history that has not been archived.
const (
	loadValueBytes  = 1 << 20
	loadRetainBytes = 24 << 20
)

// startLoaded starts a leader, waits for its first backup, and then makes each upload take uploadTime.
func startLoaded(t *testing.T, interval, uploadTime time.Duration) *soloMember {
	m := startSoloWithInterval(t, nodetest.NewRepository(t), interval)
	m.retainBytes.Store(loadRetainBytes)
	m.term.Store(1)
	advance(3 * uploadInterval)
	m.uploadTime.Store(int64(uploadTime))
	return m
}

// writeFor runs the load for the duration d. It checks that the retained history exceeds its limit by no more than the
// writes that arrive before the archiver measures it.
func (m *soloMember) writeFor(d time.Duration) {
	const uncheckedWrites = 11

	value := strings.Repeat("v", loadValueBytes)
	for range d / time.Second {
		m.put(value, "k")
		m.compact()
		advance(time.Second)

		if held := m.store.Revision() - m.retainedAfter(); held > loadRetainBytes/loadValueBytes+uncheckedWrites {
			m.t.Fatalf("the store holds the history of %d writes", held)
		}
	}
}

// The location can only absorb half of the write rate. The archive reports that before it gets a gap, and then restarts
// from a new backup while the writes continue.
func TestArchiveFallsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, uploadInterval, 8*time.Second)
		m.writeFor(45 * time.Second)
		status := m.archiver.Status()
		if !strings.Contains(status.Problem, "fallen behind") || !m.hasLogged("fallen behind") || status.Notice != "" {
			t.Errorf("with a backlog the status is %+v", status)
		}

		// The backlog exceeds the retention limit.
		m.writeFor(45 * time.Second)
		status = m.archiver.Status()
		if !strings.Contains(status.Notice, "gap") || !m.hasLogged("has a gap") {
			t.Errorf("beyond the bound the status is %+v", status)
		}
		if backups := m.repository.Files("backups"); len(backups) != 2 {
			t.Errorf("the backups are %v", backups)
		}

		// After the writes stop, the archive catches up.
		advance(3 * time.Minute)
		status = m.archiver.Status()
		restored, err := m.restoredRevision(time.Now().Add(-90 * time.Second))
		if err != nil || restored != int64(m.store.Revision()) || status.Problem != "" || status.NeedsBackup {
			t.Errorf("restored revision %d of %d: %v, with the status %+v", restored, m.store.Revision(), err, status)
		}
	})
}

// A temporary backlog causes neither a reported problem nor a gap.
func TestHarmlessBacklog(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		interval, uploadTime time.Duration
		retainBytes          int64
	}{
		"a burst that is faster than the location": {uploadInterval, 6 * time.Second, loadRetainBytes},
		"an interval with more than the bound":     {time.Hour, time.Second, loadRetainBytes / 8},
		"a volume without room for history":        {uploadInterval, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startLoaded(t, test.interval, test.uploadTime)
			m.retainBytes.Store(test.retainBytes)
			m.writeFor(12 * time.Second)
			advance(time.Minute)

			status := m.archiver.Status()
			if status.Notice != "" || status.Revision != int64(m.store.Revision()) || m.hasLogged("fallen behind") {
				t.Errorf("%s: at revision %d the status is %+v", name, m.store.Revision(), status)
			}
		})
	}
}
