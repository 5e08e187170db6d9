package replica

import (
	"errors"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

// A barrier is a request for a linearizable read. readRounds groups barriers into rounds, each of which asks the leader
// for one read index, and has a number called its ref. A barrier completes once its round is granted and the store has
// applied the read index. The tests call these methods, with times in ticks:
//
//	begin(now)                       starts a round for the waiting barriers
//	grant(grant, applied)            delivers a round's read index, given the store's applied index
//	serve(applied)                   reports a new applied index
//	tick(now, retryTicks, hasLeader) retries rounds after retryTicks, and fails barriers at their deadline

// answerOf returns whether a barrier has completed, and its result.
func answerOf(b *Barrier) (bool, error) {
	select {
	case err := <-b.Done():
		return true, err
	default:
		return false, nil
	}
}

// wantPending fails the test if the barrier has a result.
func wantPending(t *testing.T, what string, b *Barrier) {
	t.Helper()
	if done, err := answerOf(b); done {
		t.Fatalf("%s: the barrier has the result %v, want it still pending", what, err)
	}
}

// wantResult fails the test unless the barrier has a result that matches want.
func wantResult(t *testing.T, what string, b *Barrier, want error) {
	t.Helper()
	if done, err := answerOf(b); !done || !errors.Is(err, want) {
		t.Fatalf("%s: done = %t with the result %v, want done with %v", what, done, err, want)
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
		t.Fatal("begin started a round without barriers, want none")
	}

	a, b := addBarrier(&r, 100), addBarrier(&r, 100)
	first, ok := r.begin(1)
	if !ok || first < firstReadRef || first >= firstChangeRef {
		t.Fatalf("begin = %d, %t; want a ref in the range for reads, and true", first, ok)
	}

	// Start rounds up to the limit, all in the same tick. One more barrier has to wait.
	seen := map[uint64]bool{first: true}
	for range maxRounds - 1 {
		addBarrier(&r, 100)
		ref, ok := r.begin(1)
		if !ok || seen[ref] {
			t.Fatalf("begin = %d, %t; want an unused ref, and true", ref, ok)
		}
		seen[ref] = true
	}

	delayed := addBarrier(&r, 100)
	if _, ok := r.begin(1); ok {
		t.Fatalf("begin started another round with %d in flight, want it to wait", maxRounds)
	}

	// The first round gets read index 5. Both its barriers complete when the store reaches that index.
	r.grant(raft.ReadGrant{Ref: first, Index: 5}, 4)
	wantPending(t, "first barrier, store one entry behind", a)
	r.serve(4)
	wantPending(t, "second barrier, store one entry behind", b)
	r.serve(5)
	wantResult(t, "first barrier, store caught up", a, nil)
	wantResult(t, "second barrier, store caught up", b, nil)

	// That has made room for the delayed barrier.
	ref, ok := r.begin(1)
	if !ok || seen[ref] {
		t.Fatalf("begin after a round has ended = %d, %t; want an unused ref, and true", ref, ok)
	}
	r.grant(raft.ReadGrant{Ref: ref, Index: 5}, 5)

	wantResult(t, "granted at the store's applied index", delayed, nil)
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
		t.Error("begin started no round in a new tick, want one extra round")
	}
	addBarrier(&r, 100)
	if _, ok := r.begin(2); ok {
		t.Error("begin started a second extra round in the same tick, want only one")
	}
}

// A round that was rejected or got no answer is retried at a later tick with a new ref. A barrier fails at its
// deadline.
func TestReadsAreRetried(t *testing.T) {
	r := newReadRounds()

	// Two barriers, with deadlines at ticks 50 and 60, get separate rounds at tick 10.
	refused := addBarrier(&r, 50)
	first, _ := r.begin(10)
	silent := addBarrier(&r, 60)
	second, _ := r.begin(10)

	// The first round is rejected, and is retried at the next tick.
	r.refuse(first)
	if _, ok := r.begin(10); ok || len(r.rounds) != 1 {
		t.Fatalf("begin in the same tick = %t with %d rounds in flight, want false and 1", ok, len(r.rounds))
	}

	r.tick(11, 20, true)
	again, ok := r.begin(11)
	if !ok || again == first || again == second {
		t.Fatalf("begin in the next tick = %d, %t; want a ref other than %d and %d, and true", again, ok, first, second)
	}

	// The second round gets no answer, and is abandoned after 20 ticks.
	r.tick(29, 20, true)
	if len(r.rounds) != 2 {
		t.Fatalf("%d rounds are in flight at tick 29, want 2", len(r.rounds))
	}

	r.tick(30, 20, true)
	if _, inFlight := r.rounds[second]; inFlight {
		t.Fatal("the unanswered round is still in flight at tick 30, want it abandoned")
	}
	if len(r.waiting) != 1 {
		t.Fatalf("%d barriers are waiting at tick 30, want 1", len(r.waiting))
	}

	r.grant(raft.ReadGrant{Ref: second, Index: 1}, 1) // a grant that arrives too late
	wantPending(t, "grant for an abandoned round", silent)

	// Both barriers fail at their deadlines. The first has read index 9, which the store does not reach in time.
	r.grant(raft.ReadGrant{Ref: again, Index: 9}, 1)
	r.tick(49, 20, true)
	wantPending(t, "before the deadline", refused)
	r.tick(50, 20, true)
	wantResult(t, "granted, but not applied by the deadline", refused, outcome.ErrUnknown)
	r.tick(59, 20, false)
	wantPending(t, "before its deadline", silent)
	r.tick(60, 20, false)
	wantResult(t, "at its deadline, without a leader", silent, outcome.ErrNoLeader)
	r.serve(100)
	if ok, _ := answerOf(refused); ok {
		t.Fatal("a barrier that had timed out received a second result")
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
	wantPending(t, "a read that began after the abandoned round", newer)
}

// stop fails every barrier, whatever state it is in.
func TestStoppedReads(t *testing.T) {
	r := newReadRounds()
	inFlight := addBarrier(&r, 50)
	r.begin(1)
	refused := addBarrier(&r, 50)
	ref, _ := r.begin(1)
	r.refuse(ref)
	granted := addBarrier(&r, 50)
	ref, _ = r.begin(1)
	r.grant(raft.ReadGrant{Ref: ref, Index: 9}, 1)
	waiting := addBarrier(&r, 50)

	r.stop()
	barriers := map[string]*Barrier{"in flight": inFlight, "refused": refused, "granted": granted, "waiting": waiting}
	for name, b := range barriers {
		wantResult(t, name, b, outcome.ErrStopped)
	}
}

// Barriers that are waiting because maxRounds rounds are in flight get a round as soon as one is answered, without
// waiting for a tick.
func TestAnsweredRoundStartsNext(t *testing.T) {
	w := newCluster(t, 1, 3, Tuning{})
	w.until("settled", w.settled)
	lead := w.leader()
	f := w.followers()[0]

	// No message is delivered from here on, so the follower's requests pile up in w.inflight.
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
		t.Fatalf("read requests = %v, want %d of them", out, maxRounds)
	}

	// Answer the first request by hand.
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
		t.Errorf("read requests after one reply = %v, want %d of them", now, maxRounds+1)
	}
}
