package replica

import (
	"errors"
	"fmt"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

// These tests check when a replica compacts its log. They run a simulated cluster (world_test.go), whose log segments
// have 16 KiB. In a status, First is the first index that the log still has. log_retention_test.go covers the entries
// that are kept for snapshots and for members that are down.

// singleMember returns a single-member cluster.
func singleMember(t *testing.T, seed uint64, tuning Tuning) (*world, *host) {
	t.Helper()
	w := newWorld(t, seed, tuning)
	h := w.add(1)
	h.must(h.replica.Bootstrap(raft.Member{ID: 1, Name: "m1"}))
	h.replica.Pump()
	w.until("a first member that leads and has applied its first entry", func() bool {
		return w.leader() != nil && h.replica.applier.backlog() == 0
	})
	return w, h
}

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

// TestTuningDefaults pins the default values, and checks that Default keeps explicit values.
func TestTuningDefaults(t *testing.T) {
	var got Tuning
	got.Default()

	want := Tuning{
		RequestTicks:         70,
		RetryTicks:           20,
		MaxProposals:         8192,
		MaxProposalBytes:     64 << 20,
		MaxApplyBacklogBytes: 64 << 20,
		KeepEntries:          10_000,
		KeepSegments:         32,
		SnapshotTicks:        3000,
	}
	if got != want {
		t.Errorf("defaults = %+v, want %+v", got, want)
	}

	given := Tuning{
		RequestTicks:         1,
		RetryTicks:           2,
		MaxProposals:         3,
		MaxProposalBytes:     4,
		MaxApplyBacklogBytes: 5,
		KeepEntries:          6,
		KeepSegments:         7,
		SnapshotTicks:        8,
	}

	kept := given
	kept.Default()
	if kept != given {
		t.Errorf("explicit values after Default = %+v, want %+v", kept, given)
	}
}

// A leader holds back proposals while its Writer has an unfinished batch, and while there are more uncommitted entries
// than waiting proposals. A follower never does.
func TestLeaderDelaysProposalsWhileBusy(t *testing.T) {
	w := newCluster(t, 24, 3, Tuning{})
	l := w.leader()
	// Start with an idle Writer.
	w.putWithoutTicks(l, "a")
	for l.writing {
		l.write()
	}

	l.checkDelays(1, false, "with nothing in flight")
	// Two proposals enter the log, and their batches wait in the Writer.
	for _, key := range []string{"b", "c"} {
		l.replica.batcher.ticked = true // so that the batcher releases the proposal
		if _, err := l.put(key, "v"); err != nil {
			t.Fatal(err)
		}
	}

	l.checkDelays(9, true, "with a batch in the Writer")
	// Pretend that the followers have unfinished batches too.
	for _, id := range w.ids {
		if h := w.hosts[id]; h != l {
			h.replica.queued, h.replica.written = 9, 1
			h.checkDelays(1, false, "on a follower")
		}
	}

	// The Writer finishes, but no follower has acknowledged the two entries yet.
	l.write()
	l.checkDelays(1, true, "with two uncommitted entries")
	l.checkDelays(2, false, "with two uncommitted entries")
}

// checkDelays checks whether h would hold back the given number of waiting proposals.
func (h *host) checkDelays(waiting int, want bool, when string) {
	h.w.t.Helper()
	if got := h.replica.delaysProposals(waiting); got != want {
		h.w.t.Errorf("delaysProposals(%d) %s = %t, want %t", waiting, when, got, want)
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

// The Raft core identifies a request by a number, its ref. Proposals, reads and membership changes use separate ranges
// of refs. The core's answers must reach the right request, even for the first ref in each range.
func TestAnswersMatchRequests(t *testing.T) {
	_, l := singleMember(t, 27, Tuning{})
	r := l.replica
	// Start one request of each kind.
	p, err := r.Register(put(), r.Now())
	l.must(err)
	r.proposals.recordAttempt([]*Proposal{p})
	b := addBarrier(&r.reads, 1000)
	r.reads.next = firstReadRef
	ref, _ := r.reads.begin(r.now)
	done := make(chan ChangeOutcome, 1)
	change := r.registerChange(done)
	if ref != firstReadRef || change != firstChangeRef {
		t.Fatalf("read ref = %d and change ref = %d, want firstReadRef and firstChangeRef", ref, change)
	}

	// Refuse the read, and then the change.
	r.answer(nil, []raft.Refused{{Ref: ref, Reason: raft.RefusedBusy}})
	if len(r.reads.refused) != 1 || r.reads.refused[0] != b {
		t.Fatalf("refused barriers = %v, want only the test's barrier", r.reads.refused)
	}

	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})
	var refused *RefusedError
	if o := <-done; !errors.As(o.Err, &refused) || refused.Reason != raft.RefusedExists {
		t.Fatalf("outcome of the first change = %+v, want RefusedExists", o)
	}

	// A repeated answer is ignored, because the request no longer exists.
	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})
	// Refuse the proposal.
	r.answer(nil, []raft.Refused{{Ref: p.seq, Reason: raft.RefusedNoSpace}})
	if o := outcomeOf(p); o == nil || !errors.Is(o.Err, outcome.ErrNoSpace) {
		t.Fatalf("outcome of the proposal = %+v, want ErrNoSpace", o)
	}

	// Accept a second change.
	again := r.registerChange(done)
	r.answer([]raft.Accepted{{Ref: again, At: raft.Position{Index: 9, Term: 2}}}, nil)
	if o := <-done; o.Err != nil || o.At.Index != 9 {
		t.Fatalf("outcome of the second change = %+v, want success at index 9", o)
	}
}

