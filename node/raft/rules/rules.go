// Package rules is an executable specification of Raft's safety properties, for use in tests. The randomized tests
// (TestChaos in package raft, and package sim) report each member's actions to a Checker, which verifies that the rules
// allow them. A rule violation is therefore detected immediately, even if it would take a rare sequence of faults to
// cause visible damage.
//
// This file contains all the rules. It uses the data types of package raft, but none of its logic. Section numbers (§)
// refer to the thesis (Ongaro, "Consensus: Bridging Theory and Practice", 2014), whose §3.3 to §3.6 are §5.1 to §5.4 of
// the Raft paper. A "departure" is a deliberate difference from the thesis, numbered as in ../divergence.md. Each rule
// is one call to require, with a description and a condition. Calls to the note methods only measure coverage, and can
// be skipped when reading.
//
// # The model
//
// A server in the paper writes to its disk before it does anything else. Here, a member has two states. Its memory
// changes first, in a step, which is the handling of one message, tick or request. Its disk follows later. After a
// crash only the disk is left, and the member starts a new incarnation. The rules therefore restrict both what a member
// may decide in a step, and what must be on its disk before it sends a message.
//
// The paper's AppendEntries is split into two messages. An append carries entries, and an ack is a successful reply to
// an append. A heartbeat carries no entries. While reads are waiting, a leader numbers its heartbeats, and the
// heartbeats with the same number form a round.
//
// 7@3 is the position of the entry with index 7 and term 3. Each term has one leader, which only appends to the log
// that it had when it was elected. The end of that log is the term's base. All entries that ever existed therefore form
// a tree, and each log is a path from the root. The root holds the first membership, and is committed from the start:
//
//	1@1 ── 2@1 ─┬─ 3@2 ── 4@2    the base of term 2 is 2@1
//	            └─ 3@3 ── 4@4    the base of term 3 is 2@1, and the base of term 4 is 3@3
//
// A log's last position therefore identifies the whole log, even if part of it was compacted.
package rules

import (
	"math"
	"slices"

	"raftsman.dev/node/raft"
)

// Checker checks one cluster. It is not safe for concurrent use.
type Checker struct {
	members     map[raft.MemberID]*member
	terms       map[raft.Term]*term      // each term that has a leader
	contents    map[raft.Position]uint32 // the checksum of each entry that was written or sent
	memberships []membership             // each membership entry, in the order of their creation
	committed   raft.Position            // the newest entry that any leader has committed

	// owners maps each member that was added in advance to the data directory whose assignment was confirmed.
	owners map[raft.MemberID]raft.MemberID

	// Reads are numbered in the order in which they begin.
	reads          []raft.Index // for each read, the highest committed index when it began
	confirmedReads int          // this many reads have been confirmed by a quorum, see confirmReads
	// readRequests has, for each ReadRequest, the number of reads that began while its sender had not left its term.
	readRequests map[readRequest]int

	report
}

// readRequest identifies a ReadRequest.
type readRequest struct {
	origin
	incarnation raft.Incarnation
	ref         uint64
}

// term records what the leader of one term has done.
type term struct {
	leader    raft.MemberID
	base      raft.Position
	committed raft.Position  // the newest entry that this leader has committed
	rounds    map[uint64]int // for each read round, the number of reads begun before it was first sent
}

// membership is an entry that changes the membership: a configuration, in the paper. The old and the new voters differ
// only in a joint membership.
type membership struct {
	at                   raft.Position
	oldVoters, newVoters []raft.MemberID
	members              []raft.Member
}

// member is the Checker's model of one member.
type member struct {
	id     raft.MemberID
	memory state
	disk   state
	// history holds the member's in-memory state at the end of each term since its last restart, and in the current
	// term.
	history map[raft.Term]state
	// readsInTerm holds, for the same terms, the number of reads that had begun at the member's last step in the term.
	readsInTerm map[raft.Term]int
	// lost lists the entries whose content a damaged disk has lost (departure 13).
	lost []raft.Index
	// applied is the index up to which its store, the state machine of the paper, has applied the log.
	applied raft.Index
	inbox   inbox
}

