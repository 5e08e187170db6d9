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
// recorded outputs. The simulated disk and applier complete their work immediately, unless slow is set.
type harness struct {
	*Core
	t            testing.TB
	slow         bool // if set, writes complete only when flush is called
	seq          uint64
	batches      []Batch   // writes that are not durable yet
	afterPersist []Message // messages that are waiting for those writes
	disk         node      // the durable state
	sent         []Message // messages sent since the last call of takeSent
	applied      []Entry
	reads        []ReadGrant
	accepted     []Accepted
	refused      []Refused
	fetches      []Fetch
	streams      []MemberID
	removed      bool
	events       []Event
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

// sealed returns an entry with a valid checksum.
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
	l := &harness{Core: c, t: t, disk: node{disk: r}}
	l.run()
	return l
}

// step delivers a message from a peer, and processes the resulting output.
func (l *harness) step(from MemberID, term Term, b Body) {
	l.t.Helper()
	if err := l.Step(Message{
		From:            from,
		To:              l.cfg.ID,
		FromIncarnation: 1,
		Term:            term,
		Body:            b,
	}); err != nil {
		l.t.Fatalf("Step(%T from member %d): %v", b, uint64(from), err)
	}
	l.run()
}

// input calls a method of the core, and processes the resulting output.
func (l *harness) input(pass func(*Core)) {
	pass(l.Core)
	l.run()
}

func (l *harness) tick(n int) {
	for range n {
		l.Tick()
		l.run()
	}
}

// fireElectionTimer ticks until the election timer fires.
func (l *harness) fireElectionTimer() { l.tick(l.timeout - l.elapsed) }

// run records the core's output until the core is idle.
func (l *harness) run() {
	for {
		out := l.Take()
		l.sent = append(l.sent, out.Messages...)
		l.afterPersist = append(l.afterPersist, out.MessagesAfterPersist...)
		l.seq = max(l.seq, out.Persist.Seq)
		l.batches = append(l.batches, out.Persist)
		l.applied = append(l.applied, out.Commit...)
		l.reads = append(l.reads, out.Reads...)
		l.accepted = append(l.accepted, out.Accepted...)
		l.refused = append(l.refused, out.Refused...)
		l.fetches = append(l.fetches, out.Fetches...)
		l.streams = append(l.streams, out.Snapshots...)
		l.events = append(l.events, out.Events...)
		l.removed = l.removed || out.Removed
		if len(out.Commit) > 0 {
			l.Core.Applied(out.Commit[len(out.Commit)-1].Index, nil, false)
		}

		if !l.slow && (!out.Persist.Empty() || len(l.afterPersist) > 0) {
			l.flush()
			continue
		}
		if len(out.Commit)+len(out.Messages) == 0 {
			return
		}
	}
}

// flush makes all queued batches durable.
func (l *harness) flush() {
	for _, b := range l.batches {
		l.disk.write(b)
	}
	l.sent = append(l.sent, l.afterPersist...)
	l.afterPersist, l.batches = nil, nil
	l.Persisted(l.seq)
	if l.slow {
		l.run()
	}
}

// restart returns a new harness for the same member after a power failure. All unflushed writes are lost.
func (l *harness) restart() *harness {
	l.t.Helper()
	r := l.disk.disk
	r.Applied = r.LogStart.Position.Index
	return harnessOf(l.t, Config{ID: l.cfg.ID}, r)
}

// takeSent returns the messages that were sent since the last call.
func (l *harness) takeSent() []Message {
	sent := l.sent
	l.sent = nil
	return sent
}

// sentTo returns the messages of type B that were sent to a member since the last call to takeSent, in order.
func sentTo[B Body](l *harness, to MemberID) []B {
	var found []B
	for _, m := range l.sent {
		if b, ok := m.Body.(B); ok && m.To == to {
			found = append(found, b)
		}
	}
	return found
}

// onlySent is like sentTo, but fails the test unless there is exactly one such message.
func onlySent[B Body](l *harness, to MemberID) B {
	l.t.Helper()
	found := sentTo[B](l, to)
	if len(found) != 1 {
		var none B
		l.t.Fatalf("sent %d %T messages to member %d, want 1; all messages: %v", len(found), none, uint64(to), l.sent)
	}
	return found[0]
}

func (l *harness) wantRole(r Role, term Term) {
	l.t.Helper()
	if l.role != r || l.hard.Term != term {
		l.t.Fatalf("role = %v in term %d, want %v in term %d", l.role, l.hard.Term, r, term)
	}
}

// wantRefused stops the test unless the requests rejected so far had exactly the given reasons.
func (l *harness) wantRefused(want ...Refusal) {
	l.t.Helper()
	var gotNames, wantNames []string
	for _, r := range l.refused {
		gotNames = append(gotNames, refusals[r.Reason])
	}
	for _, reason := range want {
		wantNames = append(wantNames, refusals[reason])
	}
	requireSlice(l.t, "reasons of rejected requests", gotNames, wantNames...)
}

// campaign makes the member a candidate: its election timer fires, and all other voters grant their pre-votes.
func (l *harness) campaign() {
	l.t.Helper()
	l.fireElectionTimer()
	if l.role == RolePreCandidate {
		l.grantVotes(true)
	}
}

// lead makes the member the leader by granting it all votes. The member appends its no-op, which is not committed yet.
func (l *harness) lead() {
	l.t.Helper()
	l.campaign()
	if l.role == RoleCandidate {
		l.grantVotes(false)
	}
	if l.role != RoleLeader {
		l.t.Fatalf("role after receiving all votes = %v, want leader", l.role)
	}
	l.takeSent()
}

// grantVotes answers the current campaign with the votes of all voters.
func (l *harness) grantVotes(pre bool) {
	term, campaign := l.hard.Term, l.Core.campaign
	if pre {
		term++
	}
	for _, x := range l.log.config().membership.Members {
		if x.ID != l.cfg.ID && l.voters.Has(x.ID) && l.role != RoleLeader {
			l.step(x.ID, term, VoteReply{Pre: pre, Granted: true, Campaign: campaign})
		}
	}
}

// makeFollower makes the member a follower of the leader of a term.
func (l *harness) makeFollower(leader MemberID, term Term) {
	l.t.Helper()
	l.step(leader, term, Heartbeat{})
	l.wantRole(RoleFollower, term)
	l.takeSent()
}

// ack makes each given peer acknowledge the leader's whole log.
func (l *harness) ack(from ...MemberID) {
	l.t.Helper()
	for _, id := range from {
		l.step(id, l.hard.Term, AppendReply{Match: l.log.last.Index})
	}
}

func (l *harness) propose(payload string) {
	l.t.Helper()
	l.input(func(core *Core) { core.Propose([]Proposal{{Ref: 1, Payload: []byte(payload)}}) })
}
