package raft

import (
	"slices"
	"strings"
	"testing"
)

// These tests check how entries get from the leader to its followers. They drive a single core through a harness (see
// harness_test.go) and play the role of its peers: h.step(from, term, body) delivers a message, and h.ack makes peers
// acknowledge the whole log. Positions are written as Position{index, term}. A "fetch" is the core's request to read
// entries from disk, and a Span is its result.
//
// newHarness(t, id, membership, terms...) creates a log with the membership at index 1, followed by one command for
// each of the terms. commands(index, terms...) likewise returns one command for each term, starting after index.
// h.wantRefused checks the reasons of all rejections so far, so without arguments it checks that there were none.

// TestTakeFillsInflightWindow checks that one Take sends as many appends as MaxInflightMessages allows.
func TestTakeFillsInflightWindow(t *testing.T) {
	// With MaxAppendBytes 1, each of the five proposals needs an append of its own.
	h := harnessOf(t, Config{ID: 1, MaxAppendBytes: 1, MaxInflightMessages: 3}, Restored{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: []Entry{sealed(1, 1, EntryMembership, voters(2).AppendTo(nil))},
	})
	h.winElection()
	h.ack(2)
	var ps []Proposal
	for i := range 5 {
		ps = append(ps, Proposal{Ref: uint64(i), Payload: []byte("x")})
	}

	h.Propose(ps)
	sent := 0
	for _, m := range h.Take().Messages {
		if _, ok := m.Body.(Append); ok {
			sent++
		}
	}

	if sent != 3 {
		t.Errorf("%d appends are sent by one Take, want 3", sent)
	}
}

// TestProposalsAtTheBounds checks that a payload of MaxPayload is accepted and a larger one is rejected.
func TestProposalsAtTheBounds(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()

	h.propose(strings.Repeat("x", MaxPayload+1))
	h.wantRefused(RefusedInvalid)

	h.refused = nil
	h.propose(strings.Repeat("x", MaxPayload))
	h.wantRefused()
}

// TestUncommittedBytesAreLimited checks that the leader rejects proposals once its uncommitted entries have reached
// MaxUncommittedBytes. A payload above that limit is accepted if nothing else is uncommitted.
func TestUncommittedBytesAreLimited(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.cfg.MaxUncommittedBytes = 10
	h.propose("01234567890") // over the limit, but the only uncommitted entry
	h.wantRefused()

	h.propose("a")
	h.wantRefused(RefusedBusy)

	// The commit makes room again. wantRefused lists all rejections so far, so the second one is for "b".
	h.ack(2)
	h.propose("0123456789") // exactly the limit
	h.propose("b")
	h.wantRefused(RefusedBusy, RefusedBusy)
}

// leaderWithTrimmedLog returns a leader that has started to read entries 2 to 5 from disk, because member 3 lacks them
// and they are no longer in memory.
func leaderWithTrimmedLog(t *testing.T) *harness {
	h := newHarness(t, 1, voters(3), 1, 1, 1, 1)
	h.cfg.TailBytes = 1
	h.winElection()
	h.ack(2)
	// The log ends with the no-op at index 6. Applying it drops the entries from memory, and member 3 then reports that
	// its log ends at 1@1.
	h.input(func(core *Core) { core.Applied(6, nil, false) })
	h.step(3, 2, AppendReply{Match: 5, Rejected: true, Hint: Position{1, 1}})
	if len(h.fetches) != 1 || h.fetches[0].To != 3 || h.fetches[0].From != 2 {
		t.Fatalf("fetches %v, want one from 2 on", h.fetches)
	}
	h.takeSent()
	return h
}

