package replica

import (
	"errors"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

// answerOf returns whether a barrier has completed, and its result.
func answerOf(b *Barrier) (bool, error) {
	select {
	case err := <-b.Done():
		return true, err
	default:
		return false, nil
	}
}

// wantAnswer fails the test unless the barrier's completion state is want and its result matches is.
func wantAnswer(t *testing.T, what string, b *Barrier, want bool, is error) {
	t.Helper()
	if got, err := answerOf(b); got != want || !errors.Is(err, is) {
		t.Fatalf("%s: answered %v (%v), want %v (%v)", what, got, err, want, is)
	}
}

// addBarrier adds a waiting barrier with the given deadline.
func addBarrier(r *readRounds, deadline uint64) *Barrier {
	b := NewBarrier()
	b.deadline = deadline
	r.waiting = append(r.waiting, b)
	return b
}

// Barriers that arrive together share a round, the number of rounds in flight is limited, and no ref is used twice.
func TestRoundsOfReads(t *testing.T) {
	r := newReadRounds()
	if _, ok := r.begin(1); ok {
		t.Fatal("a round begins without barriers")
	}

	a, b := addBarrier(&r, 100), addBarrier(&r, 100)
	first, ok := r.begin(1)
	if !ok || first < firstReadRef || first >= firstChangeRef {
		t.Fatalf("round %d, %v", first, ok)
	}

	seen := map[uint64]bool{first: true}
	for range maxRounds - 1 {
		addBarrier(&r, 100)
		ref, ok := r.begin(1)
		if !ok || seen[ref] {
			t.Fatalf("round %d, %v", ref, ok)
		}
		seen[ref] = true
	}

	delayed := addBarrier(&r, 100)
	if _, ok := r.begin(1); ok {
		t.Fatalf("more than %d rounds are out", maxRounds)
	}

	r.grant(raft.ReadGrant{Ref: first, Index: 5}, 4)
	wantAnswer(t, "the store is one short", a, false, nil)
	r.serve(4)
	wantAnswer(t, "the store is one short still", b, false, nil)
	r.serve(5)
	wantAnswer(t, "the store is there", a, true, nil)
	wantAnswer(t, "the store is there for the other", b, true, nil)
	if ref, ok := r.begin(1); !ok || seen[ref] {
		t.Fatalf("round %d, %v after one has ended", ref, ok)
	} else {
		r.grant(raft.ReadGrant{Ref: ref, Index: 5}, 5)
	}

	wantAnswer(t, "granted at what the store holds", delayed, true, nil)
	r.grant(raft.ReadGrant{Ref: first, Index: 1}, 5) // a repeated grant is ignored
	if len(r.granted) != 0 || len(r.rounds) != maxRounds-1 {
		t.Fatalf("%d granted, %d rounds in flight; want none and %d", len(r.granted), len(r.rounds), maxRounds-1)
	}
}

// Even if maxRounds rounds are unanswered, a new barrier gets its own round at the next tick.
func TestReadsOnSlowLink(t *testing.T) {
	r := newReadRounds()
	for range maxRounds {
		addBarrier(&r, 100)
		r.begin(1)
	}

	addBarrier(&r, 100)
	if _, ok := r.begin(2); !ok {
		t.Error("a barrier waits for the answer to an earlier round")
	}
	addBarrier(&r, 100)
	if _, ok := r.begin(2); ok {
		t.Error("two further rounds begin in one tick")
	}
}

// A round that was rejected or got no answer is retried at a later tick with a new ref. A barrier fails at its
// deadline.
func TestReadsAreRetried(t *testing.T) {
	r := newReadRounds()
	refused, silent := addBarrier(&r, 50), (*Barrier)(nil)
	first, _ := r.begin(10)
	silent = addBarrier(&r, 60)
	second, _ := r.begin(10)
	r.refuse(first)
	if _, ok := r.begin(10); ok || len(r.rounds) != 1 {
		t.Fatal("a refused round is asked again at once")
	}

	r.tick(11, 20, true)
	again, ok := r.begin(11)
	if !ok || again == first || again == second {
		t.Fatalf("asked again as %d (%v), the rounds before were %d and %d", again, ok, first, second)
	}

	r.tick(29, 20, true)
	if len(r.rounds) != 2 {
		t.Fatal("a round is given up before its time")
	}

	r.tick(30, 20, true)
	if _, still := r.rounds[second]; still || len(r.waiting) != 1 {
		t.Fatalf("round %d of 10 is still out at 30, %d barriers are waiting", second, len(r.waiting))
	}

	r.grant(raft.ReadGrant{Ref: second, Index: 1}, 1) // a grant that arrives too late
	wantAnswer(t, "an answer to a round that was given up", silent, false, nil)
	r.grant(raft.ReadGrant{Ref: again, Index: 9}, 1)
	r.tick(49, 20, true)
	wantAnswer(t, "before the deadline", refused, false, nil)
	r.tick(50, 20, true)
	wantAnswer(t, "granted, but the store is not there at the deadline", refused, true, outcome.ErrUnknown)
	r.tick(59, 20, false)
	wantAnswer(t, "before its deadline", silent, false, nil)
	r.tick(60, 20, false)
	wantAnswer(t, "at its deadline, without a leader", silent, true, outcome.ErrNoLeader)
	r.serve(100)
	if ok, _ := answerOf(refused); ok {
		t.Fatal("answered twice")
	}
}

// The grant for an abandoned round must not complete a newer read, because it may be older than a write that the newer
// read must see.
func TestLateGrantServesNoNewerRead(t *testing.T) {
	r := newReadRounds()
	addBarrier(&r, 50)
	abandoned, _ := r.begin(1)
	r.refuse(abandoned)
	newer := addBarrier(&r, 50)
	r.begin(2)
	r.grant(raft.ReadGrant{Ref: abandoned, Index: 1}, 1)
	wantAnswer(t, "a read that began after the abandoned round", newer, false, nil)
}

// stop fails every barrier, whatever state it is in.
func TestStoppedReads(t *testing.T) {
	r := newReadRounds()
	out := addBarrier(&r, 50)
	refused := (*Barrier)(nil)
	granted := (*Barrier)(nil)
	r.begin(1)
	refused = addBarrier(&r, 50)
	ref, _ := r.begin(1)
	r.refuse(ref)
	granted = addBarrier(&r, 50)
	ref, _ = r.begin(1)
	r.grant(raft.ReadGrant{Ref: ref, Index: 9}, 1)
	waiting := addBarrier(&r, 50)
	r.stop()
	for name, b := range map[string]*Barrier{"out": out, "refused": refused, "granted": granted, "waiting": waiting} {
		wantAnswer(t, name, b, true, outcome.ErrStopped)
	}
}

// Barriers that are waiting because maxRounds rounds are in flight get a round as soon as one is answered, without
// waiting for a tick.
func TestAnsweredRoundStartsNext(t *testing.T) {
	w := newCluster(t, 1, 3, Tuning{})
	w.until("settled", w.settled)
	lead := w.leader()
	f := w.hosts[w.ids[0]]
	if f == lead {
		f = w.hosts[w.ids[1]]
	}

	w.inflight = nil
	requested := func() (refs []uint64) {
		for _, m := range w.inflight {
			if r, ok := m.Body.(raft.ReadRequest); ok && m.From == f.id {
				refs = append(refs, r.Ref)
			}
		}
		return refs
	}

	for range maxRounds + 1 {
		f.replica.Barrier([]*Barrier{NewBarrier()})
		f.replica.Pump()
	}

	out := requested()
	if len(out) != maxRounds {
		t.Fatalf("rounds %v are out, want %d", out, maxRounds)
	}

	s := f.replica.BasicStatus()
	reply := raft.Message{
		From:            lead.id,
		To:              f.id,
		FromIncarnation: lead.incarnation,
		ToIncarnation:   f.incarnation,
		Term:            s.Term,
		Body:            raft.ReadReply{Ref: out[0], Index: s.Commit},
	}

	f.replica.Receive([]raft.Message{reply})
	f.replica.Pump()
	if now := requested(); len(now) != maxRounds+1 {
		t.Errorf("rounds %v after the answer to one, want another", now)
	}
}
