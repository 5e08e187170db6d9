package raft

import (
	"fmt"
	"slices"
	"testing"
)

// These tests check corner cases of the statements of the Raft thesis (Ongaro, 2014), most of which concern late
// messages and slow disks. 3@2 is the entry with index 3 and term 2. A log begins with the membership at 1@1, so a
// newly elected leader usually leads term 2 and has its no-op at 2@2.
//
// The tests drive a single core through a harness (see harness_test.go), and play the role of its peers:
//
//	newHarness(t, id, membership, terms...)   the log has the membership, and then one command for each term
//	commands(after, terms...)                 one entry for each term, from index after+1 on
//	h.step(from, term, body)                  delivers a message
//	h.ack(peers...)                           these peers acknowledge the leader's whole log
//	h.grantVotes(pre)                         all peers grant their votes, or their pre-votes if pre is true
//	h.holdWrites, h.flush()                   while holdWrites is set, writes become durable only at flush
//	h.seq                                     the number of the newest batch of writes

// ---- §3.4, elections

// A reply counts only for the campaign that requested it, and a pre-vote does not count as a vote. A reply "counts" if
// the candidate records it in h.votes, whether it grants or denies the vote. With five voters, one reply never ends the
// campaign.
func TestSection34VotesCountForTheirCampaign(t *testing.T) {
	for _, role := range []Role{RolePreCandidate, RoleCandidate} {
		pre := role == RolePreCandidate
		for name, c := range map[string]struct {
			reply         VoteReply
			otherCampaign bool
			counts        bool
		}{
			"matching":              {reply: VoteReply{Pre: pre}, counts: true},
			"of the other kind":     {reply: VoteReply{Pre: !pre}},
			"from another campaign": {reply: VoteReply{Pre: pre}, otherCampaign: true},
			// A granted pre-vote must carry the next term, but all replies here carry the current term.
			"granted in the wrong term": {reply: VoteReply{Pre: true, Granted: true}},
		} {
			h := newHarness(t, 1, voters(5))
			h.fireElectionTimer()
			if role == RoleCandidate {
				h.grantVotes(true)
			}

			h.wantRole(role, h.hard.Term)
			c.reply.Campaign = h.Core.campaign
			if c.otherCampaign {
				c.reply.Campaign += 1 << 40
			}
			before := len(h.votes)
			h.step(2, h.hard.Term, c.reply)
			if counted := len(h.votes) > before; counted != c.counts {
				t.Errorf("%v, reply %s: counted = %v, want %v", role, name, counted, c.counts)
			}
		}
	}
}

// ---- §3.7, §3.8: crashes

// §3.7: the leader recovers from lost messages. Until a follower replies, the leader sends it an empty append at every
// heartbeat to find out which entries it has.
func TestSection37AppendsAreRepeated(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(3)
	for range 5 {
		h.takeSent()
		h.tick(h.cfg.HeartbeatTicks)
		h.ack(3)
		if a := onlySent[Append](h, 2); a.Prev != (Position{1, 1}) || len(a.Entries) != 0 {
			t.Fatalf("sends %+v to 2, want an empty append", a)
		}
	}

	// The reply shows that member 2 has only entry 1, so the leader resends its no-op.
	h.takeSent()
	h.step(2, h.hard.Term, AppendReply{Match: 1})
	if a := onlySent[Append](h, 2); a.Prev != (Position{1, 1}) || len(a.Entries) != 1 {
		t.Fatalf("sends %+v to 2, want its no-op again", a)
	}
}

// §3.8: a vote must be durable before it is sent, even if its term was already persisted earlier.
func TestSection38AVoteInAKnownTermIsDurable(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.step(2, 5, VoteRequest{Last: Position{0, 0}}) // denied, but term 5 is persisted
	requireEqual(t, "vote for an outdated log granted", onlySent[VoteReply](h, 2).Granted, false)
	requireEqual(t, "durable hard state", h.disk.disk.Hard, HardState{Term: 5, Commit: 1})

	h.takeSent()
	h.holdWrites = true
	h.step(3, 5, VoteRequest{Last: h.log.last})
	requireEqual(t, "messages sent before the vote is durable", len(h.sent), 0)

	h.flush()
	requireEqual(t, "vote for member 3 granted", onlySent[VoteReply](h, 3).Granted, true)
	requireEqual(t, "durable vote", h.disk.disk.Hard.Vote, 3)

	again := h.restart()
	again.step(2, 5, VoteRequest{Last: Position{9, 4}})
	requireEqual(t, "second vote in term 5 granted after a restart", onlySent[VoteReply](again, 2).Granted, false)
}

