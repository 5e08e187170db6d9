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
