package raft

import (
	"fmt"

	"raftsman.dev/node/raft/quorum"
)

// mayCampaign reports whether this member may start an election. The member must be able to read its whole log, because
// as leader it may have to send any entry. It must also be a voter, either in the newest membership or in the last
// committed membership (thesis §4.2.2). To see why the committed membership counts, suppose that leader A removes
// itself from {A, B}, and restarts before it has sent the final entry:
//
//	log of A: {A, B} -> {B} (joint), {B}    A is not a voter in its newest membership
//	log of B: {A, B} -> {B} (joint)         B needs A's vote, which A denies because B's log is shorter
//
// If A did not campaign, there would never be a leader again.
func (c *Core) mayCampaign() bool {
	if !c.intact() {
		return false
	}
	if c.voters.Has(c.cfg.ID) {
		return true
	}
	m, ok := c.log.configUpTo(c.commit).membership.Find(c.cfg.ID)
	return ok && m.Suffrage != SuffrageLearner
}

// isOnlyVoter reports whether this member is the only voter and has no leader. Such a member can campaign without
// waiting for its election timeout.
func (c *Core) isOnlyVoter() bool {
	return c.leader == 0 && len(c.voters.Incoming) == 1 && len(c.voters.Outgoing) == 0 && c.voters.Has(c.cfg.ID)
}

// becomePreCandidate starts a pre-vote, which does not change the term (thesis §9.6).
//
// Without pre-votes, a partitioned member would raise its term at every timeout, and the higher term would depose a
// healthy leader when the member reconnects.
func (c *Core) becomePreCandidate() {
	c.startCampaign(RolePreCandidate, VoteRequest{Pre: true}, c.hard.Term+1)
	c.votes[c.cfg.ID] = true
	c.countVotes()
}

// becomeCandidate starts an election. The member counts its own vote and sends the vote requests only after that vote
// is durable (see Persisted and sendVote).
func (c *Core) becomeCandidate(transfer bool) {
	c.hard.Term, c.hard.Vote = c.hard.Term+1, c.cfg.ID
	c.startCampaign(RoleCandidate, VoteRequest{Transfer: transfer}, c.hard.Term)
}

// startCampaign switches to the given candidate role and sends req to all other voters. In a joint membership, these
// are both the old and the new voters.
func (c *Core) startCampaign(role Role, req VoteRequest, term Term) {
	if c.role == RoleLeader {
		panic(fmt.Sprintf("raft: member %v leads and would campaign in term %d", c.cfg.ID, term))
	}

	c.setLeader(0)
	c.role, c.votes = role, map[MemberID]bool{}
	c.campaign++
	c.resetElectionTimer()
	c.emitRoleChanged("")
	c.requestVotes(req, term)
}

// requestVotes sends the current campaign's request to every other voter that has not replied yet.
func (c *Core) requestVotes(req VoteRequest, term Term) {
	req.Campaign, req.Last = c.campaign, c.log.last

	for _, x := range c.log.config().membership.Members {
		_, answered := c.votes[x.ID]
		if x.ID != c.cfg.ID && c.voters.Has(x.ID) && !answered {
			c.sendVote(x.ID, req, term)
		}
	}
}

// sendVote sends a vote request or reply once the term and vote are durable (thesis §3.8). Otherwise B could vote for A
// in term 5, lose power, restart without that vote, and vote for C in term 5. A and C would both lead that term.
//
// The term argument differs from this member's term only for pre-vote requests and grants, which carry a future term.
func (c *Core) sendVote(to MemberID, b Body, term Term) {
	m := c.message(to, b)
	m.Term = term
	c.out.MessagesAfterPersist = append(c.out.MessagesAfterPersist, m)
}

func (c *Core) countVotes() {
	outcome := quorum.Vote(c.voters, c.votes)
	switch {
	case outcome == quorum.Lost:
		c.becomeFollower(c.hard.Term, 0, "")
	case outcome == quorum.Won && c.role == RolePreCandidate:
		c.becomeCandidate(false)
	case outcome == quorum.Won:
		c.becomeLeader()
	}
}

// handleVoteRequest answers a vote request. Learners answer too, because a learner may have been promoted to voter
// without having received that membership entry yet.
func (c *Core) handleVoteRequest(m Message, req VoteRequest) {
	if m.Term < c.hard.Term {
		c.answerVote(m, req, false, c.hard.Term)
		return
	}

	// Leader stickiness (thesis §4.2.3): a member that has a leader ignores vote requests for a higher term, unless the
	// campaign is part of a leadership transfer. Otherwise a member that has merely lost its own link to the leader
	// could depose the leader.
	hasLeader := c.leader != 0 && c.elapsed < c.cfg.ElectionTicks+c.checkQuorumExtension()
	if hasLeader && !req.Transfer && m.Term > c.hard.Term {
		return
	}

	// The election restriction (thesis §3.6.1). A committed entry is stored on a majority, so every majority of voters
	// includes a member that has the entry. That member denies its vote to a candidate without the entry, so the
	// candidate cannot win and overwrite it.
	upToDate := req.Last.AtLeast(c.log.last)
	if req.Pre {
		c.decidePreVote(m, req, upToDate)
	} else {
		c.decideVote(m, req, upToDate)
	}
}

// decidePreVote answers whether this member would vote for the sender in m.Term. The answer is not a promise: the term
// and vote do not change, and several members may be granted a pre-vote for the same term (thesis §9.6).
func (c *Core) decidePreVote(m Message, req VoteRequest, upToDate bool) {
	switch {
	case m.Term == c.hard.Term:
		c.answerVote(m, req, false, c.hard.Term)
	case !upToDate:
		c.answerVote(m, req, false, c.hard.Term)
		c.shortenElectionTimeout()
	default:
		c.answerVote(m, req, true, m.Term)
		if c.role == RolePreCandidate {
			c.yieldPreVote(m.From, req.Last)
		}
	}
}

