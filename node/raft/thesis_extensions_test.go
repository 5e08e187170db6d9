package raft

import (
	"fmt"
	"slices"
	"testing"
)

// These tests continue thesis_test.go. Each checks one statement of the Raft thesis (Ongaro, 2014) about leadership
// transfer, membership changes, snapshots, clients, pre-votes or pipelining.
//
// They drive a single core through a harness (see harness_test.go) and play the role of its peers: h.step(from, term,
// body) delivers a message, and h.ack acknowledges the leader's whole log. 3@2 is the entry with index 3 and term 2. A
// log begins with the membership at 1@1, so a newly elected leader usually leads term 2 and has its no-op at 2@2. The
// first argument of Transfer, ChangeMembership and Read is an arbitrary request ID.

// ---- §3.10, leadership transfer

// The prior leader stops accepting requests, brings the target's log up to date, and then sends TimeoutNow.
func TestSection310TransferSteps(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(3) // 2 lags
	h.takeSent()
	h.input(func(core *Core) { core.Transfer(5, 2) })
	h.propose("a")
	requireEqual(t, "accepted transfers", len(h.accepted), 1)
	h.wantRefused(RefusedTransferring)
	requireEqual(t, "TimeoutNow messages before the target has caught up", len(sentTo[TimeoutNow](h, 2)), 0)

	h.ack(2)
	onlySent[TimeoutNow](h, 2)
}

// The target campaigns at once in a new term, without a pre-vote and although the others have a leader.
func TestSection310TargetCampaigns(t *testing.T) {
	target := newHarness(t, 2, voters(3))
	target.makeFollower(1, 5)
	target.step(1, 5, TimeoutNow{})
	target.wantRole(RoleCandidate, 6)
	req := onlySent[VoteRequest](target, 3)
	other := newHarness(t, 3, voters(3))
	other.makeFollower(1, 5)
	other.step(2, 6, req)
	if !onlySent[VoteReply](other, 2).Granted {
		t.Fatal("a follower of the old leader denied its vote to the transfer target, want it granted")
	}
}

// If the transfer is not over after an election timeout, the prior leader accepts requests again.
func TestSection310TransferIsGivenUp(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(3)
	h.input(func(core *Core) { core.Transfer(5, 2) })

	for range h.cfg.ElectionTicks {
		h.propose("a")
		h.tick(1)
		h.ack(3)
	}

	if n := len(h.refused); n != h.cfg.ElectionTicks {
		t.Fatalf("%d proposals refused in %d ticks, want all", n, h.cfg.ElectionTicks)
	}

	h.propose("b")
	requireEqual(t, "rejected proposals after the transfer timed out", len(h.refused), h.cfg.ElectionTicks)
	requireEqual(t, "payload of the last entry", string(h.log.entries[len(h.log.entries)-1].Payload), "b")
}

// ---- §4, membership

// §4.1: a configuration takes effect as soon as it is in the log, committed or not. If its entry is overwritten, the
// previous configuration applies again.
func TestSection41ConfigurationIsInForceAtOnce(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	five := sealed(2, 2, EntryMembership, voters(5).AppendTo(nil))
	h.step(2, 2, Append{Prev: Position{1, 1}, Entries: []Entry{five}})
	requireEqual(t, "voters after the append", len(h.voters.Incoming), 5)
	requireEqual(t, "commit index", h.commit, 1)
	h.step(3, 3, Append{Prev: Position{1, 1}, Entries: commands(1, 3)})
	requireEqual(t, "voters after the entry was overwritten", len(h.voters.Incoming), 3)
	requireEqual(t, "configuration index", h.configIndex, 1)
}

// §4.1: only one change may be in progress, and none may start before the leader has committed an entry of its own
// term. The second condition fixes the known bug in single-server changes.
func TestSection41OneChangeAtATime(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()

	// request asks the leader to add a learner with an unused ID, and checks the outcome.
	request := func(want Refusal) {
		t.Helper()
		h.refused, h.accepted = nil, nil
		h.input(func(core *Core) {
			core.ChangeMembership(5, Change{AddLearners: []Member{{ID: MemberID(10 + h.log.last.Index)}}})
		})
		if want == NotRefused {
			requireEqual(t, "accepted changes", len(h.accepted), 1)
		} else {
			h.wantRefused(want)
		}
	}

	request(RefusedInFlight) // the no-op is not committed
	h.ack(2)
	request(NotRefused)
	request(RefusedInFlight) // the previous change is not committed
	h.ack(2)
	request(NotRefused)
}