// §3.8: a candidate's durable vote from an earlier term does not count in the current term.
func TestSection38OwnVoteOfAnEarlierTerm(t *testing.T) {
	h := newHarness(t, 1, voters(2))
	h.campaign() // term 2, its own vote durable
	h.holdWrites = true
	h.fireElectionTimer()
	h.grantVotes(true) // term 3, not durable yet
	termThreeBatch := h.seq
	h.propose("x") // rejected, so it adds no batch

	// The other voter grants its vote, but the candidate's own vote for term 3 is still missing.
	h.grantVotes(false)
	h.wantRole(RoleCandidate, 3)

	// Reporting the batch of term 2 as durable again changes nothing. Only the batch of term 3 completes the election.
	h.input(func(core *Core) { core.Persisted(termThreeBatch - 1) })
	h.wantRole(RoleCandidate, 3)
	h.flush()
	h.wantRole(RoleLeader, 3)
}

// §3.8: the commit index may be lost in a restart. Applied entries are not applied again, and the member learns the
// rest from the leader.
func TestSection38CommitIndexMayBeForgotten(t *testing.T) {
	h := newHarness(t, 1, voters(3), 2, 2, 2)
	h.step(2, 2, Append{Prev: Position{4, 2}, Commit: 4})
	// The member has committed entry 4. It restarts without a stored commit index, and with entry 3 applied.
	r := h.disk.disk
	r.Hard.Commit, r.Applied = 0, 3
	again := harnessOf(t, Config{ID: 1}, r)
	requireEqual(t, "commit index after the restart", again.commit, 3)
	requireSlice(t, "entries applied at the restart", indexesOf(again.applied))

	again.step(2, 2, Append{Prev: Position{4, 2}, Commit: 4})
	requireSlice(t, "entries applied after the leader's append", indexesOf(again.applied), 4)
}

// ---- §5, snapshots

// receiveSnapshot makes the member a follower of leader, and delivers a snapshot from that leader.
func (h *harness) receiveSnapshot(leader MemberID, term Term, start LogStart) {
	h.t.Helper()
	h.makeFollower(leader, term)
	h.input(func(core *Core) { core.SnapshotReceived(leader, start) })
}

// §5.1: a snapshot includes the configuration at its last entry, and the position against which the next append is
// checked.
func TestSection51SnapshotCarriesTheConfiguration(t *testing.T) {
	h := newHarness(t, 1, voters(3), 2, 2)
	h.receiveSnapshot(2, 5, LogStart{Position: Position{9, 4}, Config: 7, Membership: voters(5)})
	requireEqual(t, "configuration index", h.configIndex, 7)
	requireEqual(t, "voters", len(h.voters.Incoming), 5)
	requireEqual(t, "durable index", h.writer.durable, 9)
	requireEqual(t, "term", h.hard.Term, 5)
	requireEqual(t, "leader", h.leader, 2)
	requireEqual(t, "log start on disk", h.disk.disk.LogStart.Position, Position{9, 4})
	requireEqual(t, "configuration index on disk", h.disk.disk.LogStart.Config, 7)

	h.takeSent()
	h.step(2, 5, Append{Prev: Position{9, 3}, Entries: commands(9, 5)})
	if !onlySent[AppendReply](h, 2).Rejected {
		t.Fatal("an append that conflicts with the snapshot's position was accepted, want it rejected")
	}

	h.takeSent()
	h.step(2, 5, Append{Prev: Position{9, 4}, Entries: commands(9, 5)})
	if r := onlySent[AppendReply](h, 2); r.Rejected || r.Match != 10 {
		t.Fatalf("reply to an append that follows the snapshot = %+v, want an ack of 10", r)
	}
}