// state is the server state from figure 3.1 of the thesis (figure 2 of the paper). role is unused for a disk.
type state struct {
	term   raft.Term
	vote   raft.MemberID
	log    raft.Position // the last entry
	role   raft.Role
	commit raft.Index
}

// inbox summarizes the messages that a member has received since its last restart.
type inbox struct {
	incarnation      raft.Incarnation
	peerIncarnations map[raft.MemberID]raft.Incarnation
	candidates       map[origin]raft.Position // the last position of each candidate that has requested a vote
	preVotes         map[origin]bool
	votes            map[origin]bool
	acks             map[origin]raft.Index // the highest index that a follower has acknowledged
	rounds           map[origin]uint64     // the newest read round that a follower has answered
	readRequests     map[origin]int        // the number of reads that a follower's requests confirm
	asked            map[origin]uint64     // a leader's newest read round, unless the member had left that term
	timeoutNow       raft.Term             // the last term in which the member received TimeoutNow
}

// origin identifies a message's sender and term.
type origin struct {
	from raft.MemberID
	term raft.Term
}

// The tests report events through the following methods, each of which evaluates the rules that apply.

// Started reports that a member has started, with a store that has applied the log up to applied. Its disk must already
// have been reported through Synced.
func (c *Checker) Started(s raft.Status, applied raft.Index) {
	m := c.member(s.ID)
	m.memory = stateOf(s)
	m.history = map[raft.Term]state{s.Term: m.memory}
	m.readsInTerm = map[raft.Term]int{}
	m.applied = applied
	m.inbox = newInbox(s.Incarnation)
	c.noteStart(s)

	sameVote := m.memory.term == m.disk.term && m.memory.vote == m.disk.vote
	c.require(m, "a member starts as a follower, with the term, vote and log of its disk (§3.8)",
		m.memory.role == raft.RoleFollower && sameVote && m.memory.log == m.disk.log)
	c.checkCommitIndex(m)
}

// Received reports that a message is about to be handled, in the receiver's next step.
func (c *Checker) Received(msg raft.Message) {
	m := c.member(msg.To)
	in := &m.inbox
	c.noteReceived(m, msg)

	// A member that has restarted may have lost entries, so its earlier acks no longer count (departure 25).
	if msg.FromIncarnation > in.peerIncarnations[msg.From] {
		in.peerIncarnations[msg.From] = msg.FromIncarnation
		delete(in.acks, origin{msg.From, m.memory.term})
	}

	// A message from or for an earlier incarnation must be ignored (departure 7). ToIncarnation is 0 if the sender does
	// not know the receiver's incarnation yet.
	forThisIncarnation := msg.ToIncarnation == 0 || msg.ToIncarnation == in.incarnation
	if !forThisIncarnation || msg.FromIncarnation < in.peerIncarnations[msg.From] {
		return
	}

	from := origin{msg.From, msg.Term}
	switch b := msg.Body.(type) {
	case raft.VoteRequest:
		if !b.Pre {
			in.candidates[from] = b.Last
		}
	case raft.VoteReply:
		if b.Granted && b.Pre {
			in.preVotes[from] = true
		}
		if b.Granted && !b.Pre {
			in.votes[from] = true
		}
	case raft.AppendReply:
		if !b.Rejected {
			in.acks[from] = max(in.acks[from], b.Match)
		}
	case raft.Heartbeat:
		if msg.Term >= m.memory.term {
			in.asked[from] = max(in.asked[from], b.Read)
		}
	case raft.HeartbeatReply:
		in.rounds[from] = max(in.rounds[from], b.Read)
	case raft.ReadRequest:
		confirms := c.readRequests[readRequest{from, msg.FromIncarnation, b.Ref}]
		in.readRequests[from] = max(in.readRequests[from], confirms)
	case raft.TimeoutNow:
		in.timeoutNow = msg.Term
	}
}