// §4.2.1: a new server must catch up before it counts. A learner is not part of any quorum, and is promoted only when
// it has nearly all entries.
func TestSection421LearnersCountForNothing(t *testing.T) {
	h := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner))
	h.campaign()
	checkEqual(t, "vote requests to a learner", len(sentTo[VoteRequest](h, 4)), 0)

	h.grantVotes(false)
	// The learners' acks would make three of five members, but commit nothing.
	h.ack(4, 5)
	requireEqual(t, "commit index after acks from learners only", h.commit, 1)

	h.ack(2)
	requireEqual(t, "commit index after an ack from a voter", h.commit, 2)

	// Reset the progress of learner 4, and commit entry 3 without it. It then lacks three committed entries, and
	// CaughtUpLag allows only two.
	h.cfg.CaughtUpLag = 2
	h.peer(4).match = 0
	h.propose("a")
	h.ack(2, 5)
	h.input(func(core *Core) { core.ChangeMembership(5, Change{Promote: []MemberID{4, 5}}) })
	h.wantRefused(RefusedLagging)
}

// §4.2.1: a learner never campaigns.
func TestSection421LearnersDoNotCampaign(t *testing.T) {
	learner := newHarness(t, 4, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner))
	learner.tick(100)
	learner.wantRole(RoleFollower, 1)
}

// §4.2: a server answers any candidate's vote request, even if its own log does not list it as a voter, because the
// entry that promoted it may not have arrived yet.
func TestSection42LearnersVote(t *testing.T) {
	for name, m := range map[string]Membership{
		"learner":      membershipOf(SuffrageLearner, SuffrageVoter, SuffrageVoter),
		"not a member": {Members: voters(3).Members[1:]},
	} {
		h := newHarness(t, 1, m)
		h.step(9, 5, VoteRequest{Last: Position{1, 1}}) // 9 is in no membership that this member knows
		if !onlySent[VoteReply](h, 9).Granted {
			t.Errorf("%s: the vote was denied, want it granted", name)
		}
	}
}

// §4.2.2: a leader that removes itself stops counting itself once the new configuration is in its log. It keeps leading
// until that configuration is committed, and then steps down.
func TestSection422LeaderRemovesItself(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.input(func(core *Core) { core.ChangeMembership(5, Change{Remove: []MemberID{1}}) })
	h.ack(2) // with the leader's own copy a majority of {1, 2, 3}, but only one of {2, 3}
	requireEqual(t, "commit index without a majority of the new voters", h.commit, 2)

	h.ack(3) // commits the joint membership; the final one is appended
	requireEqual(t, "commit index with both majorities", h.commit, 3)
	requireEqual(t, "index of the final membership", h.log.last.Index, 4)

	h.ack(2)
	h.wantRole(RoleLeader, 2) // its own copy does not count: 2 alone is no majority of {2, 3}
	requireEqual(t, "commit index after one of two new voters acknowledged", h.commit, 3)

	h.ack(3)
	h.wantRole(RoleFollower, 2)
	requireEqual(t, "commit index after both new voters acknowledged", h.commit, 4)
	requireEqual(t, "Output.Removed", h.removed, true)
}

// §4.2.3: a removed or partitioned server cannot disturb the cluster: a member that has a leader ignores vote requests
// of any term.
func TestSection423DisruptiveServers(t *testing.T) {
	for _, role := range []Role{RoleFollower, RoleLeader} {
		h := harnessInRole(t, role)
		h.tick(1)
		h.takeSent()
		for _, pre := range []bool{true, false} {
			h.step(3, 99, VoteRequest{Pre: pre, Last: Position{99, 98}})
		}
		h.wantRole(role, 5)
		if n := len(sentTo[VoteReply](h, 3)); n != 0 {
			t.Errorf("%v: sent %d replies to a disruptive server, want 0", role, n)
		}
	}
}

// §4.2.3: a follower answers vote requests again once its leader has been silent for the minimum election timeout.
func TestSection423VotesResumeAfterTheTimeout(t *testing.T) {
	h := harnessInRole(t, RoleFollower)
	h.elapsed = h.cfg.ElectionTicks
	h.step(3, 99, VoteRequest{Last: Position{99, 98}})
	if !onlySent[VoteReply](h, 3).Granted {
		t.Error("the vote was denied after the leader was silent for an election timeout, want it granted")
	}
}

