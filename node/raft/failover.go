package raft

// This file implements fast failover. When the leader's process exits, its connections close, so the followers can
// start an election without waiting for the election timeout.
//
// A closed connection is only a hint, and acting on it is safe. It has the same effect as an election timeout on one
// member, which Raft tolerates at any time: the member starts a pre-vote, and members that still have a leader ignore
// the request. The leader is therefore replaced only if a majority has lost contact with it. Nothing else depends on
// the length of the election timeout, because reads and lease renewals are confirmed by a quorum rather than by a
// leader lease.

// PeerStopped notifies the core that the peer's process appears to have exited. If the peer is this member's leader,
// the member stops following it and, if it is allowed to, campaigns immediately. If this member is the leader, it no
// longer counts on the peer for a leadership transfer or a membership change. A false or late notification is harmless,
// because the peer's next messages undo its effect.
func (c *Core) PeerStopped(peer MemberID) {
	if c.role == RoleLeader {
		// The transport has already called Unreachable, but the peer's last acks may have arrived after that call.
		c.Unreachable(peer)
		if c.transferTarget != 0 && c.transferTarget == peer {
			c.abortTransfer()
		}
		return
	}
	if c.role != RoleFollower || c.leader == 0 || c.leader != peer {
		return
	}

	c.out.Events = append(c.out.Events, LeaderStopped{Leader: peer})
	// Do not campaign if this member is not eligible or its disk lags, or if it should let healthier members go first.
	if !c.canCampaignNow() || c.defersCampaign() {
		c.becomeFollower(c.hard.Term, 0, "") // without a leader, the member answers other members' vote requests
		return
	}

	c.becomePreCandidate()
	// c.campaign numbers this member's pre-votes and elections. Remember the number of this pre-vote, because only a
	// failover gets the faster retries below.
	c.failoverCampaign = c.campaign
}

// repeatPreVote resends the unanswered requests of a pre-vote that PeerStopped started. For example, followers A and B
// lose their leader, and A notices first. B still believes in the leader, and ignores A's request. B then notices too
// and campaigns, but cannot win if its log is shorter than A's. Unless A asks again, both wait for an election timeout.
//
// Other pre-votes are not repeated. Otherwise a member that cannot reach a majority would repeatedly make better
// connected members abandon their campaigns (see yieldPreVote).
func (c *Core) repeatPreVote() {
	if c.role == RolePreCandidate && c.campaign == c.failoverCampaign {
		c.requestVotes(VoteRequest{Pre: true}, c.hard.Term+1)
	}
}

// oneFullTick is the number of Tick calls after which a full tick has certainly passed. The first call may come
// immediately.
const oneFullTick = 2

// expectSplitVote handles a vote request from a competing candidate in this member's term. last is the end of the
// competitor's log. All followers of a stopped leader campaign at nearly the same time, so with more than three voters,
// two of them may pass the pre-vote and split the vote.
//
// The candidate with priority, which has the more up-to-date log or else the higher ID, then shortens its election
// timeout to one full tick. It retries early only once, because on a slow disk or network the votes may simply be late.
func (c *Core) expectSplitVote(competitor MemberID, last Position) {
	// The pre-vote counts as one campaign, so the election that follows it has the next campaign number.
	afterFailover := c.failoverCampaign != 0 && c.campaign == c.failoverCampaign+1
	if afterFailover && c.hasPriorityOver(competitor, last) {
		c.timeout = min(c.timeout, c.elapsed+oneFullTick)
	}
}
