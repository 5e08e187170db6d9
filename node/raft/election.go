package raft

import (
	"fmt"

	"raftsman.dev/node/raft/quorum"
)

// mayCampaign reports whether this member may start an election. It must be able to read its whole log, which a leader
// may have to send. And it must be a voter in the membership in force, or in the last committed membership
// (thesis §4.2.2). For example, leader A removes itself from {A, B}, and restarts before it has sent the last entry:
//
//	A: joint, {B}    is no voter in its newest membership
//	B: joint         needs the vote of A, which refuses because B's log is shorter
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

// isOnlyVoter reports whether this member is the only voter and follows no leader. Then it need not wait for its
// election timeout.
func (c *Core) isOnlyVoter() bool {
	return c.leader == 0 && len(c.voters.Incoming) == 1 && len(c.voters.Outgoing) == 0 && c.voters.Has(c.cfg.ID)
}

// becomePreCandidate starts a pre-vote, which does not change the term (thesis §9.6).
//
// Without it, a member that is cut off would raise its term at every timeout, and depose a healthy leader with that
// term when it returns.
func (c *Core) becomePreCandidate() {
	c.startCampaign(RolePreCandidate, VoteRequest{Pre: true}, c.hard.Term+1)
	c.votes[c.cfg.ID] = true
	c.countVotes()
}

// becomeCandidate starts an election. The member's own vote counts once it is durable, and only then are the vote
// requests sent (see Persisted and sendVote).
func (c *Core) becomeCandidate(transfer bool) {
	c.hard.Term, c.hard.Vote = c.hard.Term+1, c.cfg.ID
	c.startCampaign(RoleCandidate, VoteRequest{Transfer: transfer}, c.hard.Term)
}

// startCampaign takes the role of a candidate and sends a vote request to every other voter of both halves.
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

// requestVotes sends a request of the current campaign to every other voter that has not answered it.
func (c *Core) requestVotes(req VoteRequest, term Term) {
	req.Campaign, req.Last = c.campaign, c.log.last

	for _, x := range c.log.config().membership.Members {
		_, answered := c.votes[x.ID]
		if x.ID != c.cfg.ID && c.voters.Has(x.ID) && !answered {
			c.sendVote(x.ID, req, term)
		}
	}
}

// sendVote sends a vote request or its reply, once term and vote are durable (thesis §3.8). Otherwise B could vote for
// A in term 5, lose power, restart without that vote, and vote for C in term 5. A and C would both lead that term.
//
// term differs from this member's term in the request and the grant of a pre-vote, which name a future term.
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

// handleVoteRequest answers a vote request with any suffrage: a learner may already be a voter and not have received
// the joint entry yet.
func (c *Core) handleVoteRequest(m Message, req VoteRequest) {
	if m.Term < c.hard.Term {
		c.answerVote(m, req, false, c.hard.Term)
		return
	}

	// Leader stickiness (thesis §4.2.3): a member that has a leader ignores vote requests of a higher term, unless the
	// leader itself has started the campaign. Otherwise a member that has only lost its own link to the leader could
	// depose it.
	hasLeader := c.leader != 0 && c.elapsed < c.cfg.ElectionTicks+c.checkQuorumExtension()
	if hasLeader && !req.Transfer && m.Term > c.hard.Term {
		return
	}

	// The election restriction (thesis §3.6.1). A committed entry is on a majority, so every majority of voters
	// includes a member that has it. That member's refusal keeps a candidate without the entry from winning and
	// overwriting it.
	upToDate := req.Last.AtLeast(c.log.last)
	if req.Pre {
		c.decidePreVote(m, req, upToDate)
	} else {
		c.decideVote(m, req, upToDate)
	}
}

// decidePreVote answers whether this member would vote for the sender in m.Term. The answer is no promise: term and
// vote stay as they are, and several members may get a grant for the same term (thesis §9.6).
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

// decideVote grants or refuses this member's vote in m.Term.
func (c *Core) decideVote(m Message, req VoteRequest, upToDate bool) {
	if m.Term > c.hard.Term {
		c.becomeFollower(m.Term, 0, "member "+m.From.String()+" campaigns in a higher term")
	}

	// One vote in a term (thesis §3.4): two majorities share a voter, so at most one candidate wins. A repeated request
	// of the same candidate is granted again.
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

// yieldPreVote ends this member's pre-vote in favour of a peer that campaigns at the same time, as members do that
// waited for the same disk or lost the same leader. Two candidates would split the votes and cost an election timeout.
// Both pre-votes are still granted, so that no member waits for a peer that makes no progress.
func (c *Core) yieldPreVote(to MemberID, last Position) {
	if !c.hasPriorityOver(to, last) {
		c.becomeFollower(c.hard.Term, 0, "")
	}
}

// hasPriorityOver decides between this member and a peer that campaigns at the same time, and whose log ends at last.
// The more up-to-date log has priority, then the higher ID.
func (c *Core) hasPriorityOver(peer MemberID, last Position) bool {
	if last == c.log.last {
		return c.cfg.ID > peer
	}
	return c.log.last.AtLeast(last)
}

// shortenElectionTimeout shortens the election timeout after a vote request from a peer that lacks entries: there is no
// leader, and that peer cannot win. This happens when a leader has left some followers behind, which would cost another
// election timeout half of the time. It also happens when a transfer target with a slow disk campaigns after the leader
// has given up the transfer. With more than three voters the campaigns are spread over several ticks; yieldPreVote
// resolves two at the same time.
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
	// A granted pre-vote only repeats the future term of the request. Following it would raise the term without a
	// majority, which the pre-vote exists to prevent.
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

// awaitsVote reports whether a reply of a term answers the request of this member's current campaign.
func (c *Core) awaitsVote(term Term, reply VoteReply) bool {
	// The term is not enough: successive pre-votes ask for the same term, and a voter that granted an earlier pre-vote
	// may have a leader by now.
	if reply.Campaign != c.campaign {
		return false
	}
	if !reply.Pre {
		return c.role == RoleCandidate && term == c.hard.Term
	}
	// A granted pre-vote has the term that was requested, a refusal has the voter's own term.
	return c.role == RolePreCandidate && (!reply.Granted || term == c.hard.Term+1)
}

// becomeLeader starts the term with a no-op: the leader learns the commit index only from an entry of its own term
// (thesis §3.6.2, §6.4).
//
// Until the no-op is committed, the leader grants no read and accepts no membership change. Without it, both would wait
// for the next write of a client. maybeCommit explains why older entries do not help.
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

// clearLeaderState refuses the reads that only a leader can answer, and drops the state that only a leader has.
func (c *Core) clearLeaderState() {
	for _, round := range append(c.rounds, readRound{reads: c.newReads}) {
		for _, r := range round.reads {
			c.answerRead(r, 0, RefusedNoLeader)
		}
	}
	c.leaderState = leaderState{}
}