// §4.3: while joint, committing entries and winning elections and pre-votes needs majorities of both halves.
func TestSection43BothHalvesDecide(t *testing.T) {
	// {1 2 3} to {1 4 5}
	joint := membershipOf(SuffrageVoter, SuffrageOutgoing, SuffrageOutgoing, SuffrageIncoming, SuffrageIncoming)
	for _, c := range []struct {
		of   []MemberID // the members that reply to member 1
		both bool       // with member 1, they are a majority of both halves
	}{
		{[]MemberID{2}, false}, {[]MemberID{2, 3}, false}, {[]MemberID{4, 5}, false},
		{[]MemberID{2, 4}, true}, {[]MemberID{3, 5}, true}, {[]MemberID{2, 3, 4, 5}, true},
	} {
		h := newHarness(t, 1, joint)
		h.fireElectionTimer()
		for _, id := range c.of {
			h.step(id, 2, VoteReply{Pre: true, Granted: true, Campaign: h.Core.campaign})
		}

		if won := h.role == RoleCandidate; won != c.both {
			t.Errorf("pre-votes of %v: won %v, want %v", c.of, won, c.both)
		}

		h = newHarness(t, 1, joint)
		h.campaign()
		for _, id := range c.of {
			h.step(id, 2, VoteReply{Granted: true, Campaign: h.Core.campaign})
		}

		if won := h.role == RoleLeader; won != c.both {
			t.Errorf("votes of %v: won %v, want %v", c.of, won, c.both)
		}

		h = newHarness(t, 1, joint)
		h.winElection()
		h.ack(c.of...)
		if done := h.commit > 1; done != c.both {
			t.Errorf("acks of %v: committed %v, want %v", c.of, done, c.both)
		}
	}
}

// §4.3: the new configuration is appended only after the joint configuration is committed. Every leader does this,
// including one that found the joint entry in its log.
func TestSection43AnyLeaderLeavesTheJointConfiguration(t *testing.T) {
	h := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageOutgoing, SuffrageVoter, SuffrageIncoming))
	h.winElection()
	if !h.Membership().Joint() {
		t.Fatal("the leader left the joint configuration before its no-op was committed")
	}

	h.ack(3)
	h.ack(4) // {1 3 4} and {1 2 3}: 1 and 3 are a majority of both
	if h.Membership().Joint() {
		t.Fatalf("membership = %v, want it to be no longer joint", h.Membership())
	}
	if _, ok := h.Membership().Find(2); ok || h.Membership().Members[2].Suffrage != SuffrageVoter {
		t.Fatalf("membership = %v, want voters 1, 3 and 4", h.Membership())
	}
}

// §4.3: acks are counted against the current configuration, not the one under which the entry was sent.
func TestSection43AcksAreJudgedByTheConfigurationInForce(t *testing.T) {
	h := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner))
	h.winElection()
	h.ack(2, 3, 4, 5)
	h.holdWrites = true // the leader's own copies do not count
	// Entry 3 is sent under the voters {1, 2, 3}. Entry 4 is the joint membership that leads to {1, 4, 5}.
	h.propose("a")
	h.input(func(core *Core) {
		core.ChangeMembership(5, Change{Promote: []MemberID{4, 5}, Remove: []MemberID{2, 3}})
	})
	h.step(2, 2, AppendReply{Match: 3})
	h.step(3, 2, AppendReply{Match: 3})
	requireEqual(t, "commit index after acks from the old voters only", h.commit, 2)

	h.step(4, 2, AppendReply{Match: 3})
	h.step(5, 2, AppendReply{Match: 3})
	requireEqual(t, "commit index after acks from the new voters", h.commit, 3)
}

// ---- §5, snapshots