// decideVote grants or denies this member's vote in m.Term.
func (c *Core) decideVote(m Message, req VoteRequest, upToDate bool) {
	if m.Term > c.hard.Term {
		c.becomeFollower(m.Term, 0, "member "+m.From.String()+" campaigns in a higher term")
	}

	// A member votes only once per term (thesis §3.4). Any two majorities share a voter, so at most one candidate wins.
	// A repeated request from the same candidate is granted again.
	granted := upToDate && (c.hard.Vote == m.From || (c.hard.Vote == 0 && c.leader == 0))
	if granted {
		// The candidate gets a whole timeout to win before this member competes with it.
		c.hard.Vote = m.From
		c.resetElectionTimer()
	}

	c.answerVote(m, req, granted, c.hard.Term)
	if !upToDate && c.leader == 0 && c.hard.Vote == 0 {
		c.shortenElectionTimeout()
	}
	if c.role == RoleCandidate {
		c.expectSplitVote(m.From, req.Last)
	}
}

// yieldPreVote abandons this member's pre-vote if a peer with higher priority is campaigning at the same time. That is
// common when two members waited for the same disk or lost the same leader, and two candidates would split the vote and
// waste an election timeout. Each member still grants the other's pre-vote, so that neither depends on a peer that
// makes no progress.
func (c *Core) yieldPreVote(to MemberID, last Position) {
	if !c.hasPriorityOver(to, last) {
		c.becomeFollower(c.hard.Term, 0, "")
	}
}

// hasPriorityOver reports whether this member should prevail over a peer that campaigns at the same time and whose log
// ends at last. The more up-to-date log wins, and the higher ID breaks a tie.
func (c *Core) hasPriorityOver(peer MemberID, last Position) bool {
	if last == c.log.last {
		return c.cfg.ID > peer
	}
	return c.log.last.AtLeast(last)
}

// shortenElectionTimeout makes this member campaign soon, after it has denied its vote to a peer with an outdated log.
// The request shows that there is no leader, and that peer cannot win.
//
// This happens when a leader fails while some followers lag, in which case half of the elections would otherwise take
// an extra timeout. It also happens when a transfer target with a slow disk campaigns after the leader has aborted the
// transfer. With more than three voters, the campaigns are spread over several ticks, and yieldPreVote resolves any
// that still coincide.
func (c *Core) shortenElectionTimeout() {
	if c.role == RoleFollower {
		spreadTicks := max(1, len(c.voters.Incoming)-2)
		c.timeout = min(c.timeout, c.elapsed+1+c.cfg.Rand.IntN(spreadTicks))
	}
}

func (c *Core) answerVote(m Message, req VoteRequest, granted bool, term Term) {
	c.sendVote(m.From, VoteReply{Pre: req.Pre, Granted: granted, Campaign: req.Campaign}, term)
}

func (c *Core) handleVoteReply(m Message, reply VoteReply) {
	// A granted pre-vote merely echoes the future term of the request. Adopting that term would raise the term without
	// a majority, which is exactly what pre-votes are meant to prevent.
	if m.Term > c.hard.Term && !(reply.Pre && reply.Granted) {
		c.becomeFollower(m.Term, 0, "member "+m.From.String()+" is in a higher term")
		return
	}

	if !c.awaitsVote(m.Term, reply) {
		return
	}
	if _, ok := c.votes[m.From]; !ok {
		c.votes[m.From] = reply.Granted
		c.countVotes()
	}
}

// awaitsVote reports whether reply, sent with the given term, belongs to this member's current campaign.
func (c *Core) awaitsVote(term Term, reply VoteReply) bool {
	// Comparing terms is not enough. Successive pre-votes use the same term, and a voter that granted an earlier
	// pre-vote may have found a leader since.
	if reply.Campaign != c.campaign {
		return false
	}
	if !reply.Pre {
		return c.role == RoleCandidate && term == c.hard.Term
	}
	// A granted pre-vote carries the requested term, while a denial carries the voter's own term.
	return c.role == RolePreCandidate && (!reply.Granted || term == c.hard.Term+1)
}

// becomeLeader makes this member the leader and appends a no-op entry. A new leader learns the commit index only by
// committing an entry of its own term (thesis §3.6.2, §6.4); maybeCommit explains why.
//
// Until the no-op is committed, the leader grants no reads and accepts no membership changes. Without the no-op, both
// would have to wait for the next client write.
func (c *Core) becomeLeader() {
	if c.role != RoleCandidate {
		panic(fmt.Sprintf("raft: member %v would go from %v to leader in term %d", c.cfg.ID, c.role, c.hard.Term))
	}

	c.role, c.votes = RoleLeader, nil
	c.leader = c.cfg.ID
	c.elapsed = 0
	c.uncommitted = PayloadBytes(c.log.between(c.commit+1, c.log.last.Index))
	c.updatePeers(c.log.config().membership)
	c.decideSpace()
	c.stateCheck.beginTerm()
	c.noop = c.log.last.Index + 1
	c.append(EntryNoop, nil)
	for _, p := range c.peers {
		p.becomeProbe(c.noop)
	}

	c.emitRoleChanged("")
}

// clearLeaderState rejects all pending reads and discards the leader-only state.
func (c *Core) clearLeaderState() {
	for _, round := range append(c.rounds, readRound{reads: c.newReads}) {
		for _, r := range round.reads {
			c.answerRead(r, 0, RefusedNoLeader)
		}
	}
	c.leaderState = leaderState{}
}
