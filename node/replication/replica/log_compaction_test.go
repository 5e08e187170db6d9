package replica

import (
	"errors"
	"fmt"
	"testing"

	"raftsman.dev/node/raft"
)

// These tests check when a replica compacts its log. They run a simulated cluster (world_test.go), whose log segments
// have 16 KiB. In a status, First is the first index that the log still has. log_retention_test.go covers the entries
// that are kept for snapshots and for members that are down.

// putWithoutTicks writes one value on h and waits for the outcome. Messages are delivered and disk work is done, but no
// tick passes.
func (w *world) putWithoutTicks(h *host, key string) {
	w.t.Helper()
	p, err := h.put(key, "v")
	h.must(err)
	for range 10_000 {
		select {
		case o := <-p.Done():
			if o.Err != nil {
				w.t.Fatalf("put %s: %v", key, o.Err)
			}
			return
		default:
		}
		for len(w.inflight) > 0 {
			w.deliver()
		}
		for _, id := range w.ids {
			w.hosts[id].step()
		}
	}

	w.t.Fatalf("put %s got no outcome", key)
}

// putWithHeartbeat ticks the leader, so that it can send a heartbeat, and then calls putWithoutTicks.
func (w *world) putWithHeartbeat(leader *host, key string) {
	w.t.Helper()
	leader.replica.Tick()
	leader.replica.Pump()
	w.putWithoutTicks(leader, key)
}

// The log is compacted once it has twice KeepEntries applied entries, and then retains KeepEntries.
func TestLogIsCompacted(t *testing.T) {
	const keep = 8
	w, l := singleMember(t, 21, Tuning{KeepEntries: keep})
	compactions, first := 0, l.replica.BasicStatus().First
	for i := range 100 {
		w.putWithoutTicks(l, fmt.Sprint("k", i))
		b := l.replica.BasicStatus()
		if b.First != first {
			compactions, first = compactions+1, b.First
		}

		// A compaction runs in the background, so a few more entries may be applied before it takes effect.
		kept := int(l.replica.Applied()) - int(b.First) + 1
		if most := 2*keep + keep/2; kept > most {
			t.Fatalf("%d applied entries are kept after write %d, want at most %d", kept, i, most)
		}
		if compactions > 0 && kept < keep {
			t.Fatalf("%d applied entries are kept after write %d, want at least %d", kept, i, keep)
		}
	}

	// After the first 2*keep writes, a compaction is due every keep writes, plus the same delay.
	if least := 100/(keep+keep/2) - 2; compactions < least {
		t.Errorf("%d compactions in 100 writes, want at least %d", compactions, least)
	}
}