// Stepped reports a member's in-memory state after a step. It must be called before the step's outputs are reported.
func (c *Checker) Stepped(s raft.Status) {
	m := c.member(s.ID)
	before := m.memory
	m.memory = stateOf(s)
	now := m.memory
	m.history[now.term] = now
	m.readsInTerm[now.term] = len(c.reads)
	c.noteStep(m, s)

	// A leader that commits its own removal steps down in the same step, so the role before the step counts.
	led := before.role == raft.RoleLeader && before.term == now.term

	c.checkTermAndVote(m, before, now)
	if now.vote != 0 && (now.vote != before.vote || now.term != before.term) {
		c.checkVote(m, before)
	}
	if now.role == raft.RoleLeader && !led {
		c.checkElection(m, before)
	}
	if now.log != before.log {
		c.checkLogChange(m, before, now)
	}

	c.require(m, "a commit index never decreases within one incarnation (§3.5)", now.commit >= before.commit)
	if led && now.commit > before.commit {
		c.checkCommit(m, before)
	}
	c.checkCommitIndex(m)

	// s.Membership is the membership that the member uses, and s.Config is the index of its entry. The term is only
	// needed if the member is the leader and has just appended that entry, in which case it is the current term.
	inForce := membershipOf(raft.Position{Index: s.Config, Term: now.term}, s.Membership)
	if led && s.Config > before.log.Index {
		c.checkMembershipChange(m, before, inForce)
	}
	if s.Lost == 0 { // otherwise the newest membership may be among the lost entries
		newest := c.membershipIn(now.log)
		c.require(m, "the newest membership in a member's log is in force, committed or not (§4.1)",
			inForce.at.Index == newest.at.Index && inForce.sameVoters(newest))
	}

	if now.role == raft.RoleLeader {
		c.confirmReads(m)
	}
}

// Synced reports the durable state on a member's disk: the hard state, the last entry, and the indexes of lost entries.
// The entries must already have been reported through Wrote.
func (c *Checker) Synced(id raft.MemberID, hard raft.HardState, last raft.Position, lost []raft.Index) {
	m := c.member(id)
	before := m.disk
	m.disk = state{term: hard.Term, vote: hard.Vote, log: last, commit: hard.Commit}
	m.lost = lost

	c.checkTermAndVote(m, before, m.disk)
	c.checkTruncation(m, before, m.disk)

	// A crash may preserve a batch's commit index but lose its entries. Older entries at the same indexes would then
	// count as committed. The root entry and snapshots are always durable, so they are exempt.
	if hard.Commit > max(before.commit, 1, m.applied) {
		c.require(m, "a commit index is stored only for committed entries that are durable already (departure 3)",
			hard.Commit <= c.committed.Index && c.holds(before.log, c.entryAt(c.committed, hard.Commit)))
	}
}

// Sent reports that a message has been sent.
func (c *Checker) Sent(msg raft.Message) {
	m := c.member(msg.From)
	c.noteSent(m, msg)

	switch b := msg.Body.(type) {
	case raft.VoteRequest:
		if !b.Pre {
			c.checkSentVote(m, msg.Term, m.id)

			// A request waits for the disk, during which its sender may have become a follower and accepted entries.
			stillCampaigns := m.memory.role == raft.RoleCandidate && m.memory.term == msg.Term
			c.require(m, "a candidate names the last entry of its log (§3.6.1)",
				!stillCampaigns || b.Last == m.memory.log)
		}
	case raft.VoteReply:
		if b.Granted && !b.Pre {
			c.checkSentVote(m, msg.Term, msg.To)
		}
	case raft.Append:
		c.checkLeads(m, msg.Term)
		c.checkEntries(m, b.Prev, b.Entries)
	case raft.Heartbeat:
		c.checkHeartbeat(m, msg, b)
	case raft.AppendReply:
		if !b.Rejected {
			c.checkAck(m, msg.Term, b.Match)
		}
	case raft.HeartbeatReply:
		if b.Read != 0 {
			c.require(m, "a member answers a read round only if it had not left the term of that round (§3.3, §6.4)",
				b.Read <= m.inbox.asked[origin{msg.To, msg.Term}])
		}
	case raft.ReadRequest:
		c.readRequests[readRequest{origin{msg.From, msg.Term}, msg.FromIncarnation, b.Ref}] = m.readsInTerm[msg.Term]
	case raft.SnapshotRequest:
		c.require(m, "a request for a snapshot names an entry that its sender knows to be committed (departure 27)",
			b.Committed.Index <= m.memory.commit && (b.Committed.Index == 0 || c.isCommitted(b.Committed)))
	}
}

