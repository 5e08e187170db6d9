package replica

import (
	"maps"
	"slices"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
)

// Barrier is one request for a linearizable read. Done delivers nil once this member's store has applied everything
// that was committed when the barrier was requested.
type Barrier struct {
	done      chan error
	deadline  uint64
	index     raft.Index // the read index, once granted
	skipApply bool       // see NewConfirmation
}

// NewBarrier returns a barrier for Replica.Barrier.
func NewBarrier() *Barrier { return &Barrier{done: make(chan error, 1)} }

// NewConfirmation returns a barrier that only waits until a quorum has confirmed the leader, and not for the store.
func NewConfirmation() *Barrier { return &Barrier{done: make(chan error, 1), skipApply: true} }

// Done delivers the result, once: nil, ErrStopped, or after the timeout ErrNoLeader or, with a leader, ErrUnknown.
func (b *Barrier) Done() <-chan error { return b.done }

// maxRounds is the number of read rounds in flight from which barriers wait, and share the next round. That round
// begins with an answer, or else with the next tick: on a slow link, waiting for an answer would double the time of a
// read. Tuning.RetryTicks bounds these further rounds.
const maxRounds = 4

// readRounds batches barriers: all that have arrived since the last round was started share the next round
// (thesis §6.4). A round here is one call of Core.Read, which on a follower sends one request to the leader.
// A barrier never joins a round in flight:
//
//	the leader notes read index 7 for round 1
//	a write is committed at 8 and acknowledged
//	a barrier arrives: it must see 8, but round 1 will grant 7
//
// For the same reason no ref is used twice in one incarnation: the late grant of an abandoned round must match no newer round.
type readRounds struct {
	waiting []*Barrier           // not in a round yet
	rounds  map[uint64]readRound // in flight, by ref
	refused []*Barrier           // retried with the next tick or leader
	granted []*Barrier           // read index known, but not applied yet
	next    uint64
	begun   uint64 // tick at which the newest round began
	stopped bool
}

type readRound struct {
	barriers []*Barrier
	started  uint64 // tick at which the round began
}

func newReadRounds() readRounds {
	return readRounds{rounds: map[uint64]readRound{}, next: firstReadRef}
}

// add makes barriers wait for the next round. deadline is the tick at which they time out.
func (r *readRounds) add(bs []*Barrier, deadline uint64) {
	for _, b := range bs {
		if r.stopped {
			b.done <- outcome.ErrStopped
			continue
		}
		b.deadline = deadline
		r.waiting = append(r.waiting, b)
	}
}

// begin starts a round for all waiting barriers. ok is false if there are none, or if too many rounds are in flight.
func (r *readRounds) begin(now uint64) (ref uint64, ok bool) {
	tooMany := len(r.rounds) >= maxRounds && r.begun == now
	if len(r.waiting) == 0 || tooMany {
		return 0, false
	}

	ref = r.next
	r.next++
	r.begun = now
	r.rounds[ref] = readRound{r.waiting, now}
	r.waiting = nil
	return ref, true
}

// grant sets the read index of a round's barriers, and answers them if the store has applied it.
func (r *readRounds) grant(g raft.ReadGrant, applied raft.Index) {
	for _, b := range r.rounds[g.Ref].barriers {
		if !b.skipApply {
			b.index = g.Index
		}
		r.granted = append(r.granted, b)
	}
	delete(r.rounds, g.Ref)
	r.serve(applied)
}

// refuse makes the barriers of a refused round wait for the next tick or leader: no leader would accept them sooner.
func (r *readRounds) refuse(ref uint64) {
	r.refused = append(r.refused, r.rounds[ref].barriers...)
	delete(r.rounds, ref)
}

// requeueRefused adds the refused barriers to the next round.
func (r *readRounds) requeueRefused() {
	r.waiting = append(r.waiting, r.refused...)
	r.refused = nil
}

// serve answers every barrier whose read index has been applied. The grant alone is not enough: another member may have
// acknowledged the write at that index while this store still has the old value.
func (r *readRounds) serve(applied raft.Index) {
	r.granted = answerSome(r.granted, nil, func(b *Barrier) bool { return b.index <= applied })
}

// answerSome sends a result to some of the barriers, and returns the others.
func answerSome(bs []*Barrier, result error, which func(*Barrier) bool) []*Barrier {
	return slices.DeleteFunc(bs, func(b *Barrier) bool {
		answered := which(b)
		if answered {
			b.done <- result
		}
		return answered
	})
}

// abandon gives up the rounds that have waited for at least ticks, or all rounds if ticks is 0. Their barriers are
// retried, which is always safe: the index of a later round covers all that they must see.
func (r *readRounds) abandon(now, ticks uint64) {
	for _, ref := range slices.Sorted(maps.Keys(r.rounds)) {
		if now >= r.rounds[ref].started+ticks {
			r.refuse(ref)
		}
	}
}

// tick retries rounds that have no answer, and fails barriers that are past their deadline.
func (r *readRounds) tick(now, retryTicks uint64, hasLeader bool) {
	r.abandon(now, retryTicks)
	r.requeueRefused()

	timeout := outcome.ErrNoLeader
	if hasLeader {
		timeout = outcome.ErrUnknown
	}
	expired := func(b *Barrier) bool { return now >= b.deadline }
	r.waiting = answerSome(r.waiting, timeout, expired)
	r.granted = answerSome(r.granted, timeout, expired)
}

// stop answers all waiting and later barriers with ErrStopped.
func (r *readRounds) stop() {
	for _, round := range r.rounds {
		r.waiting = append(r.waiting, round.barriers...)
	}
	for _, bs := range [][]*Barrier{r.waiting, r.refused, r.granted} {
		for _, b := range bs {
			b.done <- outcome.ErrStopped
		}
	}
	*r = readRounds{stopped: true}
}
