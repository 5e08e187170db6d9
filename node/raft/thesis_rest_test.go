package raft

import (
	"fmt"
	"slices"
	"testing"
)

// These tests check the statements of the Raft thesis (Ongaro, 2014) that thesis_test.go and thesis_change_test.go do
// not cover. They drive a single core through a harness (see harness_test.go) and play the role of its peers. 3@2 is
// the entry with index 3 and term 2.

// ---- §3.4, elections

// A reply counts only for the campaign that requested it, and a pre-vote does not count as a vote.
func TestSection34VotesCountForTheirCampaign(t *testing.T) {
	for _, role := range []Role{RolePreCandidate, RoleCandidate} {
		for name, c := range map[string]struct {
			by     Term // added to the member's term
			reply  VoteReply
			counts bool
		}{
			"as asked":                  {0, VoteReply{Pre: role == RolePreCandidate}, true},
			"of the other kind":         {0, VoteReply{Pre: role != RolePreCandidate}, false},
			"of the campaign before":    {0, VoteReply{Pre: role == RolePreCandidate, Campaign: 1 << 40}, false},
			"granted in the wrong term": {0, VoteReply{Pre: true, Granted: true}, false},
		} {
			l := newHarness(t, 1, voters(5))
			l.fireElectionTimer()
			if role == RoleCandidate {
				l.grantVotes(true)
			}

			l.wantRole(role, l.hard.Term)
			// A zero Campaign in the table becomes the current campaign, and any other value becomes a different
			// campaign.
			c.reply.Campaign ^= l.Core.campaign
			before := len(l.votes)
			l.step(2, l.hard.Term+c.by, c.reply)
			if counted := len(l.votes) > before; counted != c.counts {
				t.Errorf("%v, an answer %s: counted %v, want %v", role, name, counted, c.counts)
			}
		}
	}
}

// ---- §3.7, §3.8: crashes

// §3.7: the leader recovers from lost messages. Until a follower replies, the leader sends it an empty append at every
// heartbeat to find out which entries it has.
func TestSection37AppendsAreRepeated(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.ack(3)
	for range 5 {
		l.takeSent()
		l.tick(l.cfg.HeartbeatTicks)
		l.ack(3)
		if a := onlySent[Append](l, 2); a.Prev != (Position{1, 1}) || len(a.Entries) != 0 {
			t.Fatalf("sends %+v to 2, want an empty append", a)
		}
	}

	l.takeSent()
	l.step(2, l.hard.Term, AppendReply{Match: 1})
	if a := onlySent[Append](l, 2); a.Prev != (Position{1, 1}) || len(a.Entries) != 1 {
		t.Fatalf("sends %+v to 2, want its no-op again", a)
	}
}

// §3.8: a vote must be durable before it is sent, even if its term was already persisted earlier.
func TestSection38AVoteInAKnownTermIsDurable(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.step(2, 5, VoteRequest{Last: Position{0, 0}}) // denied, but term 5 is persisted
	if onlySent[VoteReply](l, 2).Granted || l.disk.disk.Hard != (HardState{Term: 5, Commit: 1}) {
		t.Fatalf("durable %+v, want term 5 without a vote", l.disk.disk.Hard)
	}

	l.takeSent()
	l.slow = true
	l.step(3, 5, VoteRequest{Last: l.log.last})
	if len(l.sent) > 0 {
		t.Fatal("the vote is sent before it is durable")
	}

	l.flush()
	if !onlySent[VoteReply](l, 3).Granted || l.disk.disk.Hard.Vote != 3 {
		t.Fatalf("durable %+v after the vote for 3 was sent", l.disk.disk.Hard)
	}

	again := l.restart()
	again.step(2, 5, VoteRequest{Last: Position{9, 4}})
	if onlySent[VoteReply](again, 2).Granted {
		t.Fatal("votes twice in term 5")
	}
}