// Voting. Any two quorums share a member, so one vote per member and term elects at most one leader.

// checkTermAndVote checks a change to a member's term and vote, in memory or on disk.
func (c *Checker) checkTermAndVote(m *member, before, now state) {
	c.require(m, "a term never decreases (§3.3)", now.term >= before.term)
	if now.term == before.term && before.vote != 0 {
		c.require(m, "a member keeps its vote for the rest of the term (§3.4)", now.vote == before.vote)
	}
}

// checkVote checks a step in which a member has decided on its vote.
func (c *Checker) checkVote(m *member, before state) {
	now := m.memory
	if now.vote == m.id {
		// Safety does not depend on this rule. It keeps a partitioned member from raising its term.
		wonPreVote := c.membershipIn(before.log).isQuorum(func(id raft.MemberID) bool {
			return id == m.id || m.inbox.preVotes[origin{id, now.term}]
		})
		toldByLeader := m.inbox.timeoutNow == now.term-1
		c.require(m, "a member campaigns after a pre-vote (§9.6), or when its leader tells it to (§3.10, departure 8)",
			wonPreVote || toldByLeader)
		return
	}

	// The election restriction. A committed entry is on a quorum, so a candidate that lacks it cannot win.
	theirs, requested := m.inbox.candidates[origin{now.vote, now.term}]
	laterTerm := theirs.Term > now.log.Term
	notShorter := theirs.Term == now.log.Term && theirs.Index >= now.log.Index
	c.require(m, "a member votes only for a candidate whose log is at least as up to date as its own (§3.6.1)",
		requested && (laterTerm || notShorter))
}

// checkSentVote checks a member that announces its vote for candidate in term t.
func (c *Checker) checkSentVote(m *member, t raft.Term, candidate raft.MemberID) {
	c.require(m, "a member sends only the vote that it has cast while it was in that term (§3.3, §3.4)",
		m.history[t].vote == candidate)

	// If its disk has reached a later term by now, it can never vote in this term again.
	c.require(m, "a vote is on the disk before it is sent (§3.8)",
		m.disk.term > t || (m.disk.term == t && m.disk.vote == candidate))
}

// Leading.

// checkElection checks a step in which a member has become the leader.
func (c *Checker) checkElection(m *member, before state) {
	t := m.memory.term
	votedForItself := m.disk.term == t && m.disk.vote == m.id
	won := c.membershipIn(before.log).isQuorum(func(id raft.MemberID) bool {
		return id == m.id || m.inbox.votes[origin{id, t}]
	})
	c.require(m, "a member leads when its own vote is on its disk, and a quorum has voted for it in this term (§3.4)",
		votedForItself && won)

	// The core is stricter, and also waits for the repair of entries that it has applied.
	c.require(m, "a member leads only if it can read the entries that it has not applied (departure 14)",
		!m.hasLost(m.applied, before.log.Index))

	// These two properties from figure 3.2 should follow from the rules. They are checked in case the rules are wrong.
	if c.require(m, "Election Safety: a term has at most one leader (§3.4)", c.terms[t] == nil && before.log.Term < t) {
		c.terms[t] = &term{leader: m.id, base: before.log, rounds: map[uint64]int{}}
		c.checkLeaderCompleteness(m)
	}
}

// checkLeaderCompleteness orders leaders by term, not by the time of their election. Late votes may elect the leader of
// term 3 after the leader of term 4 has committed entries. The leader of term 3 need not hold those entries, because it
// cannot commit anything.
func (c *Checker) checkLeaderCompleteness(m *member) {
	own, holds := c.terms[m.memory.term], true
	for t, other := range c.terms {
		switch {
		case t < m.memory.term:
			holds = holds && c.holds(own.base, other.committed)
		case t > m.memory.term:
			holds = holds && c.holds(other.base, own.committed)
		}
	}
	c.require(m, "Leader Completeness: a leader holds the entries that were committed in earlier terms (§3.6.3)", holds)
}

