package raft

// When the process of a leader ends, its connections close, and its followers need not wait for the election timeout.
// The report of that is only a hint. It has the effect of an election timeout on one member, which Raft tolerates at
// any time: the member starts a pre-vote, and members that still have a leader ignore it. So a leader is replaced only
// if a majority has lost it. Nothing else depends on the length of the election timeout: reads and the renewals of
// leases are confirmed by a quorum, not by a leader lease.

// PeerStopped reports that the process of a peer seems to have ended. If this member follows that peer, it stops doing
// so, and campaigns at once if it may. A leader no longer relies on that peer for a transfer or a membership change.
// The report may be false or late: the next messages of the peer undo it.
func (c *Core) PeerStopped(peer MemberID) {
	if c.role == RoleLeader {
		// The transport has reported this already, but the peer's last acks may have arrived after that report.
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
	if !c.canCampaignNow() || c.defersCampaign() {
		c.becomeFollower(c.hard.Term, 0, "") // without a leader it answers the vote requests of others
		return
	}

	c.becomePreCandidate()
	c.failoverCampaign = c.campaign
}

// repeatPreVote repeats the unanswered requests of a pre-vote that PeerStopped has started. A voter ignores them until
// it has received its own report. It then campaigns itself, but cannot win if its log is shorter.
//
// Other pre-votes are not repeated. A member that cannot reach a majority would otherwise make the members that can
// yield to it again and again, see yieldPreVote.
func (c *Core) repeatPreVote() {
	if c.role == RolePreCandidate && c.campaign == c.failoverCampaign {
		c.requestVotes(VoteRequest{Pre: true}, c.hard.Term+1)
	}
}

// oneFullTick is how many calls of Tick it takes until a whole tick has surely passed: the first may come at once.
const oneFullTick = 2

// expectSplitVote handles the vote request of a second candidate in this member's term. All followers of a stopped
// leader campaign at nearly the same time, so with more than three voters two of them may pass the pre-vote and split
// the votes. Unless there is a leader by then, the candidate with priority (see yieldPreVote) campaigns again after one
// full tick. It does so only once: on a slow disk or network the votes may just be late.
func (c *Core) expectSplitVote(rival MemberID, last Position) {
	// The pre-vote was one campaign, and the election that follows it has the next number.
	afterFailover := c.failoverCampaign != 0 && c.campaign == c.failoverCampaign+1
	if afterFailover && c.hasPriorityOver(rival, last) {
		c.timeout = min(c.timeout, c.elapsed+oneFullTick)
	}
}