// §3.8: a candidate's durable vote from an earlier term does not count in the current term.
func TestSection38OwnVoteOfAnEarlierTerm(t *testing.T) {
	l := newHarness(t, 1, voters(2))
	l.campaign() // term 2, its own vote durable
	l.slow = true
	l.fireElectionTimer()
	l.grantVotes(true) // term 3, not durable yet
	earlier := l.seq
	l.propose("x")
	l.grantVotes(false)
	l.wantRole(RoleCandidate, 3)
	l.input(func(core *Core) { core.Persisted(earlier - 1) })
	l.wantRole(RoleCandidate, 3)
	l.flush()
	l.wantRole(RoleLeader, 3)
}

// §3.8: the commit index may be lost in a restart. Applied entries are not applied again, and the member learns the
// rest from the leader.
func TestSection38CommitIndexMayBeForgotten(t *testing.T) {
	l := newHarness(t, 1, voters(3), 2, 2, 2)
	l.step(2, 2, Append{Prev: Position{4, 2}, Commit: 4})
	r := l.disk.disk
	r.Hard.Commit, r.Applied = 0, 3
	again := harnessOf(t, Config{ID: 1}, r)
	if again.commit != 3 || len(again.applied) != 0 {
		t.Fatalf("starts with commit %d and applies %v, want 3 and nothing", again.commit, again.applied)
	}

	again.step(2, 2, Append{Prev: Position{4, 2}, Commit: 4})
	if len(again.applied) != 1 || again.applied[0].Index != 4 {
		t.Fatalf("applies %v, want 4", again.applied)
	}
}

// ---- §5, snapshots

// received makes the member a follower of leader, and delivers a snapshot from that leader.
func (l *harness) received(leader MemberID, term Term, start LogStart) {
	l.t.Helper()
	l.makeFollower(leader, term)
	l.input(func(core *Core) { core.SnapshotReceived(leader, start) })
}

// §5.1: a snapshot includes the configuration at its last entry, and the position against which the next append is
// checked.
func TestSection51SnapshotCarriesTheConfiguration(t *testing.T) {
	l := newHarness(t, 1, voters(3), 2, 2)
	l.received(2, 5, LogStart{Position: Position{9, 4}, Config: 7, Membership: voters(5)})
	if l.configIndex != 7 || len(l.voters.Incoming) != 5 || l.writer.durable != 9 || l.hard.Term != 5 || l.leader != 2 {
		t.Fatalf("configuration %d with voters %v, durable %d, term %d, leader %v",
			l.configIndex, l.voters.Incoming, l.writer.durable, l.hard.Term, l.leader)
	}
	if at := l.disk.disk.LogStart; at.Position != (Position{9, 4}) || at.Config != 7 {
		t.Fatalf("the log begins behind %+v", at)
	}

	l.takeSent()
	l.step(2, 5, Append{Prev: Position{9, 3}, Entries: commands(9, 5)})
	if !onlySent[AppendReply](l, 2).Rejected {
		t.Fatal("takes an append that does not follow the snapshot")
	}

	l.takeSent()
	l.step(2, 5, Append{Prev: Position{9, 4}, Entries: commands(9, 5)})
	if r := onlySent[AppendReply](l, 2); r.Rejected || r.Match != 10 {
		t.Fatalf("%+v, want the append behind the snapshot taken", r)
	}
}

// §5.2: batches that were still being written when a snapshot restarted the log do not make entries of the new log
// durable.
func TestSection52BatchesOfTheLogBefore(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.slow = true
	l.step(2, 2, Append{Prev: Position{1, 1}, Entries: commands(1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2)})
	before := l.seq
	l.received(3, 3, LogStart{Position: Position{5, 3}, Config: 1, Membership: voters(3)})
	l.step(3, 3, Append{Prev: Position{5, 3}, Entries: commands(5, 3, 3)})
	if l.writer.durable != 5 {
		t.Fatalf("durable up to %d behind the snapshot, want 5", l.writer.durable)
	}

	l.input(func(core *Core) { core.Persisted(before) })
	if l.writer.durable != 5 {
		t.Fatalf("a batch of the log before makes %d durable, want 5", l.writer.durable)
	}

	l.flush()
	if l.writer.durable != 7 {
		t.Fatalf("durable up to %d, want 7", l.writer.durable)
	}
}