// Figure 5.3: a snapshot that the log covers is not installed, and the entries after it stay. Otherwise the log
// restarts at the snapshot.
func TestFigure53Snapshot(t *testing.T) {
	for _, c := range []struct {
		name string
		at   Position
		last Position // of the log afterwards
		base Index    // the index after which the log starts afterwards
	}{
		{"older than what is committed", Position{1, 1}, Position{4, 2}, 0},
		{"in the log", Position{3, 2}, Position{4, 2}, 0},
		{"in conflict with the log", Position{3, 3}, Position{3, 3}, 3},
		{"past the log", Position{9, 3}, Position{9, 3}, 9},
	} {
		h := newHarness(t, 1, voters(3), 2, 2, 2)
		h.makeFollower(2, 5)
		h.input(func(core *Core) {
			core.SnapshotReceived(2, LogStart{Position: c.at, Config: 1, Membership: voters(3)})
		})
		checkEqual(t, c.name+": last position", h.log.last, c.last)
		checkEqual(t, c.name+": log start", h.log.start.Position.Index, c.base)
		if h.commit < c.at.Index {
			t.Errorf("%s: commit index = %d, want at least %d", c.name, h.commit, c.at.Index)
		}
		if r := onlySent[AppendReply](h, 2); r.Rejected || r.Match < c.at.Index {
			t.Errorf("%s: answers %+v, want an ack of %d at least", c.name, r, c.at.Index)
		}
	}
}

// §5.4: a follower gets a snapshot only if the log no longer has the entries that it needs. No appends are sent to it
// until the snapshot transfer has succeeded or failed.
func TestSection54SnapshotIsSentOnce(t *testing.T) {
	for _, ok := range []bool{true, false} {
		// The leader has compacted its log up to index 10, and member 3 reports that it lacks that entry.
		start := LogStart{Position: Position{10, 1}, Config: 1, Membership: voters(3)}
		h := harnessOf(t, Config{ID: 1}, Restored{LogStart: start, Hard: HardState{Term: 1, Commit: 10}, Applied: 10})
		h.winElection()
		h.ack(2)
		h.step(3, 2, AppendReply{Match: 10, Rejected: true})
		h.takeSent()

		for range h.cfg.ElectionTicks {
			h.propose("a")
			h.tick(1)
			h.ack(2)
			h.step(3, 2, HeartbeatReply{})
		}

		requireEqual(t, "snapshots started", len(h.streams), 1)
		requireEqual(t, "appends sent during the snapshot", len(sentTo[Append](h, 3)), 0)

		// A failed snapshot is retried at the next heartbeat. After a successful snapshot, appends continue from its
		// index.
		h.input(func(core *Core) { core.SnapshotSent(3, Position{10, 1}, ok) })
		if !ok {
			h.tick(1)
			requireEqual(t, "snapshots started after a failure", len(h.streams), 2)
			continue
		}

		requireEqual(t, "Prev.Index of the append after the snapshot", onlySent[Append](h, 3).Prev.Index, 10)

		h.ack(3)
		requireEqual(t, "replication mode after the ack", h.peer(3).mode, ModeStream)
		requireEqual(t, "snapshots started in total", len(h.streams), 1)
	}
}

// ---- §6, clients

// §6.2: a leader steps down if no majority answers it for an election timeout.
func TestSection62LeaderWithoutQuorumStepsDown(t *testing.T) {
	h := newHarness(t, 1, voters(5))
	h.winElection()
	// With two of its four followers replying, in either way, the leader has a majority.
	for range 5 * h.cfg.ElectionTicks {
		h.tick(1)
		h.step(2, 2, HeartbeatReply{})
		h.step(3, 2, AppendReply{Match: 1})
	}

	h.wantRole(RoleLeader, 2)
	for range 2 * h.cfg.ElectionTicks {
		h.tick(1)
		h.step(2, 2, HeartbeatReply{}) // 3 no longer answers either
	}

	h.wantRole(RoleFollower, 2)
	checkEqual(t, "leader", h.leader, 0)
	checkEqual(t, "step-downs", h.stepDowns, 1)
}

