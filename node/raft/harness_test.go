package raft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// checkEqual reports an error if got differs from want. what describes the value that is being checked.
func checkEqual[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

// requireEqual is like checkEqual, but stops the test.
func requireEqual[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s = %+v, want %+v", what, got, want)
	}
}

// requireSlice stops the test unless got consists of exactly the wanted elements.
func requireSlice[T comparable](t testing.TB, what string, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s = %+v, want %+v", what, got, want)
	}
}

// indexesOf returns the index of each entry.
func indexesOf(entries []Entry) []Index {
	var indexes []Index
	for _, e := range entries {
		indexes = append(indexes, e.Index)
	}
	return indexes
}

// harness runs a single Core. A test plays the role of the peers by passing in messages one at a time, and inspects the
// recorded outputs. The simulated disk and applier complete their work immediately, unless holdWrites is set. The
// harness only records requests for disk reads and snapshots, so a test must answer them itself.
//
// Calling a method of the embedded Core directly leaves its output pending. Use step or input to process the output
// too.
type harness struct {
	*Core
	t            testing.TB
	holdWrites   bool      // if set, writes complete only when flush is called
	seq          uint64    // sequence number of the newest batch
	batches      []Batch   // writes that are not durable yet
	afterPersist []Message // messages that are waiting for those writes
	disk         node      // the durable state
	sent         []Message // messages sent since the last call of takeSent

	// The remaining fields accumulate the core's outputs.
	applied  []Entry
	reads    []ReadGrant
	accepted []Accepted
	refused  []Refused
	fetches  []Fetch    // requests to read entries from disk
	streams  []MemberID // the receiver of each snapshot that was started
	removed  bool
	events   []Event
}

// membershipOf returns a membership in which members 1, 2, ... have the given suffrages.
func membershipOf(of ...Suffrage) Membership {
	var m Membership
	for i, s := range of {
		m.Members = append(m.Members, Member{ID: MemberID(i + 1), Suffrage: s})
	}
	return m
}

// voters returns a membership of n voters.
func voters(n int) Membership { return membershipOf(slices.Repeat([]Suffrage{SuffrageVoter}, n)...) }

// sealed returns an entry with a valid checksum, which Entry.Seal computes.
func sealed(index Index, term Term, kind EntryKind, payload []byte) Entry {
	e := Entry{Index: index, Term: term, Kind: kind, Payload: payload}
	e.Seal()
	return e
}

// commands returns one command entry for each given term, at consecutive indexes starting at after+1.
func commands(after Index, terms ...Term) []Entry {
	var entries []Entry
	for i, t := range terms {
		entries = append(entries,
			sealed(after+1+Index(i), t, EntryCommand, fmt.Appendf(nil, "c%d", after+1+Index(i))))
	}
	return entries
}

// newHarness returns a harness for member id. Its log holds m as the committed entry 1@1 (index 1, term 1), followed by
// one uncommitted command for each given term.
func newHarness(t testing.TB, id MemberID, m Membership, terms ...Term) *harness {
	t.Helper()
	entries := append([]Entry{sealed(1, 1, EntryMembership, m.AppendTo(nil))}, commands(1, terms...)...)
	return harnessOf(t, Config{ID: id}, Restored{
		Hard:    HardState{Term: entries[len(entries)-1].Term, Commit: 1},
		Entries: entries,
	})
}

// harnessOf returns a harness for a member with the given configuration and restored state.
func harnessOf(t testing.TB, cfg Config, r Restored) *harness {
	t.Helper()
	cfg.Incarnation, cfg.Rand = 1, rand.New(rand.NewPCG(1, uint64(cfg.ID)))
	c, err := New(cfg, r)
	if err != nil {
		t.Fatal(err)
	}
	h := &harness{Core: c, t: t, disk: node{disk: r}}
	h.run()
	return h
}

// step delivers a message from a peer, and processes the resulting output.
func (h *harness) step(from MemberID, term Term, b Body) {
	h.t.Helper()
	if err := h.Step(Message{
		From:            from,
		To:              h.cfg.ID,
		FromIncarnation: 1,
		Term:            term,
		Body:            b,
	}); err != nil {
		h.t.Fatalf("Step(%T from member %d): %v", b, uint64(from), err)
	}
	h.run()
}

// input calls a method of the core, and processes the resulting output.
func (h *harness) input(pass func(*Core)) {
	pass(h.Core)
	h.run()
}

func (h *harness) tick(n int) {
	for range n {
		h.Tick()
		h.run()
	}
}

// fireElectionTimer ticks until the election timer fires.
func (h *harness) fireElectionTimer() { h.tick(h.timeout - h.elapsed) }

