package raft

import (
	"slices"
	"testing"
)

// Each test checks one statement of the Raft thesis (Ongaro, 2014) that the core relies on, in the order of the thesis.
// Where the core deliberately differs, the test follows the core, and divergence.md gives the reason. Sections 3.10 and
// later are in thesis_extensions_test.go.
//
// The tests drive a single core through a harness (see harness_test.go) and play the role of its peers: h.step(from,
// term, body) delivers a message. Usually the core is member 1 of three voters. Its log begins with the committed
// membership entry 1@1 (index 1, term 1; in code Position{1, 1}), followed by one command for each term that is passed
// to newHarness. For example, newHarness(t, 1, voters(3), 2, 4) has the log 1@1 2@2 3@4, and is in term 4. commands(n,
// terms...) likewise returns one entry for each term, starting at index n+1.
//
// The other helpers are:
//   - h.campaign makes the member a candidate in the next term, and h.winElection makes it the leader.
//   - h.grantVotes(true) grants all pre-votes, and h.grantVotes(false) all real votes.
//   - h.ack(2, 3) makes the members 2 and 3 acknowledge the leader's whole log.
//   - onlySent[B](h, 2) returns the only message of type B that was sent to member 2 since h.takeSent.
//   - h.holdWrites keeps writes from becoming durable until h.flush. h.restart returns a copy without those writes.

// ---- Figure 3.1, AppendEntries: receiver

// 1. Reply false if term < currentTerm.
func TestFigure31AppendOfALowerTermIsRejected(t *testing.T) {
	h := newHarness(t, 1, voters(3), 4)
	h.step(2, 3, Append{Prev: Position{1, 1}, Entries: commands(1, 3, 3)})
	checkEqual(t, "append rejected", onlySent[AppendReply](h, 2).Rejected, true)
	checkEqual(t, "term of the reply", h.sent[0].Term, 4)
	checkEqual(t, "last position", h.log.last, Position{2, 4})
	checkEqual(t, "leader", h.leader, 0)
}

// 2. Reply false if the log has no entry at prevLogIndex whose term matches prevLogTerm.
func TestFigure31AppendMustFollowTheLog(t *testing.T) {
	// The log ends at 3@4, so the first position has the wrong term, and the others are beyond the end.
	for _, prev := range []Position{{3, 5}, {4, 4}, {9, 5}} {
		h := newHarness(t, 1, voters(3), 4, 4)
		h.step(2, 5, Append{Prev: prev, Entries: commands(prev.Index, 5)})
		if r := onlySent[AppendReply](h, 2); !r.Rejected || r.Match != prev.Index {
			t.Errorf("prev %v: reply = %+v, want a rejection of that index", prev, r)
		}
		if h.log.last != (Position{3, 4}) {
			t.Errorf("prev %v: last position = %v, want 3@4", prev, h.log.last)
		}
	}
}

// 3. An existing entry that conflicts with a new one is deleted, with all that follow it.
// 4. Entries not already in the log are appended.
func TestFigure31ConflictsAreReplaced(t *testing.T) {
	// The member's log is 1@1 2@2 3@2 4@3.
	for _, c := range []struct {
		name string
		prev Position
		sent []Term
		want []Term // terms of the log after 1@1
	}{
		{"nothing new", Position{1, 1}, []Term{2, 2}, []Term{2, 2, 3}},
		{"heartbeat in the middle", Position{2, 2}, nil, []Term{2, 2, 3}},
		{"one more", Position{4, 3}, []Term{4}, []Term{2, 2, 3, 4}},
		{"overlap and one more", Position{2, 2}, []Term{2, 3, 4}, []Term{2, 2, 3, 4}},
		{"conflict at the end", Position{3, 2}, []Term{4}, []Term{2, 2, 4}},
		{"conflict in the middle", Position{2, 2}, []Term{4}, []Term{2, 4}},
		{"conflict from the start", Position{1, 1}, []Term{4, 4, 4, 4}, []Term{4, 4, 4, 4}},
	} {
		h := newHarness(t, 1, voters(3), 2, 2, 3)
		h.step(2, 4, Append{Prev: c.prev, Entries: commands(c.prev.Index, c.sent...)})
		if r := onlySent[AppendReply](h, 2); r.Rejected || r.Match != c.prev.Index+Index(len(c.sent)) {
			t.Errorf("%s: reply = %+v, want an ack of the last entry sent", c.name, r)
		}

		var got []Term
		for _, e := range h.log.entries[1:] {
			got = append(got, e.Term)
		}

		if !slices.Equal(got, c.want) {
			t.Errorf("%s: terms %v, want %v", c.name, got, c.want)
		}
		if last := h.disk.disk.Entries[len(h.disk.disk.Entries)-1]; last.Position() != h.log.last {
			t.Errorf("%s: last position on disk = %v, want %v", c.name, last.Position(), h.log.last)
		}
	}
}

