package replica

import (
	"errors"
	"fmt"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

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

	w.t.Fatalf("%s is not answered", key)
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
	cuts, first := 0, l.replica.BasicStatus().First
	for i := range 100 {
		w.putWithoutTicks(l, fmt.Sprint("k", i))
		b := l.replica.BasicStatus()
		if b.First != first {
			cuts, first = cuts+1, b.First
		}
		if kept := int(l.replica.Applied()) - int(b.First) + 1; kept > 2*keep+keep/2 || (cuts > 0 && kept < keep) {
			t.Fatalf("%d applied entries are kept after write %d, want %d to %d and a little", kept, i, keep, 2*keep)
		}
	}

	if cuts < 100/(keep+keep/2)-2 {
		t.Errorf("%d cuts in 100 writes", cuts)
	}
}

// While all members are up to date, their logs stay near ordinarySegments, no matter how few entries the segments hold
// or how large the store is.
func TestLogOfLargeEntriesIsCompacted(t *testing.T) {
	w := newCluster(t, 21, 3, Tuning{KeepEntries: 10_000})
	l := w.leader()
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
	var lagging *host

	for _, id := range w.ids {
		if id != l.id {
			lagging = w.hosts[id]
		}
	}

	w.partitioned[lagging.id] = true
	last := lagging.replica.BasicStatus().Last
	l.replica.tuning.KeepSegments = 3
	for i := 0; l.wal.Stats().Segments <= 3; i++ {
		if first := l.replica.BasicStatus().First; first > last+1 {
			t.Fatalf("the log begins at %d after write %d, and the log of a reachable follower ends at %d",
				first, i, last)
		}
		w.putWithoutTicks(l, fmt.Sprint("k", i%50))
	}

	for i := range 3 * keep {
		w.putWithoutTicks(l, fmt.Sprint("more", i))
	}

	if first := l.replica.BasicStatus().First; first <= last+1 {
		t.Fatalf("the log still begins at %d, for a follower %d entries behind", first, l.replica.Applied()-last)
	}
}

// ErrNotDurable only postpones a compaction. Any other error is returned.
func TestFailedCompaction(t *testing.T) {
	_, l := singleMember(t, 23, Tuning{KeepEntries: 8})
	start := raft.LogStart{Position: raft.Position{Index: 1, Term: 1}}
	l.replica.compacting = true
	err := l.replica.LogCompacted(start, fmt.Errorf("later: %w", ErrNotDurable))
	if err != nil || l.replica.compacting {
		t.Fatalf("%v, cutting %v; want to go on", err, l.replica.compacting)
	}
	if first := l.replica.BasicStatus().First; first != 1 {
		t.Fatalf("the core takes the log to begin at %d, and nothing was cut", first)
	}

	broken := errors.New("broken")
	if err := l.replica.LogCompacted(start, broken); !errors.Is(err, broken) {
		t.Fatalf("error %v, want %v", err, broken)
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
		t.Errorf("%+v, want %+v", got, want)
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
		t.Errorf("%+v became %+v", given, kept)
	}
}

// A leader holds back proposals while its Writer has an unfinished batch, and while there are more uncommitted entries
// than waiting proposals. A follower never does.
func TestBusyLeader(t *testing.T) {
	w := newCluster(t, 24, 3, Tuning{})
	l := w.leader()
	w.putWithoutTicks(l, "a")
	for l.writing {
		l.write()
	}

	l.wantBusy(1, false, "with nothing to do")
	for _, key := range []string{"b", "c"} {
		l.replica.batcher.ticked = true // so that the batcher releases the proposal
		if _, err := l.put(key, "v"); err != nil {
			t.Fatal(err)
		}
	}

	l.wantBusy(9, true, "with a batch at its writer")
	for _, id := range w.ids {
		if h := w.hosts[id]; h != l {
			h.replica.queued, h.replica.written = 9, 1
			h.wantBusy(1, false, "as a follower")
		}
	}

	l.write()
	l.wantBusy(1, true, "for one while two are to be committed")
	l.wantBusy(2, false, "for two while two are to be committed")
}

func (h *host) wantBusy(waiting int, want bool, when string) {
	h.w.t.Helper()
	if h.replica.delaysProposals(waiting) != want {
		h.w.t.Errorf("busy %v %s", !want, when)
	}
}

