package replica

import (
	"errors"
	"slices"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// A proposalTracker holds a member's proposals until they have an outcome. It gives each command an ID, which consists
// of the member, its incarnation and a sequence number. Times are in ticks.

// newTracker returns the tracker of member 7 in incarnation 3, with limits for the number and the total size of waiting
// proposals.
func newTracker(maxCount, maxBytes int) *proposalTracker {
	return newProposalTracker(7, 3, maxCount, maxBytes)
}

// ownID returns the ID that such a tracker gives to its proposal number seq.
func ownID(seq uint64) command.ID { return command.ID{Origin: 7, Incarnation: 3, Seq: seq} }

// put returns a small command.
func put() command.Command {
	return command.Command{Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{
		Key:   []byte("k"),
		Value: []byte("v"),
	}}}}}
}

// outcomeOf returns a proposal's outcome, or nil if it has none yet.
func outcomeOf(p *Proposal) *Outcome {
	select {
	case o := <-p.Done():
		return &o
	default:
		return nil
	}
}

// mustRegister registers a put that times out at the tick deadline.
func mustRegister(t *testing.T, w *proposalTracker, deadline uint64) *Proposal {
	t.Helper()
	p, err := w.register(put(), raft.Proposal{}, false, deadline)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// due returns the sequence numbers of the proposals that the tracker wants to resend at the tick now.
func due(w *proposalTracker, now uint64) []uint64 { return sequenceNumbers(w.due(now, false)) }

// dueForNewLeader is like due, but for the moment after a leader change.
func dueForNewLeader(w *proposalTracker, now uint64) []uint64 {
	return sequenceNumbers(w.due(now, true))
}

func sequenceNumbers(ps []*Proposal) (seqs []uint64) {
	for _, p := range ps {
		seqs = append(seqs, p.seq)
	}
	return seqs
}

// Sequence numbers increase by one. Each command's Floor is the lowest sequence number that had no outcome when the
// command was registered. The store may forget the IDs below the floor.
func TestSequencesAndFloors(t *testing.T) {
	w := newTracker(10, 1<<20)
	var ps []*Proposal

	floor := func(p *Proposal) uint64 {
		t.Helper()
		c, err := command.Decode(p.encoded.Payload)
		if err != nil {
			t.Fatal(err)
		}
		if want := ownID(p.seq); c.ID != want {
			t.Fatalf("command ID = %+v, want %+v", c.ID, want)
		}
		return c.Floor
	}

	for i := range 3 {
		ps = append(ps, mustRegister(t, w, 100))
		if ps[i].seq != uint64(i+1) {
			t.Fatalf("command %d: sequence number = %d, want %d", i, ps[i].seq, i+1)
		}
		if got := floor(ps[i]); got != 1 {
			t.Fatalf("command %d: Floor = %d, want 1", i, got)
		}
	}

	answer := func(seq uint64) {
		w.applied(ownID(seq), kv.Result{Revision: kv.Revision(seq)})
	}

	// Complete proposals 2 and 1, in that order, and register a new proposal after each.
	answer(2)
	if p := mustRegister(t, w, 100); floor(p) != 1 {
		t.Fatalf("Floor while proposal 1 is waiting = %d, want 1", floor(p))
	}

	answer(1)
	if p := mustRegister(t, w, 100); floor(p) != 3 {
		t.Fatalf("Floor after proposals 1 and 2 completed = %d, want 3", floor(p))
	}

	answer(2) // a repeated result is ignored
	for _, p := range ps[:2] {
		if o := outcomeOf(p); o == nil || o.Err != nil || o.Result.Revision != kv.Revision(p.seq) {
			t.Fatalf("outcome of proposal %d = %+v, want success at revision %[1]d", p.seq, o)
		}
	}

	// Proposals 3, 4 and 5 are still waiting.
	if got := w.count(); got != 3 {
		t.Fatalf("count = %d, want 3", got)
	}
	if o := outcomeOf(ps[2]); o != nil {
		t.Fatalf("outcome of proposal 3 = %+v, want none", o)
	}
}

// A proposal is not completed by a result for another origin, incarnation or sequence number, or by a duplicate's
// result.
func TestOnlyOwnResultsCount(t *testing.T) {
	w := newTracker(10, 1<<20)
	p := mustRegister(t, w, 100)
	otherMember, otherIncarnation := ownID(1), ownID(1)
	otherMember.Origin++
	otherIncarnation.Incarnation--
	w.applied(otherMember, kv.Result{})
	w.applied(otherIncarnation, kv.Result{})
	w.applied(ownID(1), kv.Result{Duplicate: true})
	w.applied(ownID(2), kv.Result{})

	if o := outcomeOf(p); o != nil {
		t.Fatalf("outcome %+v, want none", o)
	}
}

// The number of waiting proposals is limited, and completing the oldest proposal makes room for a new one.
func TestNumberOfProposalsIsLimited(t *testing.T) {
	w := newTracker(2, 1<<20)
	mustRegister(t, w, 100)
	mustRegister(t, w, 100)
	if _, err := w.register(put(), raft.Proposal{}, false, 100); !errors.Is(err, outcome.ErrBusy) {
		t.Fatalf("third proposal with a limit of 2: error = %v, want ErrBusy", err)
	}
	// Completing proposal 2 makes no room, because the window starts at the lowest sequence number without an outcome.
	w.applied(ownID(2), kv.Result{})
	if _, err := w.register(put(), raft.Proposal{}, false, 100); !errors.Is(err, outcome.ErrBusy) {
		t.Fatalf("third proposal while the first is waiting: error = %v, want ErrBusy", err)
	}
	w.applied(ownID(1), kv.Result{})
	mustRegister(t, w, 100)
}

// The total size of waiting proposals is limited, and a completed proposal no longer counts.
func TestSizeOfProposalsIsLimited(t *testing.T) {
	// The tracker has room for many proposals, but only for the bytes of two.
	size := len(mustRegister(t, newTracker(2, 1<<20), 100).encoded.Payload)
	w := newTracker(100, 2*size)
	mustRegister(t, w, 100)
	mustRegister(t, w, 100) // reaches the limit
	if _, err := w.register(put(), raft.Proposal{}, false, 100); !errors.Is(err, outcome.ErrBusy) {
		t.Fatalf("proposal above the byte limit: error = %v, want ErrBusy", err)
	}
	w.applied(ownID(1), kv.Result{})
	mustRegister(t, w, 100)
	if w.mu.bytes != 2*size {
		t.Fatalf("%d bytes are counted, want %d", w.mu.bytes, 2*size)
	}
}

func TestMalformedCommandIsNotRegistered(t *testing.T) {
	w := newTracker(100, 1<<20)
	empty := command.Command{Txn: command.Txn{Success: []command.Op{{}}}}
	if _, err := w.register(empty, raft.Proposal{}, false, 100); !errors.Is(err, kv.ErrMalformed) {
		t.Fatalf("register with an empty operation: error = %v, want ErrMalformed", err)
	}
}

// The error of a proposal that times out depends on whether any of its attempts may still take effect. A rejection by
// the member's own Raft core ends an attempt. A rejection by the leader does not, because the network may have
// delivered another copy. The test also checks which proposals are due to be resent before their deadline at tick 50.
func TestAttemptsAndOutcomes(t *testing.T) {
	// The sequence numbers of the six proposals, named after what happens to each.
	const (
		neverSent        = 1
		unanswered       = 2
		noLeader         = 3 // rejected by the member's own core
		busy             = 4 // rejected by the member's own core
		rejectedByLeader = 5
		sentTwice        = 6 // the member's own core rejects only one of the attempts
		unregistered     = 9
	)
	w := newTracker(100, 1<<20)
	var ps []*Proposal
	for range 6 {
		ps = append(ps, mustRegister(t, w, 50))
	}

	w.recordAttempt(ps[1:]) // all but neverSent
	w.recordAttempt(ps[5:]) // sentTwice
	if got := due(w, 29); len(got) != 0 {
		t.Fatalf("due while in flight = %v, want none: slow proposals must not be resent", got)
	}
	want := []uint64{unanswered, noLeader, busy, rejectedByLeader, sentTwice}
	if got := dueForNewLeader(w, 5); !slices.Equal(got, want) {
		t.Fatalf("due after a leader change = %v, want all that were sent: %v", got, want)
	}

	// The last argument is the tick of the rejection. A rejected proposal is due one tick later.
	w.refused(noLeader, raft.RefusedNoLeader, 30)
	w.refused(busy, raft.RefusedBusy, 30)
	w.refused(sentTwice, raft.RefusedBusy, 30)
	w.refused(neverSent, raft.RefusedBusy, 30)    // ignored, because there is no attempt to end
	w.refused(unregistered, raft.RefusedBusy, 30) // ignored
	w.refusedByLeader(rejectedByLeader, raft.RefusedNoLeader, 40)
	w.refusedByLeader(unregistered, raft.RefusedNoLeader, 40) // ignored

	if got, want := due(w, 31), []uint64{noLeader, busy, sentTwice}; !slices.Equal(got, want) {
		t.Fatalf("due at tick 31 = %v, want %v", got, want)
	}
	if got, want := due(w, 41), []uint64{noLeader, busy, rejectedByLeader, sentTwice}; !slices.Equal(got, want) {
		t.Fatalf("due at tick 41 = %v, want %v", got, want)
	}
	if got := due(w, 49); len(got) != 4 || w.count() != 6 {
		t.Fatalf("just before the deadline: due = %v and count = %d, want 4 due and count 6", got, w.count())
	}
	if got := due(w, 50); len(got) != 0 || w.count() != 0 {
		t.Fatalf("at the deadline: due = %v and count = %d, want none due and count 0", got, w.count())
	}

	for seq, want := range map[int]error{
		neverSent:        outcome.ErrNoLeader,
		unanswered:       outcome.ErrUnknown,
		noLeader:         outcome.ErrNoLeader,
		busy:             outcome.ErrBusy,
		rejectedByLeader: outcome.ErrUnknown,
		sentTwice:        outcome.ErrUnknown,
	} {
		if o := outcomeOf(ps[seq-1]); o == nil || !errors.Is(o.Err, want) {
			t.Errorf("the outcome of proposal %d is %+v, want %v", seq, o, want)
		}
	}
}

// stop fails each waiting proposal exactly once, and new proposals are rejected afterwards.
func TestStopAnswersAllProposals(t *testing.T) {
	w := newTracker(100, 1<<20)
	a := mustRegister(t, w, 50)
	b := mustRegister(t, w, 50)
	c := mustRegister(t, w, 50)
	w.applied(ownID(2), kv.Result{})
	w.stop()

	for _, p := range []*Proposal{a, c} {
		if o := outcomeOf(p); o == nil || !errors.Is(o.Err, outcome.ErrStopped) {
			t.Errorf("outcome of proposal %d = %+v, want ErrStopped", p.seq, o)
		}
	}

	if o := outcomeOf(b); o == nil || o.Err != nil {
		t.Errorf("outcome of the proposal that was applied before the stop = %+v, want success", o)
	}
	if _, err := w.register(put(), raft.Proposal{}, false, 50); !errors.Is(err, outcome.ErrStopped) {
		t.Errorf("register after stop: error = %v, want ErrStopped", err)
	}
	if got := w.count(); got != 0 {
		t.Errorf("count after stop = %d, want 0", got)
	}
}