// 5. commitIndex becomes the lesser of leaderCommit and the index of the last new entry, never less.
func TestFigure31CommitFollowsTheLeader(t *testing.T) {
	// The member's log is 1@1 2@2 3@2, of which entry 1 is committed.
	for name, c := range map[string]struct {
		prev         Position
		entries      int // number of entries in the append
		leaderCommit Index
		want         Index
	}{
		"leaderCommit at the new entry":     {prev: Position{3, 2}, entries: 1, leaderCommit: 4, want: 4},
		"leaderCommit before the new entry": {prev: Position{3, 2}, entries: 1, leaderCommit: 3, want: 3},
		"leaderCommit after the new entry":  {prev: Position{3, 2}, entries: 1, leaderCommit: 9, want: 4},
		"3@2 may still conflict":            {prev: Position{2, 2}, entries: 0, leaderCommit: 9, want: 2},
		"the append confirms 3@2":           {prev: Position{2, 2}, entries: 1, leaderCommit: 9, want: 3},
		"the commit index never decreases":  {prev: Position{1, 1}, entries: 0, leaderCommit: 0, want: 1},
	} {
		h := newHarness(t, 1, voters(3), 2, 2)
		h.step(2, 2, Append{
			Prev:    c.prev,
			Commit:  c.leaderCommit,
			Entries: commands(c.prev.Index, slices.Repeat([]Term{2}, c.entries)...),
		})
		checkEqual(t, name+": commit index", h.commit, c.want)
	}
}

// ---- Figure 3.1, RequestVote: receiver

// 1. Reply false if term < currentTerm.
func TestFigure31VoteOfALowerTermIsRefused(t *testing.T) {
	h := newHarness(t, 1, voters(3), 4)
	h.step(2, 3, VoteRequest{Last: Position{9, 9}})
	checkEqual(t, "vote granted", onlySent[VoteReply](h, 2).Granted, false)
	checkEqual(t, "term of the reply", h.sent[0].Term, 4)
}

// 2. Grant if votedFor is null or the candidate, and the candidate's log is at least as up to date (§3.6.1).
func TestFigure31OneVoteInATerm(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	for _, request := range []struct {
		from    MemberID
		granted bool
	}{{2, true}, {2, true}, {3, false}, {2, true}} {
		h.takeSent()
		h.step(request.from, 5, VoteRequest{Last: h.log.last})
		if r := onlySent[VoteReply](h, request.from); r.Granted != request.granted {
			t.Errorf("asked by %d: granted %v, want %v", uint64(request.from), r.Granted, request.granted)
		}
	}

	h.takeSent()
	h.step(3, 6, VoteRequest{Last: h.log.last})
	checkEqual(t, "vote in a new term granted", onlySent[VoteReply](h, 3).Granted, true)
}

// ---- Figure 3.1, rules for servers

// All servers: everything up to commitIndex is applied, in order, each once.
func TestFigure31CommittedIsAppliedInOrder(t *testing.T) {
	h := newHarness(t, 1, voters(3), 2, 2, 2)
	h.applied = nil
	for _, commit := range []Index{2, 2, 4, 3} {
		h.step(2, 2, Append{Prev: Position{4, 2}, Commit: commit})
	}

	requireSlice(t, "applied entries", indexesOf(h.applied), 2, 3, 4)
}