// A follower resends its waiting requests when the leader changes, and when the same leader starts a new term. The test
// fakes these changes by altering lastStatus, with which the replica compares its current status. No message is
// delivered, so the put stays unanswered.
func TestNewTermRepeatsRequests(t *testing.T) {
	w := newCluster(t, 28, 3, Tuning{})
	for _, id := range w.ids {
		h := w.hosts[id]
		if h == w.leader() {
			continue
		}

		_, err := h.put("k", "v")
		h.must(err)

		forwards := func() int {
			n := 0
			for _, m := range w.inflight {
				if _, ok := m.Body.(raft.Forward); ok && m.From == id {
					n++
				}
			}
			return n
		}

		pumpTwice := func() int {
			h.replica.Pump() // detects the change
			h.replica.Pump() // sends the request
			return forwards()
		}

		before := forwards()
		if got := pumpTwice(); got != before {
			t.Fatalf("Forward messages without any change = %d, want %d", got, before)
		}

		h.replica.lastStatus.Term--
		if got := pumpTwice(); got != before+1 {
			t.Fatalf("Forward messages after a term change = %d, want %d", got, before+1)
		}

		// A new leader also makes the follower retry a read that the old leader has refused.
		h.replica.reads.refused = []*Barrier{NewBarrier()}
		h.replica.lastStatus.Leader++
		if got := pumpTwice(); got != before+2 {
			t.Fatalf("Forward messages after a leader change = %d, want %d", got, before+2)
		}
		if got := len(h.replica.reads.rounds); got != 1 {
			t.Fatalf("read rounds after a leader change = %d, want 1 for the refused read", got)
		}
	}
}

// Each member's last RoleChanged event matches its current role and term.
func TestEventsMatchStatus(t *testing.T) {
	w := newCluster(t, 29, 3, Tuning{})
	w.hosts[w.leader().id].crash()
	w.until("another leader", func() bool { return w.leader() != nil })
	for _, id := range w.ids {
		h := w.hosts[id]
		if !h.up() {
			continue
		}

		var last raft.RoleChanged
		for _, e := range h.events {
			if x, ok := e.(raft.RoleChanged); ok {
				last = x
			}
		}

		if b := h.replica.BasicStatus(); last.Role != b.Role || last.Term != b.Term {
			t.Errorf("member %d: last event = %v, want role %v in term %d", id, last, b.Role, b.Term)
		}
	}
}