func (c *Checker) checkLeads(m *member, t raft.Term) bool {
	return c.require(m, "only the leader of a term sends its appends and heartbeats (§3.5)",
		c.terms[t] != nil && c.terms[t].leader == m.id)
}

// checkHeartbeat checks a heartbeat. Unlike the paper's AppendEntries, a heartbeat specifies no previous entry, so the
// follower cannot verify that the logs agree up to the heartbeat's commit index.
func (c *Checker) checkHeartbeat(m *member, msg raft.Message, b raft.Heartbeat) {
	if !c.checkLeads(m, msg.Term) {
		return
	}
	if msg.ToIncarnation >= m.inbox.peerIncarnations[msg.To] { // otherwise its receiver drops it
		c.require(m, "a heartbeat commits only entries that its receiver has acknowledged (departure 17)",
			b.Commit <= m.inbox.acks[origin{msg.To, msg.Term}])
	}

	t := c.terms[msg.Term]
	if _, sentBefore := t.rounds[b.Read]; b.Read != 0 && !sentBefore {
		t.rounds[b.Read] = len(c.reads)
		c.require(m, "a leader begins a read round only after it has committed an entry of its term (§6.4)",
			t.committed.Index != 0)
	}
}

// Appending, truncating and acknowledging.

// checkLogChange checks a step that has changed the log in a member's memory.
func (c *Checker) checkLogChange(m *member, before, now state) {
	fromLeader := c.terms[now.term] != nil && c.holds(logOfLeader(now.term), now.log)
	c.require(m, "a log takes entries only from the leader of the member's term (§3.5), or a snapshot (departure 27)",
		fromLeader || c.isCommitted(now.log))
	c.checkTruncation(m, before, now)
}

// checkTruncation checks a change to a member's log, in memory or on disk. A leader always has all of its own entries,
// so this rule also covers Leader Append-Only from figure 3.2.
func (c *Checker) checkTruncation(m *member, before, now state) {
	if dropped, found := c.firstMissing(now.log, before.log); found {
		c.require(m, "a log drops an entry only if the member's leader lacks it, or another is committed there (§3.5)",
			c.mayDrop(dropped, before.term, now.term))
	}
}

// mayDrop reports whether a member was allowed to drop entry e while moving from term from to term to. It was if the
// leader of one of these terms lacks e, or if a different entry is committed at e's index.
func (c *Checker) mayDrop(e raft.Position, from, to raft.Term) bool {
	for t := from; t <= to; t++ {
		if c.terms[t] != nil && !c.holds(logOfLeader(t), e) {
			return true
		}
	}
	return e.Index <= c.committed.Index && !c.isCommitted(e)
}

// checkAck checks a follower that acknowledges the log of the leader of term t up to index.
func (c *Checker) checkAck(m *member, t raft.Term, index raft.Index) {
	entry := c.entryAt(logOfLeader(t), index)

	// A member that has left the term may have voted for a candidate that lacks the entry.
	missing, found := c.firstMissing(m.history[t].log, entry)
	c.require(m, "a follower acknowledges only entries that it held while it was in its leader's term (§3.3, §3.5)",
		!found || c.mayDrop(missing, t, t))

	// One disk write may cover several steps. By the time an ack is sent, a later leader may therefore have replaced
	// the acknowledged entry, which then never reached the disk. The rule allows such an ack, because it cannot lead to
	// a commit:
	//  1. The earlier leader could commit the entry only together with entries of its own term.
	//  2. The first later leader without those entries was elected by a quorum that lacks them.
	//  3. That quorum has left the earlier term, and will never acknowledge them.
	missing, found = c.firstMissing(m.disk.log, entry)
	c.require(m, "a follower acknowledges only entries of its leader that are on its disk (§3.8, departure 3)",
		m.disk.term >= t && (!found || c.mayDrop(missing, t, m.disk.term)))

	if len(m.lost) > 0 {
		c.require(m, "a follower acknowledges a lost entry only if it knows that it is committed (departure 15)",
			!m.hasLost(m.memory.commit, index))
	}
}