// All servers: an RPC with a higher term makes a server a follower in that term (§3.3). message_table_test.go lists the
// messages to which this applies. This test also checks that the new term is persisted.
func TestFigure31HigherTermMakesAFollower(t *testing.T) {
	for _, role := range []Role{RoleFollower, RolePreCandidate, RoleCandidate, RoleLeader} {
		h := harnessInRole(t, role)
		h.step(3, 8, Append{Prev: h.log.last})
		h.wantRole(RoleFollower, 8)
		checkEqual(t, role.String()+": leader", h.leader, 3)
		checkEqual(t, role.String()+": durable term", h.disk.disk.Hard.Term, 8)
		checkEqual(t, role.String()+": vote", h.hard.Vote, 0)
	}
}

// Followers: a follower starts an election if an election timeout passes in which it neither receives AppendEntries nor
// grants a vote. Either event resets the timer (§3.4).
func TestFigure31FollowerTimesOut(t *testing.T) {
	for name, receive := range map[string]func(h *harness){
		"append":       func(h *harness) { h.step(2, 1, Append{Prev: h.log.last}) },
		"heartbeat":    func(h *harness) { h.step(2, 1, Heartbeat{}) },
		"granted vote": func(h *harness) { h.step(2, 1, VoteRequest{Last: h.log.last}) },
	} {
		h := newHarness(t, 1, voters(3))
		h.tick(h.timeout - 1)
		receive(h)
		h.wantRole(RoleFollower, 1)
		if h.elapsed != 0 {
			t.Errorf("%s: the election timer is at %d ticks, want 0", name, h.elapsed)
		}
		h.fireElectionTimer()
		h.wantRole(RolePreCandidate, 1)
	}

	// A denied vote does not reset the timer.
	h := newHarness(t, 1, voters(3), 4)
	h.tick(3)
	h.step(2, 4, VoteRequest{Last: Position{1, 1}}) // refused: not up to date
	checkEqual(t, "election timer after denying a vote", h.elapsed, 3)
}

// Candidates: on conversion, the term grows by one, the server votes for itself, the timer restarts, and all others get
// a vote request. Term and vote are durable before the requests are sent.
func TestFigure31CandidateAsksForVotes(t *testing.T) {
	h := newHarness(t, 1, voters(5), 2)
	h.fireElectionTimer()
	h.holdWrites = true
	h.takeSent()
	h.grantVotes(true)
	h.wantRole(RoleCandidate, 3)
	checkEqual(t, "messages sent before the term and vote are durable", len(h.takeSent()), 0)

	h.flush()
	for id := MemberID(2); id <= 5; id++ {
		if req := onlySent[VoteRequest](h, id); req.Pre || req.Last != (Position{2, 2}) {
			t.Errorf("the request to %d is %+v, want its last position 2@2", uint64(id), req)
		}
	}

	checkEqual(t, "durable term", h.disk.disk.Hard.Term, 3)
	checkEqual(t, "durable vote", h.disk.disk.Hard.Vote, 1)
	checkEqual(t, "election timer", h.elapsed, 0)
}

// Candidates: a candidate becomes the leader with the votes of a majority. Only each member's first reply counts
// (§3.4).
func TestFigure31MajorityWins(t *testing.T) {
	// The member is one of five voters, and votes for itself. The denials arrive before the grants.
	for name, c := range map[string]struct {
		yes, no []MemberID
		want    Role
	}{
		"no replies":                 {want: RoleCandidate},
		"one grant":                  {yes: []MemberID{2}, want: RoleCandidate},
		"one grant, repeated":        {yes: []MemberID{2, 2, 2}, want: RoleCandidate},
		"two grants":                 {yes: []MemberID{2, 3}, want: RoleLeader},
		"two grants and two denials": {yes: []MemberID{2, 3}, no: []MemberID{4, 5}, want: RoleLeader},
		"two denials":                {no: []MemberID{2, 3}, want: RoleCandidate},
		"three denials":              {no: []MemberID{2, 3, 4}, want: RoleFollower},
		"grants after three denials": {yes: []MemberID{3, 4}, no: []MemberID{3, 4, 5}, want: RoleFollower},
	} {
		h := newHarness(t, 1, voters(5))
		h.campaign()
		for _, id := range c.no {
			h.step(id, 2, VoteReply{Campaign: h.Core.campaign})
		}
		for _, id := range c.yes {
			h.step(id, 2, VoteReply{Granted: true, Campaign: h.Core.campaign})
		}
		checkEqual(t, name+": role", h.role, c.want)
	}
}

