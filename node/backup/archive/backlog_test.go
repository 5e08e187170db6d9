package archive_test

import (
	"fmt"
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

// writeAndCheckRetention runs the load for the duration d. After each write, it checks that the retained history has
// not outgrown its limit.
func (m *soloMember) writeAndCheckRetention(d time.Duration) {
	// The archiver measures compacted history only at its second check, and checks every 5 seconds. The history can
	// therefore exceed the limit by 10 writes, plus the current revision.
	const uncheckedWrites = 11

	value := string(nodetest.Incompressible(loadValueBytes))
	for range d / time.Second {
		m.put(value, "k")
		m.compact()
		advance(time.Second)

		const limit = loadRetainBytes/loadValueBytes + uncheckedWrites
		if held := m.store.Revision() - m.retainedAfter(); held > limit {
			m.t.Fatalf("the store retains the history of %d writes, want at most %d", held, limit)
		}
	}
}

// The location can only absorb half of the write rate. The archive reports that before it gets a gap, and then restarts
// from a new backup while the writes continue.
func TestArchiveReportsFallingBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// A delta holds 4 MiB, so 8 s per upload is half of the write rate. After 45 s, the archive has been behind for
		// more than the 30 s after which it reports that, but it has no gap yet.
		m := startLoaded(t, uploadInterval, 8*time.Second)
		m.writeAndCheckRetention(45 * time.Second)
		status := m.archiver.Status()
		wantContains(t, "Problem", status.Problem, "fallen behind")
		m.wantLogged("fallen behind")
		if status.Notice != "" {
			t.Errorf("before the gap: Notice = %q, want none", status.Notice)
		}

		// After another 45 s, the backlog of about 45 MiB would exceed the retention limit.
		m.writeAndCheckRetention(45 * time.Second)
		wantContains(t, "Notice", m.archiver.Status().Notice, "gap")
		m.wantLogged("has a gap")
		if backups := m.repository.Files("backups"); len(backups) != 2 {
			t.Errorf("backups = %v, want the initial backup and one after the gap", backups)
		}

		// After the writes stop, the archive catches up. An idle leader uploads its timestamps once a minute, so a time
		// 90 s ago must be restorable.
		advance(3 * time.Minute)
		m.wantHealthy("after the writes stopped")
		restored, err := m.restoredRevision(time.Now().Add(-90 * time.Second))
		if want := int64(m.store.Revision()); err != nil || restored != want {
			t.Errorf("restore = revision %d, %v, want revision %d", restored, err, want)
		}
	})
}

// A temporary backlog causes neither a reported problem nor a gap. Each case writes 12 MiB in 12 seconds.
func TestTemporaryBacklogCausesNoProblem(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		interval, uploadTime time.Duration
		retainBytes          int64
	}{
		// The uploads are slower than the writes, but the whole burst fits within the retention limit.
		"a burst that is faster than the location": {uploadInterval, 6 * time.Second, loadRetainBytes},
		// The burst exceeds the limit long before the interval ends, so the compactions must trigger early uploads.
		"an interval with more than the bound": {time.Hour, time.Second, loadRetainBytes / 8},
		// The history must be archived before the archiver measures it, because any amount exceeds the limit.
		"a volume without room for history": {uploadInterval, time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startLoaded(t, test.interval, test.uploadTime)
			m.retainBytes.Store(test.retainBytes)
			m.writeAndCheckRetention(12 * time.Second)
			advance(time.Minute)

			status := m.archiver.Status()
			if status.Notice != "" {
				t.Errorf("%s: Notice = %q, want none", name, status.Notice)
			}
			if want := int64(m.store.Revision()); status.Revision != want {
				t.Errorf("%s: archived revision = %d, want %d", name, status.Revision, want)
			}
			if m.hasLogged("fallen behind") {
				t.Errorf("%s: the log reports that the archive has fallen behind, want no such line", name)
			}
		})
	}
}

// The limit applies to the space that the history takes in the store. In each case, the client writes 12 MiB
// during an outage, and the limit is 4 MiB.
func TestRetentionLimitCountsStoredBytes(t *testing.T) {
	t.Parallel()
	random := string(nodetest.Incompressible(loadValueBytes))
	sameKey := func(int) string { return "k" }
	newKey := func(i int) string { return fmt.Sprint("k", i) }

	for name, test := range map[string]struct {
		value   string
		key     func(int) string
		wantGap bool
	}{
		"replaced values":               {random, sameKey, true},
		"replaced values that compress": {strings.Repeat("v", loadValueBytes), sameKey, false},
		"values that are still current": {random, newKey, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startLoaded(t, uploadInterval, 0)
			m.retainBytes.Store(4 << 20)
			m.unreachable.Store(true)
			for i := range 12 {
				m.put(test.value, test.key(i))
				m.compact()
				advance(time.Second)
			}

			advance(time.Minute)
			if gap := m.hasLogged("purging compacted history"); gap != test.wantGap {
				t.Errorf("%s: the history was abandoned: %t, want %t", name, gap, test.wantGap)
			}
		})
	}
}

// A slow location has uploaded most of one compaction's history when the next compaction comes. Both together exceed
// the limit, but the part that is still retained does not.
func TestArchivedHistoryDoesNotCountTowardsTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, uploadInterval, 20*time.Second)
		writeAndCompact := func(writes int) {
			for range writes {
				m.put(string(nodetest.Incompressible(loadValueBytes)), "k")
			}
			m.compact()
		}

		writeAndCompact(22)
		advance(70 * time.Second) // three deltas of 4 MiB are uploaded
		writeAndCompact(8)
		advance(5 * time.Minute)

		if m.hasLogged("purging compacted history") {
			t.Error("the history was abandoned, want it to be retained")
		}
	})
}