// TestFetchedEntriesAreSent checks that entries read from disk are sent once, and only if the peer still needs them.
func TestFetchedEntriesAreSent(t *testing.T) {
	entries := commands(1, 1, 1, 1, 1)
	for name, c := range map[string]struct {
		span        Span
		unknownPeer bool // the entries were read for a peer that is not in the membership
		probeSent   bool // the leader is still waiting for member 3 to answer a probe
		wantAppends int
	}{
		"one entry":        {span: Span{Prev: Position{1, 1}, Entries: entries[:1]}, wantAppends: 1},
		"all entries":      {span: Span{Prev: Position{1, 1}, Entries: entries}, wantAppends: 1},
		"wrong Prev index": {span: Span{Prev: Position{2, 1}, Entries: entries[1:]}},
		"wrong Prev term":  {span: Span{Prev: Position{1, 7}, Entries: entries}},
		"wrong entry term": {span: Span{Prev: Position{1, 1}, Entries: commands(1, 7)}},
		"past the end of the log": {
			span: Span{Prev: Position{1, 1}, Entries: commands(1, slices.Repeat([]Term{1}, 9)...)},
		},
		"for an unknown member":      {span: Span{Prev: Position{1, 1}, Entries: entries}, unknownPeer: true},
		"while a probe is in flight": {span: Span{Prev: Position{1, 1}, Entries: entries}, probeSent: true},
	} {
		h := leaderWithTrimmedLog(t)
		f := Fetch{To: 3}
		if c.unknownPeer {
			f.To = 9
		}
		if c.probeSent {
			h.peer(3).probeSent = true
		}

		h.input(func(core *Core) { core.Fetched(f, c.span) })
		if n := len(sentTo[Append](h, 3)); n != c.wantAppends {
			t.Errorf("%s: sent %d appends, want %d", name, n, c.wantAppends)
		}

		h.takeSent()
		h.input(func(core *Core) { core.Fetched(f, c.span) }) // deliver the same result again
		if n := len(sentTo[Append](h, 3)); n != 0 {
			t.Errorf("%s: sent %d appends for a duplicate result, want 0", name, n)
		}
	}
}

// TestFullFollowerAcknowledgesWhatItHas checks that a follower with a full disk ignores new commands, but still
// acknowledges a repeated append, because the first ack may have been lost.
func TestFullFollowerAcknowledgesWhatItHas(t *testing.T) {
	h := newHarness(t, 1, voters(3), 1)
	h.ReportSpace(Space{Out: true})

	// The member already has entry 2, but not entry 3. Only the first append is answered.
	h.step(2, 1, Append{Prev: Position{1, 1}, Entries: commands(1, 1)})
	h.step(2, 1, Append{Prev: Position{2, 1}, Entries: commands(2, 1)})
	if got := onlySent[AppendReply](h, 2); got.Match != 2 {
		t.Errorf("acknowledges up to %d, want 2", got.Match)
	}
}

// TestEmptyFetchStartsSnapshot checks that a peer gets a snapshot if the entries that it needs were compacted.
func TestEmptyFetchStartsSnapshot(t *testing.T) {
	h := leaderWithTrimmedLog(t)
	h.input(func(core *Core) { core.Fetched(Fetch{To: 3}, Span{}) })
	requireSlice(t, "snapshot receivers", h.streams, 3)
	requireEqual(t, "replication mode", h.peer(3).mode, ModeSnapshot)
}

// TestFetchIsAskedOnce checks that no second disk read starts while entries are being read for a peer.
func TestFetchIsAskedOnce(t *testing.T) {
	h := leaderWithTrimmedLog(t)
	h.step(3, 2, HeartbeatReply{})
	h.tick(3)
	if len(h.fetches) != 1 {
		t.Fatalf("%d fetches, want one", len(h.fetches))
	}
}

// TestBatchesHaveNoSpareCapacity checks that appending to a batch's entries cannot overwrite later entries in the log.
func TestBatchesHaveNoSpareCapacity(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.holdWrites = true
	for range 5 {
		h.propose("a")
	}
	for _, b := range h.batches {
		if cap(b.Entries) != len(b.Entries) {
			t.Fatalf("capacity of a batch = %d, want its length %d", cap(b.Entries), len(b.Entries))
		}
	}
}

// TestIgnoredAppendsAreRequestedAgain checks that a follower that ignored appends during an apply backlog requests them
// once when the backlog ends, and that the leader resends them without waiting for a tick.
func TestIgnoredAppendsAreRequestedAgain(t *testing.T) {
	// Replicate the leader's no-op, so that the leader streams to the follower.
	leader := newHarness(t, 1, voters(3))
	leader.winElection()
	follower := newHarness(t, 2, voters(3))
	term := leader.hard.Term
	follower.step(1, term, Append{Prev: Position{1, 1}, Entries: leader.log.between(2, 2)})
	leader.ack(2)
	follower.takeSent()

	follower.Backlogged(true)
	leader.propose("ignored")
	follower.step(1, term, onlySent[Append](leader, 2))
	leader.takeSent()
	if sent := follower.takeSent(); len(sent) > 0 {
		t.Fatalf("a backlogged follower sent %v, want nothing", sent)
	}

	// The end of the backlog is reported twice, but must cause only one rejection, which makes the leader resend.
	for range 2 {
		follower.input(func(core *Core) { core.Backlogged(false) })
	}
	leader.step(2, term, onlySent[AppendReply](follower, 1))
	follower.step(1, term, onlySent[Append](leader, 2))
	if follower.log.last != leader.log.last {
		t.Errorf("the follower's log ends at %v, want %v", follower.log.last, leader.log.last)
	}
}