// Candidates: AppendEntries from the leader of the current term makes a candidate a follower (§3.4).
func TestFigure31CandidateYieldsToTheLeader(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.campaign()
	h.step(3, 2, Append{Prev: h.log.last})
	h.wantRole(RoleFollower, 2)
	checkEqual(t, "leader", h.leader, 3)
}

// Candidates: an election timeout without an outcome starts a new election (here: with its pre-votes).
func TestFigure31CandidateTriesAgain(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.campaign()
	first := h.Core.campaign
	h.campaign()
	h.wantRole(RoleCandidate, 3)
	h.step(2, 3, VoteReply{Granted: true, Campaign: first})
	h.wantRole(RoleCandidate, 3) // a reply to the first election does not count
}

// Leaders: after the election they send an append to all others at once (here with the no-op), and heartbeats in idle
// periods, before an election timeout can pass.
func TestFigure31LeaderSendsHeartbeats(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.campaign()
	h.takeSent()
	h.grantVotes(false)

	for id := MemberID(2); id <= 3; id++ {
		if a := onlySent[Append](h, id); len(a.Entries) != 1 || a.Entries[0].Kind != EntryNoop {
			t.Errorf("%d first receives %+v, want the no-op", uint64(id), a)
		}
	}

	h.ack(2, 3)
	h.takeSent()
	h.tick(h.cfg.ElectionTicks - 1)
	if n, want := len(sentTo[Heartbeat](h, 2)), (h.cfg.ElectionTicks-1)/h.cfg.HeartbeatTicks; n < want {
		t.Errorf("sent %d heartbeats in %d ticks, want at least %d", n, h.cfg.ElectionTicks-1, want)
	}
}

// Leaders: a client's command is appended to the log and sent to all. A follower gets everything from nextIndex on.
func TestFigure31CommandsAreReplicated(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.takeSent()
	h.propose("a")
	for id := MemberID(2); id <= 3; id++ {
		a := onlySent[Append](h, id)
		if a.Prev != (Position{2, 2}) || len(a.Entries) != 1 || string(a.Entries[0].Payload) != "a" {
			t.Errorf("append to member %d = %+v, want the command after 2@2", uint64(id), a)
		}
	}
}

// Leaders: an acknowledgement raises nextIndex and matchIndex. A rejection lowers nextIndex, and the leader retries
// until it succeeds (§3.5).
func TestFigure31NextIndexFindsTheLog(t *testing.T) {
	h := newHarness(t, 1, voters(3), 1, 1, 1, 1)
	h.winElection() // the no-op is 6@2

	// Member 3 has only entry 1, and rejects every append that does not follow that entry.
	prev := Position{h.peer(3).next - 1, 1} // of the first append, which winElection has discarded
	for rejections := 0; prev.Index > 1; rejections++ {
		if rejections > 5 {
			t.Fatalf("after %d rejections the leader probes at %v, want index 1", rejections, prev)
		}

		h.step(3, 2, AppendReply{Match: prev.Index, Rejected: true, Hint: Position{1, 1}})
		prev = onlySent[Append](h, 3).Prev
		h.takeSent()
	}

	h.step(3, 2, AppendReply{Match: 6})
	checkEqual(t, "match index", h.peer(3).match, 6)
	checkEqual(t, "next index", h.peer(3).next, 7)
}