// §6.4, step 1: reads wait until an entry of the leader's term is committed.
// Step 2: readIndex is the commit index when the round begins.
// Step 3: a round of heartbeats to a majority, sent after that, confirms leadership.
// Step 5: one round serves all reads that were requested before it.
func TestSection64ReadIndex(t *testing.T) {
	h := newHarness(t, 1, voters(5), 1, 1)
	h.winElection()
	// Step 1: the no-op at index 4 is not committed, so no round begins.
	h.input(func(core *Core) { core.Read(7) })
	h.input(func(core *Core) { core.Read(8) })
	h.step(2, 2, HeartbeatReply{})
	requireEqual(t, "read rounds before the no-op is committed", len(h.rounds), 0)

	// Steps 2 and 5: its commit starts one round for both reads.
	h.ack(2, 3)
	requireEqual(t, "read rounds after the no-op is committed", len(h.rounds), 1)
	requireEqual(t, "index of the round", h.rounds[0].index, 4)
	requireEqual(t, "reads in the round", len(h.rounds[0].reads), 2)

	// Step 3: only member 2 has answered round 1 so far.
	h.step(2, 2, HeartbeatReply{}) // answers a heartbeat that was sent before the round
	h.step(3, 2, HeartbeatReply{})
	h.step(2, 2, HeartbeatReply{Read: 1})
	requireSlice(t, "reads granted before a majority answered the round", h.reads)

	// Member 3 completes the majority. The read index is still 4, although the commit index has advanced.
	h.propose("later")
	h.ack(2, 3)
	h.step(3, 2, HeartbeatReply{Read: 1})
	want := []ReadGrant{{Ref: 7, Index: 4}, {Ref: 8, Index: 4}}
	if !slices.Equal(h.reads, want) {
		t.Fatalf("granted %v, want %v", h.reads, want)
	}
}

// §6.4: while joint, a round needs a majority of both halves. Learners confirm nothing.
func TestSection64JointRead(t *testing.T) {
	h := newHarness(t, 1,
		membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner, SuffrageLearner))
	h.winElection()
	h.ack(2, 3, 4, 5, 6)
	// The joint membership has the old voters {1, 2, 3} and the new voters {1, 4, 5}. Member 6 stays a learner.
	h.input(func(core *Core) {
		core.ChangeMembership(5, Change{Promote: []MemberID{4, 5}, Remove: []MemberID{2, 3}})
	})
	h.input(func(core *Core) { core.Read(7) })
	for _, id := range []MemberID{2, 3, 6} {
		h.step(id, 2, HeartbeatReply{Read: 1})
	}

	requireSlice(t, "reads granted by the old voters alone", h.reads)

	h.step(5, 2, HeartbeatReply{Read: 1})
	requireEqual(t, "reads granted by majorities of both halves", len(h.reads), 1)
}

// §6.4: round numbers are never used twice, not even by a member that becomes leader again.
func TestSection64RoundsAreNeverUsedTwice(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	seen := map[uint64]bool{}
	for term := range 3 {
		h.winElection()
		h.ack(2, 3)
		for range 3 {
			h.takeSent()
			h.input(func(core *Core) { core.Read(7) })
			round := onlySent[Heartbeat](h, 2).Read
			if round == 0 || seen[round] {
				t.Fatalf("election %d: read round = %d, want a new, non-zero number", term, round)
			}
			seen[round] = true
		}

		h.step(2, h.hard.Term+1, AppendReply{}) // a peer is in a higher term
		h.wantRole(RoleFollower, h.hard.Term)
	}
}

// §6.4: reads of followers go through the leader. A member that does not lead refuses them.
func TestSection64FollowerRead(t *testing.T) {
	f := newHarness(t, 2, voters(3))
	f.makeFollower(1, 5)
	f.input(func(core *Core) { core.Read(7) })
	req := onlySent[ReadRequest](f, 1)
	f.step(1, 5, ReadReply{Ref: req.Ref, Index: 4})
	f.step(1, 5, ReadReply{Ref: req.Ref, Index: 4}) // a duplicate
	if !slices.Equal(f.reads, []ReadGrant{{Ref: 7, Index: 4}}) {
		t.Fatalf("granted %v, want read 7 once", f.reads)
	}

	f.takeSent()
	f.step(3, 5, ReadRequest{Ref: 9})
	if r := onlySent[ReadReply](f, 3); r.Reason != RefusedNoLeader {
		t.Fatalf("answers %+v, want a refusal", r)
	}
}