// A compaction does not start during another compaction or during a switch to a snapshot, and is not attempted after
// every applied entry.
func TestWhenCompactionStarts(t *testing.T) {
	const keep = 8
	for name, c := range map[string]struct {
		hold func(r *Replica)
		cuts int
	}{
		"nothing in the way": {func(*Replica) {}, 1},
		"a cut under way":    {func(r *Replica) { r.compacting = true }, 0},
		"a switch under way": {func(r *Replica) { r.received = &receivedSnapshot{switching: true} }, 0},
		"looked just now":    {func(r *Replica) { r.lastCompactionAttempt = r.applied - keep/4 + 1 }, 0},
		"looked before that": {func(r *Replica) { r.lastCompactionAttempt = r.applied - keep/4 }, 1},
		"one entry short":    {func(r *Replica) { r.applied = r.core.BasicStatus().First + 2*keep - 1 }, 0},
		"just enough":        {func(r *Replica) { r.applied = r.core.BasicStatus().First + 2*keep }, 1},
		"a snapshot is sent": {func(r *Replica) { r.snapshotPeers[7] = &snapshotPeer{streams: 1} }, 0},
	} {
		w, l := singleMember(t, 26, Tuning{KeepEntries: 1000})
		for i := range 3 * keep {
			w.putWithoutTicks(l, fmt.Sprint("k", i))
		}

		r := l.replica
		r.tuning.KeepEntries = keep
		c.hold(r)
		r.maybeCompactLog()
		if len(l.compactions) != c.cuts {
			t.Errorf("%s: %d cuts, want %d", name, len(l.compactions), c.cuts)
		}
		if c.cuts == 1 && (l.compactions[0].Position.Index != r.applied-keep || !r.compacting ||
			r.lastCompactionAttempt != r.applied) {
			t.Errorf("%s: cut at %v of %d applied, cutting %v",
				name, l.compactions[0].Position, r.applied, r.compacting)
		}
	}
}

// The core's answers reach the right proposal, read or membership change, even for the first ref in each range.
func TestAnswersMatchRequests(t *testing.T) {
	_, l := singleMember(t, 27, Tuning{})
	r := l.replica
	p, err := r.Register(put(), r.Now())
	l.must(err)
	r.proposals.recordAttempt([]*Proposal{p})
	b := addBarrier(&r.reads, 1000)
	r.reads.next = firstReadRef
	ref, _ := r.reads.begin(r.now)
	done := make(chan ChangeOutcome, 1)
	change := r.registerChange(done)
	if ref != firstReadRef || change != firstChangeRef {
		t.Fatalf("refs %d and %d", ref, change)
	}

	r.answer(nil, []raft.Refused{{Ref: ref, Reason: raft.RefusedBusy}})
	if len(r.reads.refused) != 1 || r.reads.refused[0] != b {
		t.Fatal("the first read is not refused")
	}

	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})
	var refused *RefusedError
	if o := <-done; !errors.As(o.Err, &refused) || refused.Reason != raft.RefusedExists {
		t.Fatalf("the outcome of the first change is %+v", o)
	}

	// A repeated answer is ignored, because the request no longer exists.
	r.answer(nil, []raft.Refused{{Ref: change, Reason: raft.RefusedExists}})
	r.answer(nil, []raft.Refused{{Ref: p.seq, Reason: raft.RefusedNoSpace}})
	if o := outcomeOf(p); o == nil || !errors.Is(o.Err, outcome.ErrNoSpace) {
		t.Fatalf("the outcome of the proposal is %+v", o)
	}

	again := r.registerChange(done)
	r.answer([]raft.Accepted{{Ref: again, At: raft.Position{Index: 9, Term: 2}}}, nil)
	if o := <-done; o.Err != nil || o.At.Index != 9 {
		t.Fatalf("the outcome of the second change is %+v", o)
	}
}

// Waiting requests are resent when the leader changes, and when the same leader starts a new term.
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
		if pumpTwice() != before {
			t.Fatal("proposed again without need")
		}

		h.replica.lastStatus.Term--
		if pumpTwice() != before+1 {
			t.Fatal("not proposed again in another term of the leader")
		}

		h.replica.reads.refused = []*Barrier{NewBarrier()}
		h.replica.lastStatus.Leader++
		if pumpTwice() != before+2 {
			t.Fatal("not proposed again to another leader")
		}
		if len(h.replica.reads.rounds) != 1 {
			t.Fatal("a refused read is not sent to another leader")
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
			t.Errorf("member %d is %v in term %d, the last event says %v", id, b.Role, b.Term, last)
		}
	}
}