// Leaders: an index N is committed if a majority holds it and log[N].term == currentTerm. An entry from an earlier term
// is committed only together with an entry from the current term, no matter how many members hold it (§3.6.2).
func TestFigure31CommitOnlyTheOwnTerm(t *testing.T) {
	h := newHarness(t, 1, voters(3), 1, 1)
	h.winElection() // the no-op is 4@2
	h.step(2, 2, AppendReply{Match: 3})
	h.step(3, 2, AppendReply{Match: 3})
	requireEqual(t, "commit index when a majority holds only entries of term 1", h.commit, 1)
	h.step(2, 2, AppendReply{Match: 4})
	requireEqual(t, "commit index when a majority holds the no-op", h.commit, 4)
}

// ---- §3.3 to §3.8

// §3.4: timeouts are spread over [1, 2) times the base, so that split votes are rare.
func TestSection34TimeoutsAreSpread(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	seen := map[int]bool{}
	for range 1000 {
		h.resetElectionTimer()
		seen[h.timeout] = true
		if h.timeout < h.cfg.ElectionTicks || h.timeout >= 2*h.cfg.ElectionTicks {
			t.Fatalf("timeout of %d ticks, want [%d, %d)", h.timeout, h.cfg.ElectionTicks, 2*h.cfg.ElectionTicks)
		}
	}

	if len(seen) != h.cfg.ElectionTicks {
		t.Errorf("%d different timeouts, want %d", len(seen), h.cfg.ElectionTicks)
	}
}

// §3.5: appends are idempotent. A late or duplicated one never shortens a log.
func TestSection35AppendsAreIdempotent(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	first := Append{Prev: Position{1, 1}, Entries: commands(1, 2, 2)}
	h.step(2, 2, first)
	h.step(2, 2, Append{Prev: Position{3, 2}, Entries: commands(3, 2)})
	for range 2 {
		h.step(2, 2, first)
		if h.log.last != (Position{4, 2}) {
			t.Fatalf("log ends at %v after an old append, want 4@2", h.log.last)
		}
	}
}

// §3.5: after a rejection the leader finds the matching position with at most one probe for each differing term.
func TestSection35HintsSkipTerms(t *testing.T) {
	// terms returns runs[0] entries of term 2, followed by runs[1] entries of term 3, and so on.
	terms := func(runs ...int) (all []Term) {
		for i, n := range runs {
			all = append(all, slices.Repeat([]Term{Term(i + 2)}, n)...)
		}
		return all
	}

	leader := newHarness(t, 1, voters(3), terms(30, 0, 30, 0, 30)...)   // terms 2, 4, 6
	follower := newHarness(t, 2, voters(3), terms(20, 40, 0, 40, 0)...) // terms 2, 3, 5
	leader.campaign()
	leader.grantVotes(false)
	questions := 0

	// Exchange messages until the follower has the leader's no-op. The logs differ in 80 entries, but in only a few
	// terms.
	for follower.log.last.Term != leader.hard.Term {
		questions++
		if questions > 4 {
			t.Fatalf("the leader sent %d probes, want at most 4", questions)
		}

		for _, m := range leader.takeSent() {
			if _, ok := m.Body.(Append); ok && m.To == 2 {
				follower.step(1, m.Term, m.Body)
			}
		}

		for _, m := range follower.takeSent() {
			leader.step(2, m.Term, m.Body)
		}
	}
}

// §3.6.1: "up to date" compares the term of the last entry first, then the length.
func TestSection361UpToDate(t *testing.T) {
	// Each case describes the candidate's log, compared with the voter's log.
	for name, c := range map[string]struct {
		last    Position
		granted bool
	}{
		"equal":                     {Position{3, 2}, true},
		"same term, longer":         {Position{4, 2}, true},
		"higher term, shorter":      {Position{2, 3}, true},
		"higher term, much shorter": {Position{1, 3}, true},
		"same term, shorter":        {Position{2, 2}, false},
		"lower term, longer":        {Position{9, 1}, false},
		"empty":                     {Position{0, 0}, false},
	} {
		for _, pre := range []bool{true, false} {
			h := newHarness(t, 1, voters(3), 2, 2) // ends at 3@2
			h.step(2, 5, VoteRequest{Pre: pre, Last: c.last})
			if r := onlySent[VoteReply](h, 2); r.Granted != c.granted {
				t.Errorf("%s (pre-vote: %v): granted = %v, want %v", name, pre, r.Granted, c.granted)
			}
		}
	}
}