// A follower's read needs no round of heartbeats if the follower and the leader are a quorum in the leader's term.
func TestFollowerReadConfirmsItself(t *testing.T) {
	const voter, learner = SuffrageVoter, SuffrageLearner
	for name, c := range map[string]struct {
		members     Membership
		acks        []MemberID // of the no-op
		requestTerm Term       // the leader's term is 2
		want        bool
	}{
		"three voters":       {voters(3), []MemberID{3}, 2, true},
		"five voters":        {voters(5), []MemberID{3, 4}, 2, false},
		"from a learner":     {membershipOf(voter, learner, voter), []MemberID{3}, 2, false},
		"before the no-op":   {voters(3), nil, 2, false},
		"from an older term": {voters(3), []MemberID{3}, 1, false},
	} {
		h := newHarness(t, 1, c.members)
		h.winElection()
		h.ack(c.acks...)
		h.takeSent()

		h.step(2, c.requestTerm, ReadRequest{Ref: 9})
		var want []ReadReply
		if c.want {
			want = []ReadReply{{Ref: 9, Index: 2}}
		}
		requireSlice(t, name+": replies", sentTo[ReadReply](h, 2), want...)
	}
}

// ---- §9.6, pre-vote; §10.2, pipelining and parallel writes

// §9.6: a pre-vote changes no durable state on either side. A real election begins only after a majority has granted
// its pre-votes.
func TestSection96PreVoteChangesNothing(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.step(2, 5, VoteRequest{Pre: true, Last: h.log.last})
	requireEqual(t, "pre-vote granted", onlySent[VoteReply](h, 2).Granted, true)
	requireEqual(t, "term after a pre-vote", h.hard.Term, 1)
	requireEqual(t, "vote after a pre-vote", h.hard.Vote, 0)
	requireEqual(t, "entries on disk after a pre-vote", len(h.disk.disk.Entries), 1)

	h.takeSent()
	h.step(3, 5, VoteRequest{Pre: true, Last: h.log.last})
	requireEqual(t, "second pre-vote for the same term granted", onlySent[VoteReply](h, 3).Granted, true)

	// The member's own pre-votes do not raise its term either.
	for range 5 {
		h.fireElectionTimer()
	}

	h.wantRole(RolePreCandidate, 1)
}

// §10.2.2: appends are sent ahead of their acknowledgements. The follower checks that they are in order.
func TestSection1022AppendsArePipelined(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2)
	h.takeSent()
	for i := range 5 {
		h.propose(fmt.Sprint(i))
	}

	sent := sentTo[Append](h, 2)
	if len(sent) != 5 {
		t.Fatalf("sent %d appends before any ack, want 5", len(sent))
	}

	// A follower that receives each append in order at least once ends up with the whole log: the no-op and five
	// commands.
	f := newHarness(t, 2, voters(3))
	f.step(1, 2, Append{Prev: Position{1, 1}, Entries: []Entry{sealed(2, 2, EntryNoop, nil)}})
	for _, i := range []int{1, 0, 1, 3, 2, 3, 4, 2, 0} { // reordered and duplicated
		f.step(1, 2, sent[i])
	}

	if f.log.last != (Position{7, 2}) {
		t.Fatalf("log ends at %v, want 7@2", f.log.last)
	}

	f.takeSent()
	f.step(1, 2, Append{Prev: Position{9, 2}, Entries: commands(9, 2)}) // one is missing before it
	if !onlySent[AppendReply](f, 1).Rejected {
		t.Fatal("the follower accepted an append that leaves a gap, want it rejected")
	}
}

// §10.2.1: the leader writes its own copy in parallel with the followers. That copy counts once it is durable, which
// may be after the followers' copies. The leader applies only entries that are durable in its own log.
func TestSection1021ParallelWrites(t *testing.T) {
	h := newHarness(t, 1, voters(5))
	h.winElection()
	h.ack(2, 3, 4, 5)
	h.holdWrites = true
	h.takeSent()
	h.propose("a")
	requireEqual(t, "appends sent before the leader's write completes", len(sentTo[Append](h, 2)), 1)

	// The leader's copy of entry 3 is not durable, so it takes three followers to commit it.
	h.ack(2, 3)
	requireEqual(t, "commit index with two durable copies", h.commit, 2)

	h.ack(4)
	requireEqual(t, "commit index with three durable copies", h.commit, 3)
	requireEqual(t, "applied index before the leader's write completes", h.applied[len(h.applied)-1].Index, 2)

	h.flush()
	requireEqual(t, "applied index after the leader's write completes", h.applied[len(h.applied)-1].Index, 3)

	// Two followers suffice once the leader's own copy is durable.
	h.propose("b")
	h.ack(2)
	h.ack(3)
	h.flush()
	requireEqual(t, "commit index when the leader's copy is the third", h.commit, 4)
}
