package raft

import (
	"fmt"
	"slices"
	"testing"

	"raftsman.dev/hack/seeds"
)

// TestCommitIndexNeedsNoTick checks that every member applies committed entries without waiting for a tick, even across
// leader changes, because a client may be waiting on any member. Messages are delayed at random but, as on a TCP
// connection, they are never lost or reordered between two members.
func TestCommitIndexNeedsNoTick(t *testing.T) {
	for seed := range uint64(seeds.Count(400)) {
		// Create three or five voters, and elect member 1 by firing its election timer.
		w := newWorld(t, seed, 3+int(seed%2)*2)
		first := w.nodes[1]
		first.core.elapsed = first.core.timeout - 1
		first.core.Tick()
		w.drain(first)
		w.runUntilIdle()

		// Each round performs random operations without any tick, and then checks that all members have caught up.
		for round := range 20 {
			// reads maps the ID of each read in this round to the member that serves it.
			reads := map[uint64]*node{}
			for step := range 30 {
				n := w.nodes[w.ids[w.rng.IntN(len(w.ids))]]
				roll := w.rng.IntN(100)
				switch {
				case roll < 45:
					w.deliverNextInOrder()
				case roll < 65:
					w.sync(n, 1+w.rng.IntN(3))
				case roll < 80:
					w.propose(n, fmt.Sprintf("%d:%d.%d", n.id, round, step))
				case roll < 98:
					reads[w.read(n)] = n
				default:
					w.nextRef++
					w.input(n, func(core *Core) { core.Transfer(w.nextRef, 0) })
				}
			}

			w.runUntilIdle()
			w.requireAllApplied(seed, reads)
			// Only now does time pass, so that an unfinished leadership transfer ends before the next round.
			w.settle(first.core.cfg.ElectionTicks)
		}
	}
}

// deliverNextInOrder delivers the oldest message between a random pair of members.
func (w *world) deliverNextInOrder() {
	if len(w.inflight) == 0 {
		return
	}
	m := w.inflight[w.rng.IntN(len(w.inflight))]
	w.deliver(slices.IndexFunc(w.inflight, func(x Message) bool { return x.From == m.From && x.To == m.To }))
}

// requireAllApplied fails the test unless every member has applied all committed entries, and has reached the index of
// every read that it was granted.
func (w *world) requireAllApplied(seed uint64, reads map[uint64]*node) {
	w.t.Helper()
	for ref, n := range reads {
		if at, ok := w.granted[ref]; ok && n.applied < at {
			w.t.Fatalf("seed %d: member %v: applied index = %d, want the read index %d", seed, n.id, n.applied, at)
		}
	}

	leader := w.leader()
	for _, id := range w.ids {
		if n := w.nodes[id]; n.applied < leader.core.commit {
			w.t.Fatalf("seed %d: member %v: applied index = %d, want %d", seed, id, n.applied, leader.core.commit)
		}
	}
}

// TestCommitNotifyKeepsDivergence covers a peer whose store has diverged, which means that its state checksum differs
// from the majority's. The leader announces a commit to it with the same minimal heartbeat as to any other peer, and
// the next regular heartbeat still reports the divergence.
func TestCommitNotifyKeepsDivergence(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.takeSent()
	// At index 1, member 2 has the checksum 2 while the majority has 3.
	h.peer(2).divergence = Divergence{Index: 1, Own: 2, Majority: 3}
	h.propose("a")
	h.ack(2, 3)
	for _, id := range []MemberID{2, 3} {
		if got, want := onlySent[Heartbeat](h, id), (Heartbeat{Commit: h.commit, NoReply: true}); got != want {
			t.Errorf("member %v receives %+v, want %+v", id, got, want)
		}
	}

	// The regular heartbeat carries the index and the majority's checksum.
	h.takeSent()
	h.tick(h.cfg.HeartbeatTicks)
	want := Heartbeat{Commit: h.commit, StateHash: StateHash{1, 3}, Diverged: true, Replicated: h.commit}
	if got := onlySent[Heartbeat](h, 2); got != want {
		t.Errorf("regular heartbeat to the diverged peer = %+v, want %+v", got, want)
	}
}
