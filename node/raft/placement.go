package raft

import (
	"fmt"

	"raftsman.dev/node/raft/quorum"
)

// This file moves leadership away from a slow member. A leader with a slow disk, network link or CPU slows down the
// clients of all members. However, if all members are slow, an election only makes things worse, so a leader gives up
// leadership only to a member that is clearly faster.
//
// Each member tracks its delay: the number of ticks that a write would wait for this member's disk and links if it were
// the leader. Followers report their delay in heartbeat replies. For each follower, the leader keeps a running sum
// called the follower's advantage, to which every tick adds
//
//	the leader's delay - 3 × the follower's delay - a tenth of an election timeout
//
// The leader transfers leadership when the advantage reaches a threshold, so a larger difference leads to an earlier
// transfer. With the default timeouts:
//
//	leader               followers            transfer
//	disk frozen          healthy              after 2 s
//	round trips of 0.4 s close to each other  after 5 s
//	round trips of 0.2 s close to each other  after 15 s
//	one sync of 1 s      healthy              none: the sum shrinks again
//	syncs of 1.6 s       syncs of 1.6 s       none
//
// Being the leader can itself cause a delay, for example when the leader's appends saturate its link. Leadership would
// then circle through the cluster forever. To prevent this, a member that has given up leadership keeps reporting its
// former delay for a while.

const (
	// delayFactor is how many times shorter a follower's delay must be for the follower to gain advantage.
	delayFactor = 3
	// quorumDelayFactor is how many times shorter the delays of a whole quorum must be. See fasterPeersAreQuorum.
	quorumDelayFactor = 2
	// allowanceDivisor sets the allowance, the delay that a leader may always cause, to a tenth of an election timeout.
	// The allowance also makes the advantage shrink while the leader is fast, so that occasional slow writes do not add
	// up.
	allowanceDivisor = 10
	// resignedElections is the number of election timeouts for which a former leader keeps reporting the delay that
	// made it give up leadership. This is five minutes with the default timeouts.
	resignedElections = 300
	// maxWaitElections is the maximum number of extra election timeouts that a member waits for a slow disk or link.
	maxWaitElections = 3
	// maxDelay is the largest delay that a peer may report, so that the sums cannot overflow.
	maxDelay = 1 << 20
)

// placement holds the components of this member's delay other than the latency of its log writes.
type placement struct {
	reported      int    // see ReportDelay
	resignedDelay int    // the delay with which this member last gave up leadership
	resignedUntil uint64 // the tick until which the member reports resignedDelay
}

// ReportDelay sets the number of ticks by which this member would delay a write as the leader, not counting its own log
// write. This is usually the round-trip time to the nearest quorum. The value applies until the next call, and has no
// effect on safety.
func (c *Core) ReportDelay(ticks int) { c.placement.reported = ticks }

// leaderDelay returns the delay that this leader causes at the moment.
func (c *Core) leaderDelay() int { return c.placement.reported + c.writer.waitTicks(c.now) }

// followerDelay returns the delay that a follower reports. Unlike leaderDelay, it keeps counting a slow write until a
// faster write completes, so that a slow disk does not appear fast between two writes.
func (c *Core) followerDelay() int {
	delay := c.placement.reported + max(c.writer.waitTicks(c.now), c.writer.lastTicks)
	if !c.intact() {
		delay += c.cfg.ElectionTicks // a damaged member cannot lead until it is repaired
	}
	if c.now < c.placement.resignedUntil {
		delay = max(delay, c.placement.resignedDelay)
	}
	return min(delay, maxDelay)
}

// compareDelays updates each peer's advantage for one tick. The gain per tick is capped at one election timeout.
// Otherwise, after a stall of all members, a peer that recovers a moment before the leader would take over.
func (c *Core) compareDelays() {
	allowance := max(1, c.cfg.ElectionTicks/allowanceDivisor)
	for _, p := range c.peers {
		gain := min(c.leaderDelay()-delayFactor*p.delay-allowance, c.cfg.ElectionTicks)
		p.advantage = min(max(p.advantage+gain, 0), c.clearAdvantage())
	}
}