// Wrote reports that a member has entries on its disk, after the entry at prev.
func (c *Checker) Wrote(id raft.MemberID, prev raft.Position, entries []raft.Entry) {
	c.checkEntries(c.member(id), prev, entries)
}

// checkEntries checks entries that a member has written or sent.
func (c *Checker) checkEntries(m *member, prev raft.Position, entries []raft.Entry) {
	for _, e := range entries {
		at := raft.Position{Index: e.Index, Term: e.Term}
		if _, known := c.contents[at]; !known {
			c.contents[at] = e.Sum
		}

		c.require(m, "Log Matching: entries at one position have the same content and the same predecessor (§3.5)",
			c.contents[at] == e.Sum && c.entryAt(at, e.Index) == at && c.entryAt(at, e.Index-1) == prev)
		if e.Kind == raft.EntryMembership {
			c.require(m, "a leader puts a membership into force when it appends it (§4.1)", c.membershipIn(at).at == at)
		}
		prev = at
	}
}

// Committing and applying.

// checkCommit checks a step in which a leader has raised its commit index.
func (c *Checker) checkCommit(m *member, before state) {
	t := m.memory.term
	entry := c.entryAt(before.log, m.memory.commit)
	voters := c.membershipIn(before.log)

	// Figure 3.7 of the thesis (figure 8 of the paper): an older entry can be replaced although a quorum holds it.
	c.require(m, "a leader counts copies only to commit an entry of its own term (§3.6.2)", entry.Term == t)

	acknowledged := voters.isQuorum(func(id raft.MemberID) bool {
		if id == m.id {
			return c.holds(m.disk.log, entry) // its own copy counts only when it is durable
		}
		return m.inbox.acks[origin{id, t}] >= entry.Index
	})
	c.require(m, "a leader commits only what a quorum has acknowledged in its term (§3.5, departure 3)",
		acknowledged)

	// The next three properties should also follow from the rules.
	durable := voters.isQuorum(func(id raft.MemberID) bool { return c.holds(c.member(id).disk.log, entry) })
	c.require(m, "a committed entry is on the disks of a quorum (§3.5)", durable)
	c.require(m, "all committed entries are in one log (§3.6.3)", c.isCommitted(entry) || c.holds(entry, c.committed))

	c.terms[t].committed = entry
	c.checkLeaderCompleteness(m)
	if entry.Index > c.committed.Index {
		c.committed = entry
	}
}

// checkCommitIndex checks a member's commit index, regardless of how the member learned it.
func (c *Checker) checkCommitIndex(m *member) {
	now := m.memory
	c.require(m, "a member's commit index names an entry of its log that a leader has committed (§3.5)",
		now.commit <= now.log.Index && c.isCommitted(c.entryAt(now.log, now.commit)))
}

// Applied reports that a member's store has applied the entries up to a position.
func (c *Checker) Applied(id raft.MemberID, at raft.Position) {
	m := c.member(id)
	c.require(m, "State Machine Safety: a store applies committed entries, in the order of the log (§3.6.3)",
		at.Index > m.applied && at.Index <= m.memory.commit && c.isCommitted(at))
	c.require(m, "a store applies only entries that the member can read from its own disk (§3.8, departure 13)",
		c.holds(m.disk.log, at) && !m.hasLost(m.applied, at.Index))
	m.applied = at.Index
}

// Installed reports that a member's store has switched to a snapshot. checkTruncation covers what happens to its log:
// the entries after the snapshot must stay, unless they conflict with it (figure 5.3, departure 28).
func (c *Checker) Installed(id raft.MemberID, snapshot raft.LogStart) {
	m := c.member(id)
	at := snapshot.Position
	c.noteInstalled(m, at)

	c.require(m, "a snapshot from any member holds a committed state and its membership (§5.1, departure 27)",
		c.isCommitted(at) && membershipOf(at, snapshot.Membership).sameVoters(c.membershipIn(at)))
	c.require(m, "a snapshot never takes a store back (§5.1)", at.Index >= m.applied)
	m.applied = at.Index
}

