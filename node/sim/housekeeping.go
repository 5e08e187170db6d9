package sim

import (
	"fmt"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// doHousekeeping proposes a random command of a kind that the simulated clients do not send: a compaction, a lease
// grant, revocation or checkpoint, or a write to leased keys. The outcome is ignored, but the state checker verifies
// that all members apply the command identically.
func (h *host) doHousekeeping() {
	// An error only means that the command was not executed.
	_, _ = h.propose(h.housekeepingCommand())
}

// writeBurst proposes many commands on the leader within a few milliseconds, so that writes queue up on the disks.
func (w *World) writeBurst() {
	leader := w.leader()
	if leader == nil {
		return
	}
	for range w.rng.IntN(100) {
		leader.later(w.between(0, 10*millisecond), leader.doHousekeeping)
	}
}

// propose proposes a command on the host's replica. An error means that the command will never be executed.
func (h *host) propose(c command.Command) (*replica.Proposal, error) {
	p, err := h.replica.Register(c, h.replica.Now())
	if err != nil {
		return nil, err
	}
	h.stepLater(0, func() { h.replica.Propose([]*replica.Proposal{p}) })
	return p, nil
}

// propose proposes a command on the leader. An error means that the command will never be executed.
func (w *World) propose(c command.Command) (*replica.Proposal, error) {
	l := w.leader()
	if l == nil || w.now < l.pausedUntil {
		return nil, outcome.ErrNoLeader
	}
	return l.propose(c)
}

// barrier starts a linearizable read on the host's replica. The returned channel delivers the result once the store may
// be read.
func (h *host) barrier() <-chan error {
	b := replica.NewBarrier()
	h.stepLater(0, func() { h.replica.Barrier([]*replica.Barrier{b}) })
	return b.Done()
}

// poll is the interval at which await checks for an answer.
const poll = 2 * millisecond

// await polls the channel in virtual time, and calls f with the first value that arrives.
func await[T any](w *World, answer <-chan T, f func(T)) {
	select {
	case x := <-answer:
		f(x)
	default:
		w.after(poll, func() { await(w, answer, f) })
	}
}

// maxLeases is the number of lease IDs that housekeeping commands use.
const maxLeases = 8

// housekeepingCommand returns a random command. It may well be invalid, for example if its lease does not exist.
func (h *host) housekeepingCommand() command.Command {
	w := h.w
	id := int64(1 + w.rng.IntN(maxLeases))
	key := fmt.Appendf(nil, "leased-%d", w.rng.IntN(20))
	at := h.store.Applied()

	switch w.rng.IntN(8) {
	case 0:
		back := kv.Revision(w.rng.IntN(60))
		return command.Command{Compact: &command.Compaction{Revision: h.store.Revision() - back}}
	case 1:
		return command.Command{
			Grant:  &kv.Lease{ID: id, TTL: 1 + w.rng.Int64N(100)},
			Limits: command.Limits{Leases: w.rng.IntN(maxLeases)},
		}
	case 2:
		return command.Command{Revoke: &command.Revocation{Leases: []int64{id}}}
	case 3:
		// A revocation as a leader proposes it for expired leases, with the term and index at which it decided.
		return command.Command{Revoke: &command.Revocation{
			Term:         at.Term,
			AppliedIndex: at.Index,
			Leases:       []int64{id, id + 1},
		}}
	case 4:
		return command.Command{
			Checkpoint: &command.Checkpoint{
				Term:         at.Term,
				AppliedIndex: at.Index,
				Leases:       []kv.Lease{{ID: id, RemainingTTL: w.rng.Int64N(50)}},
			},
		}
	case 5:
		return command.Command{Txn: command.Txn{Success: []command.Op{{Delete: &command.DeleteRequest{
			Key: key,
			End: []byte("leased-3"),
		}}}}}
	}

	return command.Command{Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{
		Key:   key,
		Value: key,
		Lease: id,
	}}}}}
}