// clearAdvantage returns the threshold at which a peer's advantage makes it count as clearly faster. It is chosen so
// that peers reach it after two election timeouts if the leader's disk is frozen.
//
// With an election timeout of E ticks, the gain of each tick grows from 0 to about E during the first timeout, which
// adds up to E²/2. During the second timeout it stays at its bound E, which adds E².
func (c *Core) clearAdvantage() int { return 3 * c.cfg.ElectionTicks * c.cfg.ElectionTicks / 2 }

// yieldLeadership starts a leadership transfer if this leader is out of disk space, or if another member is clearly
// faster.
func (c *Core) yieldLeadership() {
	target := c.bestTransferTarget()
	if target == nil || !target.ready() || target.space.Out {
		return
	}

	delay := c.leaderDelay()
	switch {
	case c.space.Out:
		c.startTransfer(target, fmt.Sprintf("it is %v", c.space))
	case c.isClearlyFaster(target) && c.fasterPeersAreQuorum():
		// Cap the reported delay, so that this member can still take over from a much slower leader.
		c.placement.resignedDelay = min(delay, c.cfg.ElectionTicks/2)
		c.placement.resignedUntil = c.now + uint64(resignedElections*c.cfg.ElectionTicks)
		c.yielding = true
		target.advantage = 0 // if the transfer fails, writes are accepted for a while before the next attempt
		c.startTransfer(target,
			fmt.Sprintf("it delays writes by %d heartbeat intervals, that member by %d",
				delay/c.cfg.HeartbeatTicks, target.delay/c.cfg.HeartbeatTicks))
	}
}

// isSlow reports whether a peer's disk or links delay a write by an election timeout or more.
func (c *Core) isSlow(p *progress) bool { return p.delay >= c.cfg.ElectionTicks }

// isClearlyFaster reports whether a peer has had a much shorter delay for long enough, and keeps up with the log.
func (c *Core) isClearlyFaster(p *progress) bool {
	return p.advantage >= c.clearAdvantage() && p.match >= c.commit
}

// fasterPeersAreQuorum reports whether the peers with at most half of this leader's delay form a quorum. If they do
// not, the next leader would wait just as long for votes and acks. If every quorum includes a frozen disk, no new
// leader could be elected at all, whereas this leader can still confirm reads and lease renewals.
func (c *Core) fasterPeersAreQuorum() bool {
	faster := map[MemberID]bool{}
	for _, p := range c.peers {
		faster[p.id] = p.ready() && quorumDelayFactor*p.delay <= c.leaderDelay()
	}
	return quorum.Vote(c.voters, faster) == quorum.Won
}

// extensionFor returns the number of ticks by which to extend a timeout when replies have the given delay. Members with
// slow links extend their timeouts, so that late replies do not cause needless elections.
func (c *Core) extensionFor(delay int) int { return min(2*delay, maxWaitElections*c.cfg.ElectionTicks) }

// campaignExtension returns the number of ticks that a slow member adds to its election timeout. This lets faster
// members campaign first, and keeps a campaign open until its votes can arrive. The extension does not apply while the
// member has a leader, so it does not delay the detection of a leader failure.
func (c *Core) campaignExtension() int {
	if c.leader != 0 {
		return 0
	}
	return c.extensionFor(c.placement.reported)
}

// checkQuorumExtension returns the number of ticks that a leader adds to its CheckQuorum period. If even the fastest
// possible successor reports a delay, late replies are no reason to step down. It returns 0 on other members.
func (c *Core) checkQuorumExtension() int {
	fastest := -1
	for _, p := range c.peers {
		if c.votesInNewHalf(p.id) && (fastest < 0 || p.delay < fastest) {
			fastest = p.delay
		}
	}
	return c.extensionFor(max(fastest, 0))
}
