package replica

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// These tests check how long the log keeps entries that other members still need. They run a simulated cluster
// (world_test.go), whose log segments have 16 KiB. A status's First is the first index that the log still has, so the
// entries after index i are retained as long as First <= i+1. The log's "room" is the number of segments that its disk
// has space for.

// While a snapshot is being sent to a peer, and for SnapshotTicks after the stream has ended, the log retains the
// entries after that snapshot, up to KeepSegments or the store size.
//
// No snapshot is really sent. trackSnapshot reports the start of a stream, and SnapshotSent reports its end and whether
// it succeeded. With KeepEntries at 10, any 50 writes compact the log unless something holds it back.
func TestLogIsKeptForASnapshot(t *testing.T) {
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10, KeepSegments: 1000, SnapshotTicks: 1 << 40})
	l := &snapshotSender{host: w.leader()}
	l.putMany(50)

	l.checkAckEndsRetention()
	l.checkSnapshotTicksEndRetention()
	l.checkLogSizeEndsRetention()
}

// snapshotSender is a leader that pretends to send snapshots.
type snapshotSender struct {
	*host
	puts          int
	snapshotIndex raft.Index // the index of the newest snapshot
}

// A follower receives a snapshot and acknowledges it.
func (l *snapshotSender) checkAckEndsRetention() {
	follower := l.replica.Status().Progress[0].ID
	l.beginSnapshot(follower)
	l.putMany(150)
	l.requireRetained("while sending to a follower")

	l.replica.SnapshotSent(follower, raft.Position{Index: l.snapshotIndex, Term: 1}, true)
	l.putMany(50)
	l.requireCompacted("after the follower's acknowledgement")
}

// The stream to a peer fails twice, and the peer never returns.
func (l *snapshotSender) checkSnapshotTicksEndRetention() {
	const gone = 7 // no such member exists
	l.beginSnapshot(gone)
	l.putMany(150)
	l.requireRetained("while sending to a peer that is gone")

	l.replica.SnapshotSent(gone, raft.Position{}, false)
	l.replica.trackSnapshot(gone) // the stream is resumed with the same state
	l.replica.SnapshotSent(gone, raft.Position{}, false)
	l.putMany(150)
	l.requireRetained("after the stream failed")

	// Let SnapshotTicks expire.
	l.replica.snapshotPeers[gone].untilTick = l.replica.Now()
	l.putMany(50)
	l.requireCompacted("after SnapshotTicks")
	if n := len(l.replica.snapshotPeers); n != 0 {
		l.w.t.Fatalf("%d snapshot peers are tracked after SnapshotTicks, want 0", n)
	}
}

// A peer receives a snapshot but never acknowledges it, so only the size limits end the retention.
func (l *snapshotSender) checkLogSizeEndsRetention() {
	const silent = 8 // no such member exists
	l.beginSnapshot(silent)
	l.replica.SnapshotSent(silent, raft.Position{Index: l.snapshotIndex, Term: 1}, true)
	l.putMany(100)
	l.requireRetained("before the acknowledgement")

	// Write enough to exceed KeepSegments. The limit is then the store size, which is first huge and then one segment.
	l.replica.tuning.KeepSegments = 1
	l.replica.ReportStoreSize(1000 * l.wal.SegmentBytes())
	l.putMany(600)
	l.requireRetained("while the log is smaller than the store")

	l.replica.ReportStoreSize(l.wal.SegmentBytes())
	l.putMany(50)
	l.requireCompacted("once the log is larger than the store")
}

func (l *snapshotSender) beginSnapshot(to raft.MemberID) {
	l.snapshotIndex = l.replica.Applied()
	l.replica.trackSnapshot(to)
}

func (l *snapshotSender) putMany(n int) {
	for range n {
		l.puts++
		p, err := l.put(fmt.Sprint("k", l.puts%20), fmt.Sprint(l.puts))
		l.must(err)
		l.w.outcome(p)
	}
}

// requireRetained fails the test unless the log has all entries after the newest snapshot.
func (l *snapshotSender) requireRetained(when string) {
	l.w.t.Helper()
	if first := l.replica.BasicStatus().First; first > l.snapshotIndex+1 {
		l.w.t.Fatalf("%s: first log index = %d, want at most %d", when, first, l.snapshotIndex+1)
	}
}