// While all members are up to date, their logs stay near ordinarySegments, no matter how few entries the segments hold
// or how large the store is.
func TestLogOfLargeEntriesIsCompacted(t *testing.T) {
	w := newCluster(t, 21, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()

	// The store is reported as huge, and 2000 writes are far fewer than KeepEntries. Only the number of segments can
	// therefore trigger a compaction.
	for _, h := range w.hosts {
		h.replica.ReportStoreSize(1000 * h.wal.SegmentBytes())
	}

	for i := range 2000 {
		w.putWithHeartbeat(l, fmt.Sprint("k", i%50))

		// A follower's segments end at different entries than the leader's, so it may need one more.
		for id, h := range w.hosts {
			if got, most := h.wal.Stats().Segments, ordinarySegments+2; got > most {
				t.Fatalf("member %v has %d segments after write %d, want at most %d", id, got, i, most)
			}
		}
	}

	if got := l.wal.Stats().Segments; got < ordinarySegments {
		t.Errorf("the leader keeps %d segments, want %d", got, ordinarySegments)
	}
}

// The log retains the entries that an active follower lacks, up to KeepSegments.
func TestLogIsKeptForLaggingFollower(t *testing.T) {
	const keep = 8
	w := newCluster(t, 22, 3, Tuning{KeepEntries: keep})
	l := w.leader()
	lagging := w.followers()[1]

	// No tick passes in this test, so the leader considers the partitioned follower active. Up to three segments, the
	// log keeps everything after the follower's last entry.
	w.partitioned[lagging.id] = true
	last := lagging.replica.BasicStatus().Last
	l.replica.tuning.KeepSegments = 3
	for i := 0; l.wal.Stats().Segments <= 3; i++ {
		if first := l.replica.BasicStatus().First; first > last+1 {
			t.Fatalf("first log index after write %d = %d, want at most %d for the follower", i, first, last+1)
		}
		w.putWithoutTicks(l, fmt.Sprint("k", i%50))
	}

	// The log now exceeds KeepSegments. Write enough for another compaction, which no longer waits for the follower.
	for i := range 3 * keep {
		w.putWithoutTicks(l, fmt.Sprint("more", i))
	}

	if first := l.replica.BasicStatus().First; first <= last+1 {
		t.Fatalf("first log index beyond KeepSegments = %d, want more than %d", first, last+1)
	}
}

// ErrNotDurable only postpones a compaction. Any other error is returned.
func TestFailedCompaction(t *testing.T) {
	_, l := singleMember(t, 23, Tuning{KeepEntries: 8})
	start := raft.LogStart{Position: raft.Position{Index: 1, Term: 1}}
	l.replica.compacting = true
	err := l.replica.LogCompacted(start, fmt.Errorf("later: %w", ErrNotDurable))
	if err != nil {
		t.Fatalf("LogCompacted with ErrNotDurable = %v, want nil", err)
	}
	if l.replica.compacting {
		t.Fatal("compacting = true after LogCompacted, want false")
	}
	if first := l.replica.BasicStatus().First; first != 1 {
		t.Fatalf("first log index after a postponed compaction = %d, want 1", first)
	}

	broken := errors.New("broken")
	if err := l.replica.LogCompacted(start, broken); !errors.Is(err, broken) {
		t.Fatalf("LogCompacted = %v, want %v", err, broken)
	}
}

// A compaction does not start during another compaction or during a switch to a snapshot, and is not attempted after
// every applied entry.
func TestWhenCompactionStarts(t *testing.T) {
	const keep = 8
	for name, c := range map[string]struct {
		prepare func(r *Replica)
		want    int // compactions
	}{
		// A compaction is due at 2*keep applied entries, and is attempted at most once every keep/4 entries.
		"no obstacle":         {func(*Replica) {}, 1},
		"already compacting":  {func(r *Replica) { r.compacting = true }, 0},
		"switching the store": {func(r *Replica) { r.received = &receivedSnapshot{switching: true} }, 0},
		"attempted recently":  {func(r *Replica) { r.lastCompactionAttempt = r.applied - keep/4 + 1 }, 0},
		"attempted long ago":  {func(r *Replica) { r.lastCompactionAttempt = r.applied - keep/4 }, 1},
		"one entry too few":   {func(r *Replica) { r.applied = r.core.BasicStatus().First + 2*keep - 1 }, 0},
		"just enough entries": {func(r *Replica) { r.applied = r.core.BasicStatus().First + 2*keep }, 1},
		"sending a snapshot":  {func(r *Replica) { r.snapshotPeers[7] = &snapshotPeer{streams: 1} }, 0},
	} {
		// Build a log of 3*keep entries while compaction is effectively off, and then lower KeepEntries to make one
		// due.
		w, l := singleMember(t, 26, Tuning{KeepEntries: 1000})
		for i := range 3 * keep {
			w.putWithoutTicks(l, fmt.Sprint("k", i))
		}

		r := l.replica
		r.tuning.KeepEntries = keep
		c.prepare(r)
		r.maybeCompactLog()
		if len(l.compactions) != c.want {
			t.Errorf("%s: %d compactions, want %d", name, len(l.compactions), c.want)
			continue
		}
		if c.want == 0 {
			continue
		}

		if got := l.compactions[0].Position.Index; got != r.applied-keep {
			t.Errorf("%s: compaction up to %d, want %d", name, got, r.applied-keep)
		}
		if !r.compacting {
			t.Errorf("%s: compacting = false, want true", name)
		}
		if r.lastCompactionAttempt != r.applied {
			t.Errorf("%s: lastCompactionAttempt = %d, want %d", name, r.lastCompactionAttempt, r.applied)
		}
	}
}