// §3.6.2, figure 3.7: an entry of term 2 on a majority is not committed, and a member without it may win. If an entry
// of term 4 after it had been committed, that member could not win.
func TestFigure37OldTermEntryCanBeOverwritten(t *testing.T) {
	// (c) S1 leads term 4. 2@2 is on a majority (S1, S2 and S3), S1's own entry is not.
	s1 := newHarness(t, 1, voters(5), 2)
	// Move S1 to term 3, so that it wins term 4.
	s1.hard.Term, s1.writer.durableHard.Term = 3, 3
	s1.winElection()
	s1.step(2, 4, AppendReply{Match: 2})
	s1.step(3, 4, AppendReply{Match: 2})
	requireEqual(t, "commit index when a majority holds 2@2 in term 4", s1.commit, 1)

	// (d) S5, whose last entry is 2@3, gets the votes of the members whose logs end at 2@2.
	s2 := newHarness(t, 2, voters(5), 2)
	s2.step(5, 5, VoteRequest{Last: Position{2, 3}})
	if !onlySent[VoteReply](s2, 5).Granted {
		t.Fatal("S2 denied its vote to S5, whose log is more up to date; want it granted")
	}

	// (e) A majority that holds the entry of term 4 refuses S5.
	s1.ack(2, 3)
	requireEqual(t, "commit index when a majority holds 3@4", s1.commit, 3)

	s2 = newHarness(t, 2, voters(5), 2, 4)
	s2.step(5, 5, VoteRequest{Last: Position{2, 3}})
	if onlySent[VoteReply](s2, 5).Granted {
		t.Fatal("S2 voted for S5, whose log lacks a committed entry; want the vote denied")
	}
}

// §3.8: term, vote and log survive a restart. Nothing is promised before they are durable.
func TestSection38PromisesAreDurable(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.holdWrites = true
	h.step(2, 5, VoteRequest{Last: h.log.last})
	h.step(2, 5, Append{Prev: h.log.last, Entries: commands(1, 5)})
	if len(h.sent) > 0 {
		t.Fatalf("messages sent before the write completed = %v, want none", h.sent)
	}
	lost := h.restart()
	requireEqual(t, "term after a crash before the write", lost.hard.Term, 1)
	requireEqual(t, "last position after a crash before the write", lost.log.last, Position{1, 1})

	h.flush()
	requireEqual(t, "vote granted", onlySent[VoteReply](h, 2).Granted, true)
	requireEqual(t, "acknowledged index", onlySent[AppendReply](h, 2).Match, 2)

	again := h.restart()
	requireEqual(t, "term after a restart", again.hard.Term, 5)
	requireEqual(t, "vote after a restart", again.hard.Vote, 2)
	requireEqual(t, "last position after a restart", again.log.last, Position{2, 5})

	again.step(3, 5, VoteRequest{Last: Position{9, 5}})
	requireEqual(t, "second vote in term 5 granted after a restart", onlySent[VoteReply](again, 3).Granted, false)
}

// §3.8: a candidate's vote for itself counts once that vote is durable, not when an earlier batch is.
func TestSection38OwnVoteCountsOnceDurable(t *testing.T) {
	h := newHarness(t, 1, voters(2))
	h.holdWrites = true
	h.step(2, 5, VoteRequest{Last: h.log.last}) // batch 1: term 5, vote for 2
	h.step(2, 5, TimeoutNow{})                  // batch 2: term 6, vote for itself
	h.grantVotes(false)
	h.wantRole(RoleCandidate, 6)
	h.input(func(core *Core) { core.Persisted(h.seq - 1) })
	h.wantRole(RoleCandidate, 6)
	h.input(func(core *Core) { core.Persisted(h.seq) })
	h.wantRole(RoleLeader, 6)
}
