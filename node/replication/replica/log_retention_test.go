package replica

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// While a snapshot is being sent to a peer, and for SnapshotTicks after the stream has ended, the log retains the
// entries after that snapshot, up to KeepSegments or the store size.
func TestLogIsKeptForASnapshot(t *testing.T) {
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10, KeepSegments: 1000, SnapshotTicks: 1 << 40})
	l := w.leader()
	writes := 0

	write := func(n int) {
		for range n {
			writes++
			p, err := l.put(fmt.Sprint("k", writes%20), fmt.Sprint(writes))
			l.must(err)
			w.outcome(p)
		}
	}

	first := func() raft.Index { return l.replica.BasicStatus().First }
	write(50)
	from := l.replica.Applied()
	follower := l.replica.Status().Progress[0].ID
	l.replica.trackSnapshot(follower)
	write(150)
	if first() > from+1 {
		t.Fatalf("on its way to a follower: the log begins at %d, the snapshot goes to %d", first(), from)
	}

	l.replica.SnapshotSent(follower, raft.Position{Index: from, Term: 1}, true)
	write(50)
	if first() <= from+1 {
		t.Fatalf("acknowledged: the log still begins at %d", first())
	}

	from = l.replica.Applied()
	l.replica.trackSnapshot(7)
	write(150)
	if first() > from+1 {
		t.Fatalf("on its way: the log begins at %d, the snapshot goes to %d", first(), from)
	}

	l.replica.SnapshotSent(7, raft.Position{}, false)
	l.replica.trackSnapshot(7) // the stream is resumed with the same state
	l.replica.SnapshotSent(7, raft.Position{}, false)
	write(150)
	if first() > from+1 {
		t.Fatalf("cut: the log begins at %d, the snapshot goes to %d", first(), from)
	}

	l.replica.snapshotPeers[7].untilTick = l.replica.Now()
	write(50)
	if first() <= from+1 || len(l.replica.snapshotPeers) != 0 {
		t.Fatalf("given up: the log still begins at %d, %d peers are awaited", first(), len(l.replica.snapshotPeers))
	}

	from = l.replica.Applied()
	l.replica.trackSnapshot(8)
	l.replica.SnapshotSent(8, raft.Position{Index: from, Term: 1}, true)
	write(100)
	if first() > from+1 {
		t.Fatalf("arrived: the log begins at %d, the snapshot goes to %d", first(), from)
	}

	l.replica.tuning.KeepSegments = 1
	l.replica.ReportStoreSize(1000 * l.wal.SegmentBytes())
	write(600)
	if first() > from+1 {
		t.Fatalf("less log than store: the log begins at %d, the snapshot goes to %d", first(), from)
	}

	l.replica.ReportStoreSize(l.wal.SegmentBytes())
	write(50)
	if first() <= from+1 {
		t.Fatalf("too much log: it still begins at %d, in %d segments", first(), l.wal.Stats().Segments)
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

		down := w.ids[slices.IndexFunc(w.ids, func(id raft.MemberID) bool { return id != l.id })]
		w.partitioned[down] = true
		last := w.hosts[down].replica.BasicStatus().Last
		w.until("a leader that misses the follower", func() bool {
			return slices.ContainsFunc(l.replica.Status().Progress, func(p raft.Progress) bool { return !p.Active })
		})

		for l.wal.Stats().Segments < 4 {
			w.putWithoutTicks(l, "k")
		}
		if first := l.replica.BasicStatus().First; first > last+1 {
			t.Fatalf("%s: the log begins at %d, and the follower's log ends at %d", name, first, last)
		}

		endRetention(l)
		for range 20 {
			w.putWithoutTicks(l, "k")
		}
		if first := l.replica.BasicStatus().First; first <= last+1 {
			t.Errorf("%s, but it still begins at %d", name, first)
		}
	}
}

// The leader's log stays within its room, although one follower responds but accepts no entries, and another peer never
// completes its snapshot.
func TestOneFollowerDoesNotFillTheLeadersDisk(t *testing.T) {
	const room = reserveSegments + 2
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()
	l.replica.ReportLogRoom(room)
	l.replica.trackSnapshot(7)

	full := w.hosts[w.ids[slices.IndexFunc(w.ids, func(id raft.MemberID) bool { return id != l.id })]]
	full.replica.ReportSpace(raft.Space{Out: true})
	full.replica.Pump()

	for l.replica.BasicStatus().First == 1 {
		w.putWithoutTicks(l, "k")
		if got := l.wal.Stats().Segments; got > room+1 {
			t.Fatalf("the log has %d segments, and room for %d", got, room)
		}
	}
}

// The leader and the other follower both retain the entries that an absent member lacks, even though their logs exceed
// ordinarySegments and the store size. Once the member has caught up, the logs shrink without any further write.
func TestLargeEntriesAreKeptForAMemberThatIsDown(t *testing.T) {
	w := newCluster(t, 8, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()
	w.putWithHeartbeat(l, "first")

	down := w.hosts[w.ids[slices.IndexFunc(w.ids, func(id raft.MemberID) bool { return id != l.id })]]
	w.partitioned[down.id] = true
	last := down.replica.BasicStatus().Last
	w.until("a leader that misses the follower", func() bool {
		return slices.ContainsFunc(l.replica.Status().Progress, func(p raft.Progress) bool { return !p.Active })
	})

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