// §5.2: batches that were still being written when a snapshot restarted the log do not make entries of the new log
// durable.
func TestSection52BatchesOfTheLogBefore(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.holdWrites = true
	// Entries 2 to 12 are still being written when a snapshot at 5@3 restarts the log. Entries 6 and 7 of the new log
	// follow.
	h.step(2, 2, Append{Prev: Position{1, 1}, Entries: commands(1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2)})
	before := h.seq
	h.receiveSnapshot(3, 3, LogStart{Position: Position{5, 3}, Config: 1, Membership: voters(3)})
	h.step(3, 3, Append{Prev: Position{5, 3}, Entries: commands(5, 3, 3)})
	requireEqual(t, "durable index after the snapshot", h.writer.durable, 5)

	h.input(func(core *Core) { core.Persisted(before) })
	requireEqual(t, "durable index after a batch of the old log completes", h.writer.durable, 5)

	h.flush()
	requireEqual(t, "durable index after all batches complete", h.writer.durable, 7)
}

// ---- §6, clients

// §6.2: CheckQuorum runs once per election timeout, so a leader that gets no replies steps down after between one and
// two election timeouts.
func TestSection62ContactIsJudgedInTime(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.tick(h.cfg.ElectionTicks) // all peers count as active in a new leader's first check
	h.wantRole(RoleLeader, 2)
	h.tick(h.cfg.ElectionTicks - 1)
	h.wantRole(RoleLeader, 2)
	h.tick(1)
	h.wantRole(RoleFollower, 2)
}

// §6.4: a read that arrives while a round is in flight needs its own round, because replies that were sent before the
// read confirm nothing.
func TestSection64LaterReadsNeedALaterRound(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	// Each read starts its own round: read 7 is in round 1, and read 8 in round 2.
	h.input(func(core *Core) { core.Read(7) })
	h.input(func(core *Core) { core.Read(8) })
	h.step(2, 2, HeartbeatReply{Read: 1})
	requireSlice(t, "reads granted by a reply to round 1", h.reads, ReadGrant{Ref: 7, Index: 2})

	h.step(3, 2, HeartbeatReply{Read: 1}) // answers the same round
	requireEqual(t, "reads granted after a second reply to round 1", len(h.reads), 1)

	h.input(func(core *Core) { core.Read(9) })
	h.step(3, 2, HeartbeatReply{Read: 3}) // also confirms the earlier rounds
	requireEqual(t, "reads granted after a reply to round 3", len(h.reads), 3)
	requireEqual(t, "open rounds", len(h.rounds), 0)
}

// ---- §10.2, performance

// §10.2.3: proposals that arrive together are sent together, within the limit of one append, in order and without a
// gap.
func TestSection1023ProposalsAreBatched(t *testing.T) {
	h := harnessOf(t, Config{ID: 1, MaxAppendBytes: 10}, Restored{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: []Entry{sealed(1, 1, EntryMembership, voters(3).AppendTo(nil))},
	})
	h.winElection()
	h.ack(2, 3)
	h.takeSent()
	var ps []Proposal
	for i := range 7 {
		ps = append(ps, Proposal{Ref: uint64(i), Payload: fmt.Appendf(nil, "abc%d", i)}) // 4 bytes each
	}

	h.input(func(core *Core) { core.Propose(ps) })
	sent := sentTo[Append](h, 2)
	at := Position{2, 2}
	var sizes []int

	for _, a := range sent {
		if a.Prev != at {
			t.Fatalf("Prev of an append = %v, want %v", a.Prev, at)
		}
		sizes = append(sizes, len(a.Entries))
		at = a.Entries[len(a.Entries)-1].Position()
	}

	// Two payloads of 4 bytes fit into an append of 10 bytes. The seven entries follow the no-op at index 2.
	requireSlice(t, "entries per append", sizes, 2, 2, 2, 1)
	requireEqual(t, "last position sent", at, Position{9, 2})
}

// §6.4: a leader that steps down rejects all pending reads, including those that are still waiting for the no-op to
// commit.
func TestSection64WaitingReadsAreRefused(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.input(func(core *Core) { core.Read(7) }) // waits for the no-op
	// Member 2 forwards a read too. A reply from a higher term then makes the leader step down.
	h.step(2, 2, ReadRequest{Ref: 9})
	h.takeSent()
	h.step(3, 3, HeartbeatReply{})
	h.wantRole(RoleFollower, 3)
	if !slices.Equal(h.refused, []Refused{{Ref: 7, Reason: RefusedNoLeader}}) {
		t.Errorf("refused %v, want read 7", h.refused)
	}

	if r := onlySent[ReadReply](h, 2); r != (ReadReply{Ref: 9, Reason: RefusedNoLeader}) {
		t.Errorf("member 2 receives %+v, want read 9 refused", r)
	}
}