// requireCompacted is the opposite of requireRetained.
func (l *snapshotSender) requireCompacted(when string) {
	l.w.t.Helper()
	if first := l.replica.BasicStatus().First; first <= l.snapshotIndex+1 {
		l.w.t.Fatalf("%s: first log index = %d, want more than %d", when, first, l.snapshotIndex+1)
	}
}

// The leader retains the entries that an unreachable follower lacks only while the log is smaller than the store and
// has room on disk.
func TestLogIsKeptForAFollowerThatIsDown(t *testing.T) {
	for name, endRetention := range map[string]func(*host){
		"the log outgrows the store": func(l *host) { l.replica.ReportStoreSize(l.wal.SegmentBytes()) },
		"the log has no room":        func(l *host) { l.replica.ReportLogRoom(1) },
	} {
		w := newCluster(t, 8, 3, Tuning{KeepEntries: 10})
		l := w.leader()
		l.replica.ReportStoreSize(1000 * l.wal.SegmentBytes())
		w.putWithoutTicks(l, "first")

		down := w.followers()[0].id
		w.partitioned[down] = true
		last := w.hosts[down].replica.BasicStatus().Last
		w.until("the leader considers the follower inactive", func() bool {
			return slices.ContainsFunc(l.replica.Status().Progress, func(p raft.Progress) bool { return !p.Active })
		})

		// Write far more than KeepEntries. The log is still smaller than the store.
		for l.wal.Stats().Segments < 4 {
			w.putWithoutTicks(l, "k")
		}
		if first := l.replica.BasicStatus().First; first > last+1 {
			t.Fatalf("before %s: first log index = %d, want at most %d", name, first, last+1)
		}

		endRetention(l)

		// Twice KeepEntries writes are enough for another compaction.
		for range 20 {
			w.putWithoutTicks(l, "k")
		}
		if first := l.replica.BasicStatus().First; first <= last+1 {
			t.Errorf("after %s: first log index = %d, want more than %d", name, first, last+1)
		}
	}
}

// The leader's log stays within its room, although one follower responds but accepts no entries, and another peer never
// completes its snapshot. The room exceeds reserveSegments, so that the follower is too far behind to be waited for by
// the time that the room is used up.
func TestOneFollowerDoesNotFillTheLeadersDisk(t *testing.T) {
	const room = reserveSegments + 2
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()
	l.replica.ReportLogRoom(room)
	l.replica.trackSnapshot(7)

	full := w.followers()[0]
	full.replica.ReportSpace(raft.Space{Out: true})
	full.replica.Pump()

	// Write until the first compaction, which starts once the log has one segment too many.
	for l.replica.BasicStatus().First == 1 {
		w.putWithoutTicks(l, "k")
		if got := l.wal.Stats().Segments; got > room+1 {
			t.Fatalf("the log has %d segments, want at most %d", got, room+1)
		}
	}
}

// The leader and the other follower both retain the entries that an absent member lacks, even though their logs exceed
// ordinarySegments and the store size. Once the member has caught up, the logs shrink without any further write.
func TestLargeEntriesAreKeptForAMemberThatIsDown(t *testing.T) {
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()
	w.putWithHeartbeat(l, "first")

	down := w.followers()[0]
	w.partitioned[down.id] = true
	last := down.replica.BasicStatus().Last
	w.until("the leader considers the follower inactive", func() bool {
		return slices.ContainsFunc(l.replica.Status().Progress, func(p raft.Progress) bool { return !p.Active })
	})

	// Fill many segments with far fewer than KeepEntries entries, as large entries would with real segments.
	for range 1500 {
		w.putWithHeartbeat(l, "k")
	}
	if got := l.wal.Stats().Segments; got < 2*ordinarySegments {
		t.Fatalf("the leader has %d segments, want at least %d", got, 2*ordinarySegments)
	}
	for id, h := range w.hosts {
		if first := h.replica.BasicStatus().First; first > last+1 {
			t.Errorf("the log of member %v begins at %d, want at most %d", id, first, last+1)
		}
	}

	// The member returns. ReportLogRoom, which a real member calls periodically, starts the compactions.
	w.partitioned[down.id] = false
	w.until("logs of the ordinary size on all members", func() bool {
		shrunk := down.replica.Applied() == l.replica.Applied()
		for _, h := range w.hosts {
			h.replica.ReportLogRoom(1000)
			shrunk = shrunk && h.wal.Stats().Segments <= ordinarySegments+1
		}
		return shrunk
	})
}
