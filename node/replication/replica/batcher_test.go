package replica

import (
	"slices"
	"testing"

	"raftsman.dev/node/raft"
)

// The batcher holds proposals back until the next Pump, so that the Raft core gets them together. Of the messages that
// Receive gets, it holds the forwarded proposals, in their order of arrival, and no others. A proposal's Ref is its
// number.
func TestForwardedProposalsAreBatched(t *testing.T) {
	r := newWorld(t, 1, Tuning{}).add(1).replica
	forward := func(refs ...uint64) raft.Message {
		f := raft.Forward{}
		for _, ref := range refs {
			f.Proposals = append(f.Proposals, raft.Proposal{Ref: ref})
		}
		return raft.Message{From: 2, Body: f}
	}

	r.Receive([]raft.Message{
		{From: 1, Body: raft.Heartbeat{}},
		forward(7, 8),
		{From: 1, Body: raft.AppendReply{Match: 3}},
		forward(9),
	})

	var refs []uint64
	for _, m := range r.batcher.forwards {
		for _, p := range m.Body.(raft.Forward).Proposals {
			refs = append(refs, p.Ref)
		}
	}

	if want := []uint64{7, 8, 9}; !slices.Equal(refs, want) {
		t.Errorf("refs of the waiting proposals = %v, want %v", refs, want)
	}
	if r.batcher.count != 3 {
		t.Errorf("count = %d, want 3", r.batcher.count)
	}
}

// A leader holds back proposals while its Writer has an unfinished batch, and while there are more uncommitted entries
// than waiting proposals. A follower never does.
func TestLeaderDelaysProposalsWhileBusy(t *testing.T) {
	// The cluster has the random seed 24 and three members.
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
			// Nine batches were queued, and only one was written.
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