// run records the core's output, applies committed entries and completes writes, until the core is idle.
func (h *harness) run() {
	for {
		out := h.Take()
		h.sent = append(h.sent, out.Messages...)
		h.afterPersist = append(h.afterPersist, out.MessagesAfterPersist...)
		h.seq = max(h.seq, out.Persist.Seq)
		h.batches = append(h.batches, out.Persist)
		h.applied = append(h.applied, out.Commit...)
		h.reads = append(h.reads, out.Reads...)
		h.accepted = append(h.accepted, out.Accepted...)
		h.refused = append(h.refused, out.Refused...)
		h.fetches = append(h.fetches, out.Fetches...)
		h.streams = append(h.streams, out.Snapshots...)
		h.events = append(h.events, out.Events...)
		h.removed = h.removed || out.Removed
		if len(out.Commit) > 0 {
			h.Core.Applied(out.Commit[len(out.Commit)-1].Index, nil, false)
		}

		if !h.holdWrites && (!out.Persist.Empty() || len(h.afterPersist) > 0) {
			h.flush()
			continue
		}
		if len(out.Commit)+len(out.Messages) == 0 {
			return
		}
	}
}

// flush makes all queued batches durable, and sends the messages that were waiting for them.
func (h *harness) flush() {
	for _, b := range h.batches {
		h.disk.write(b)
	}
	h.sent = append(h.sent, h.afterPersist...)
	h.afterPersist, h.batches = nil, nil
	h.Persisted(h.seq)
	// Without holdWrites the caller is run, which continues by itself.
	if h.holdWrites {
		h.run()
	}
}

// restart returns a new harness for the same member after a power failure. All unflushed writes are lost.
func (h *harness) restart() *harness {
	h.t.Helper()
	r := h.disk.disk
	r.Applied = r.LogStart.Position.Index
	return harnessOf(h.t, Config{ID: h.cfg.ID}, r)
}

// takeSent returns the messages that were sent since the last call.
func (h *harness) takeSent() []Message {
	sent := h.sent
	h.sent = nil
	return sent
}

// sentTo returns the messages of type B that were sent to a member since the last call to takeSent, in order.
func sentTo[B Body](h *harness, to MemberID) []B {
	var found []B
	for _, m := range h.sent {
		if b, ok := m.Body.(B); ok && m.To == to {
			found = append(found, b)
		}
	}
	return found
}

// onlySent is like sentTo, but fails the test unless there is exactly one such message.
func onlySent[B Body](h *harness, to MemberID) B {
	h.t.Helper()
	found := sentTo[B](h, to)
	if len(found) != 1 {
		var none B
		h.t.Fatalf("sent %d %T messages to member %d, want 1; all messages: %v", len(found), none, uint64(to), h.sent)
	}
	return found[0]
}

func (h *harness) wantRole(r Role, term Term) {
	h.t.Helper()
	if h.role != r || h.hard.Term != term {
		h.t.Fatalf("role = %v in term %d, want %v in term %d", h.role, h.hard.Term, r, term)
	}
}

// wantRefused stops the test unless the requests rejected so far had exactly the given reasons.
func (h *harness) wantRefused(want ...Refusal) {
	h.t.Helper()
	var gotNames, wantNames []string
	for _, r := range h.refused {
		gotNames = append(gotNames, refusals[r.Reason])
	}
	for _, reason := range want {
		wantNames = append(wantNames, refusals[reason])
	}
	requireSlice(h.t, "reasons of rejected requests", gotNames, wantNames...)
}

// campaign makes the member a candidate: its election timer fires, and all other voters grant their pre-votes.
func (h *harness) campaign() {
	h.t.Helper()
	h.fireElectionTimer()
	if h.role == RolePreCandidate {
		h.grantVotes(true)
	}
}

// winElection makes the member the leader by granting it all votes. The member appends its no-op, which is not
// committed yet.
func (h *harness) winElection() {
	h.t.Helper()
	h.campaign()
	if h.role == RoleCandidate {
		h.grantVotes(false)
	}
	if h.role != RoleLeader {
		h.t.Fatalf("role after receiving all votes = %v, want leader", h.role)
	}
	h.takeSent()
}

// grantVotes answers the current campaign with the votes of all voters, or with their pre-votes if pre is set.
func (h *harness) grantVotes(pre bool) {
	term, campaign := h.hard.Term, h.Core.campaign
	if pre {
		// A pre-vote is granted for the next term.
		term++
	}
	for _, x := range h.log.config().membership.Members {
		if x.ID != h.cfg.ID && h.voters.Has(x.ID) && h.role != RoleLeader {
			h.step(x.ID, term, VoteReply{Pre: pre, Granted: true, Campaign: campaign})
		}
	}
}

// makeFollower makes the member a follower of the leader of a term.
func (h *harness) makeFollower(leader MemberID, term Term) {
	h.t.Helper()
	h.step(leader, term, Heartbeat{})
	h.wantRole(RoleFollower, term)
	h.takeSent()
}

// ack makes each given peer acknowledge the leader's whole log.
func (h *harness) ack(from ...MemberID) {
	h.t.Helper()
	for _, id := range from {
		h.step(id, h.hard.Term, AppendReply{Match: h.log.last.Index})
	}
}

// propose proposes one command, with the request ID 1.
func (h *harness) propose(payload string) {
	h.t.Helper()
	h.input(func(core *Core) { core.Propose([]Proposal{{Ref: 1, Payload: []byte(payload)}}) })
}