// Changing the membership. Members use different memberships for a while, and any two quorums that can be in use at
// the same time must share a member.

// checkMembershipChange checks a step in which a leader has appended a membership.
func (c *Checker) checkMembershipChange(m *member, before state, next membership) {
	previous := c.membershipIn(before.log)
	c.require(m, "a leader appends a membership only when it has committed the previous one (§4.1, §4.3)",
		previous.at.Index <= m.memory.commit)

	// This settles any change that an earlier leader has begun. Ongaro added the rule in 2015, since changes of a
	// single server are unsafe without it. With joint consensus it is a precaution.
	c.require(m, "a leader appends a membership only when it has committed an entry of its term (departure 5)",
		c.terms[m.memory.term].committed.Index != 0)

	// {A B C} becomes joint, with the old voters {A B C} and the new voters {A B D}, and that becomes {A B D}.
	// Adding a learner or changing an address leaves the voters as they are.
	c.require(m, "voters change only through a joint membership (§4.3, departure 4)",
		slices.Equal(next.oldVoters, previous.newVoters) && !(previous.isJoint() && next.isJoint()))
	c.checkAssignments(m, previous, next)
	c.memberships = append(c.memberships, next)
}

// isQuorum reports whether the members that meet a condition are a majority of the old voters and a majority of the new
// voters (§4.3). Learners do not count (§4.2.1), nor does a leader that is no voter any more (§4.2.2).
func (ms membership) isQuorum(meets func(raft.MemberID) bool) bool {
	for _, voters := range [][]raft.MemberID{ms.oldVoters, ms.newVoters} {
		n := 0
		for _, id := range voters {
			if meets(id) {
				n++
			}
		}
		if 2*n <= len(voters) {
			return false
		}
	}
	return true
}

// Assigning an ID. All rules above assume that a member has exactly one disk. A member that is added in advance gets
// its disk later: an empty data directory, the assignee, takes the member's ID once other members confirm the
// assignment.

// checkAssignments checks that a membership change does not reassign a member that already has a data directory.
func (c *Checker) checkAssignments(m *member, previous, next membership) {
	for _, now := range next.members {
		i := slices.IndexFunc(previous.members, func(x raft.Member) bool { return x.ID == now.ID })
		if i < 0 || previous.members[i].Unassigned {
			continue
		}

		sameAssignee := now.Assignee == 0 || now.Assignee == previous.members[i].Assignee
		c.require(m, "a member that has a data directory is never offered to another one (departure 29)",
			!now.Unassigned && sameAssignee)
	}
}

// ConfirmedAssignment reports that member by has told the data directory assignee that it may take the given ID.
func (c *Checker) ConfirmedAssignment(by, id, assignee raft.MemberID) {
	m := c.member(by)
	c.note(29, true)

	isAssignment := func(x raft.Member) bool { return x.ID == id && x.Assignee == assignee }
	committed := slices.ContainsFunc(c.memberships, func(ms membership) bool {
		return c.isCommitted(ms.at) && slices.ContainsFunc(ms.members, isAssignment)
	})
	c.require(m, "a member confirms only a committed assignment (departure 29)", committed)

	// This should follow from the two rules before.
	c.require(m, "a member ID belongs to at most one data directory (departure 29)",
		c.owners[id] == 0 || c.owners[id] == assignee)
	c.owners[id] = assignee
}

// Reading. A leader may have been deposed without noticing, so it sends a numbered round of heartbeats. If a quorum
// replies in the leader's term, no later leader existed when the round was sent.

// ReadBegan reports that a client has begun a linearizable read at any member. It returns the number of the read.
func (c *Checker) ReadBegan() int {
	c.reads = append(c.reads, c.committed.Index)
	return len(c.reads) - 1
}