// ---- §6, clients

// §6.2: CheckQuorum runs once per election timeout, so a leader that gets no replies steps down after between one and
// two election timeouts.
func TestSection62ContactIsJudgedInTime(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.tick(l.cfg.ElectionTicks) // all peers count as active in a new leader's first check
	l.wantRole(RoleLeader, 2)
	l.tick(l.cfg.ElectionTicks - 1)
	l.wantRole(RoleLeader, 2)
	l.tick(1)
	l.wantRole(RoleFollower, 2)
}

// §6.4: a read that arrives while a round is in flight needs its own round, because replies that were sent before the
// read confirm nothing.
func TestSection64LaterReadsNeedALaterRound(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.ack(2, 3)
	l.input(func(core *Core) { core.Read(7) })
	l.input(func(core *Core) { core.Read(8) })
	l.step(2, 2, HeartbeatReply{Read: 1})
	if !slices.Equal(l.reads, []ReadGrant{{Ref: 7, Index: 2}}) {
		t.Fatalf("granted %v by an answer to round 1, want read 7", l.reads)
	}

	l.step(3, 2, HeartbeatReply{Read: 1}) // answers the same round
	if len(l.reads) != 1 {
		t.Fatalf("granted %v, want no more", l.reads)
	}

	l.input(func(core *Core) { core.Read(9) })
	l.step(3, 2, HeartbeatReply{Read: 3}) // also confirms the earlier rounds
	if len(l.reads) != 3 || len(l.rounds) != 0 {
		t.Fatalf("granted %v, %d rounds open; want all three and none", l.reads, len(l.rounds))
	}
}

// ---- §10.2, performance

// §10.2.3: proposals that arrive together are sent together, within the limit of one append, in order and without a
// gap.
func TestSection1023ProposalsAreBatched(t *testing.T) {
	l := harnessOf(t, Config{ID: 1, MaxAppendBytes: 10}, Restored{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: []Entry{sealed(1, 1, EntryMembership, voters(3).AppendTo(nil))},
	})
	l.lead()
	l.ack(2, 3)
	l.takeSent()
	var ps []Proposal
	for i := range 7 {
		ps = append(ps, Proposal{Ref: uint64(i), Payload: fmt.Appendf(nil, "abc%d", i)}) // 4 bytes each
	}

	l.input(func(core *Core) { core.Propose(ps) })
	sent := sentTo[Append](l, 2)
	at := Position{2, 2}
	var sizes []int

	for _, a := range sent {
		if a.Prev != at {
			t.Fatalf("an append behind %v, want behind %v", a.Prev, at)
		}
		sizes = append(sizes, len(a.Entries))
		at = a.Entries[len(a.Entries)-1].Position()
	}

	if !slices.Equal(sizes, []int{2, 2, 2, 1}) || at != (Position{9, 2}) {
		t.Fatalf("appends of %v entries up to %v, want two each of 10 bytes, up to 9@2", sizes, at)
	}
}

// §6.4: a leader that steps down rejects all pending reads, including those that are still waiting for the no-op to
// commit.
func TestSection64WaitingReadsAreRefused(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.lead()
	l.input(func(core *Core) { core.Read(7) }) // waits for the no-op
	l.step(2, 2, ReadRequest{Ref: 9})
	l.takeSent()
	l.step(3, 3, HeartbeatReply{})
	l.wantRole(RoleFollower, 3)
	if !slices.Equal(l.refused, []Refused{{Ref: 7, Reason: RefusedNoLeader}}) {
		t.Errorf("refused %v, want read 7", l.refused)
	}

	if r := onlySent[ReadReply](l, 2); r != (ReadReply{Ref: 9, Reason: RefusedNoLeader}) {
		t.Errorf("member 2 receives %+v, want read 9 refused", r)
	}
}