// confirmReads records which reads the leader may now grant. A reply to a round also counts for all earlier rounds
// (departure 6), and a follower's read request counts like a reply. A leader that is the only voter needs no replies.
func (c *Checker) confirmReads(m *member) {
	t := c.terms[m.memory.term]
	if t == nil || t.committed.Index == 0 {
		return
	}

	voters := c.membershipIn(m.memory.log)
	// Confirm the reads in order. The next read, whose number is confirmedReads, is confirmed if a quorum has answered
	// a round that was first sent after that read began, or has sent a read request since then.
	for c.confirmedReads < len(c.reads) && voters.isQuorum(func(id raft.MemberID) bool {
		newestAnswered := m.inbox.rounds[origin{id, m.memory.term}]
		byRequest := m.inbox.readRequests[origin{id, m.memory.term}]
		return id == m.id || max(t.rounds[newestAnswered], byRequest) > c.confirmedReads
	}) {
		c.confirmedReads++
	}
}

// ReadGranted reports that a member serves a read from a state that has applied the log up to an index.
func (c *Checker) ReadGranted(id raft.MemberID, read int, index raft.Index) {
	m := c.member(id)
	c.require(m, "a read waits until a quorum has confirmed its leader after the read began (§6.4)",
		read < c.confirmedReads)
	c.require(m, "a read sees all entries that were committed when it began (§6.4)", index >= c.reads[read])
}

// The tree of entries. A position stands for the log that ends there.

// logOfLeader returns a position that stands for the log of the leader of term t, however long that log grows.
func logOfLeader(t raft.Term) raft.Position { return raft.Position{Index: math.MaxInt64, Term: t} }

// entryAt returns the position of the entry that a log has at an index. The index must not be after the log's end.
func (c *Checker) entryAt(log raft.Position, index raft.Index) raft.Position {
	// Walk toward the root, from each term to its base, until reaching the term that wrote the index.
	for t := c.terms[log.Term]; t != nil && index <= t.base.Index; t = c.terms[log.Term] {
		log = t.base
	}
	return raft.Position{Index: index, Term: log.Term}
}

// holds reports whether log contains entry, and therefore all entries before it.
func (c *Checker) holds(log, entry raft.Position) bool {
	return entry.Index <= log.Index && c.entryAt(log, entry.Index) == entry
}

func (c *Checker) isCommitted(entry raft.Position) bool { return c.holds(c.committed, entry) }

// firstMissing returns the first entry that is in the log want but not in the log have, if there is one.
func (c *Checker) firstMissing(have, want raft.Position) (first raft.Position, found bool) {
	for ; want.Index > 0 && !c.holds(have, want); want = c.entryAt(want, want.Index-1) {
		first, found = want, true
	}
	return first, found
}

// membershipIn returns the newest membership in a log.
func (c *Checker) membershipIn(log raft.Position) membership {
	for _, ms := range slices.Backward(c.memberships) {
		if c.holds(log, ms.at) {
			return ms
		}
	}
	return membership{}
}

func membershipOf(at raft.Position, m raft.Membership) membership {
	ms := membership{at: at, members: m.Members}
	for _, x := range m.Members {
		if x.Suffrage == raft.SuffrageVoter || x.Suffrage == raft.SuffrageOutgoing {
			ms.oldVoters = append(ms.oldVoters, x.ID)
		}
		if x.Suffrage == raft.SuffrageVoter || x.Suffrage == raft.SuffrageIncoming {
			ms.newVoters = append(ms.newVoters, x.ID)
		}
	}
	return ms
}

func (ms membership) isJoint() bool { return !slices.Equal(ms.oldVoters, ms.newVoters) }

func (ms membership) sameVoters(other membership) bool {
	return slices.Equal(ms.oldVoters, other.oldVoters) && slices.Equal(ms.newVoters, other.newVoters)
}

// hasLost reports whether the member's disk has lost an entry in the range (after, upTo].
func (m *member) hasLost(after, upTo raft.Index) bool {
	return slices.ContainsFunc(m.lost, func(i raft.Index) bool { return i > after && i <= upTo })
}
