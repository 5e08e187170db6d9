package raft

import (
	"fmt"

	"raftsman.dev/node/raft/quorum"
)

// A leader with a slow disk, link or processor slows down the clients of all members. But if all members are slow, an
// election only makes things worse. So a leader gives up its role by itself only to a member that is clearly better
// off.
//
// Each member knows its delay: the ticks that a write would wait for this member's disk and links if it led. Followers
// report theirs with each heartbeat. At every tick the leader adds up, for each of them,
//
//	its own delay - 3 × the follower's delay - a tenth of an election timeout
//
// and it transfers leadership when that sum is large enough. The greater the difference, the sooner that happens. With
// the default timeouts:
//
//	leader               followers            transfer
//	disk frozen          healthy              after 2 s
//	round trips of 0.4 s close to each other  after 5 s
//	round trips of 0.2 s close to each other  after 15 s
//	one sync of 1 s      healthy              none: the sum shrinks again
//	syncs of 1.6 s       syncs of 1.6 s       none
//
// A delay may come with the role, as on a link which the leader's own appends fill. It would then drive leadership
// round the cluster for ever. So a member that has given up leadership goes on reporting that delay for a while.

const (
	// delayFactor is how many times shorter the delay of a member must be for it to be clearly better off.
	delayFactor = 3
	// quorumDelayFactor is how many times shorter the delays of a whole quorum must be, see fasterPeersAreQuorum.
	quorumDelayFactor = 2
	// allowanceDivisor gives the part of an election timeout that a leader may always delay writes. The allowance also
	// makes the sum shrink while the leader is fast, so that occasional slow writes do not add up.
	allowanceDivisor = 10
	// resignedElections is for how many election timeouts a member reports the delay with which it gave up leadership:
	// five minutes with the default timeouts.
	resignedElections = 300
	// maxWaitElections is for how many further election timeouts a member waits at most for a slow disk or link.
	maxWaitElections = 3
	// maxDelay bounds a reported delay, so that no value from a peer overflows the sums.
	maxDelay = 1 << 20
)

// placement holds the parts of this member's delay that its log writer does not show.
type placement struct {
	reported      int    // see ReportDelay
	resignedDelay int    // the delay with which this member last gave up leadership
	resignedUntil uint64 // the tick until which it reports that delay
}

// ReportDelay reports for how many ticks this member would delay a write as the leader, apart from writing its log:
// usually the round trip to the nearest quorum. The value holds until the next call. It has no effect on safety.
func (c *Core) ReportDelay(ticks int) { c.placement.reported = ticks }

// leaderDelay returns the delay that this leader causes at the moment.
func (c *Core) leaderDelay() int { return c.placement.reported + c.writer.waitTicks(c.now) }

// followerDelay returns the delay that a follower reports. Unlike leaderDelay it counts a slow write until a faster
// write has followed, so that a slow disk does not seem fast between two writes.
func (c *Core) followerDelay() int {
	delay := c.placement.reported + max(c.writer.waitTicks(c.now), c.writer.lastTicks)
	if !c.intact() {
		delay += c.cfg.ElectionTicks // it cannot lead before its repair, but it still votes and acknowledges
	}
	if c.now < c.placement.resignedUntil {
		delay = max(delay, c.placement.resignedDelay)
	}
	return min(delay, maxDelay)
}

// compareDelays adds one tick to the advantage of each peer. A tick adds at most an election timeout, so that a member
// which recovers from a common stall a moment earlier than the leader does not take over.
func (c *Core) compareDelays() {
	allowance := max(1, c.cfg.ElectionTicks/allowanceDivisor)
	for _, p := range c.peers {
		gain := min(c.leaderDelay()-delayFactor*p.delay-allowance, c.cfg.ElectionTicks)
		p.advantage = min(max(p.advantage+gain, 0), c.clearAdvantage())
	}
}

// clearAdvantage returns the sum at which a peer is clearly better off. A frozen disk reaches it after two election
// timeouts.
//
// With an election timeout of E ticks, the gain of each tick grows from 0 to about E during the first timeout, which
// adds up to E²/2. During the second timeout it stays at its bound E, which adds E².
func (c *Core) clearAdvantage() int { return 3 * c.cfg.ElectionTicks * c.cfg.ElectionTicks / 2 }

// yieldLeadership starts a transfer if another member is clearly better off than this leader.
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
		// The bound lets this member take over again from a leader that is much worse off.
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

// fasterPeersAreQuorum reports whether a quorum has at most half of this leader's delay. Otherwise the next leader
// would wait just as long for votes and acknowledgements. With a frozen disk in every quorum there would be no leader
// at all, while this leader can still confirm reads and renewals.
func (c *Core) fasterPeersAreQuorum() bool {
	faster := map[MemberID]bool{}
	for _, p := range c.peers {
		faster[p.id] = p.ready() && quorumDelayFactor*p.delay <= c.leaderDelay()
	}
	return quorum.Vote(c.voters, faster) == quorum.Won
}

// extensionFor returns by how many ticks a timeout is extended for answers with this delay.
func (c *Core) extensionFor(delay int) int { return min(2*delay, maxWaitElections*c.cfg.ElectionTicks) }

// campaignExtension lets faster members campaign first, and lets a campaign last until its votes can arrive. It does
// not delay the moment at which a follower gives up on its leader.
func (c *Core) campaignExtension() int {
	if c.leader != 0 {
		return 0
	}
	return c.extensionFor(c.placement.reported)
}

// checkQuorumExtension keeps a leader from stepping down over late answers while even the fastest of its possible
// successors reports a delay. It is 0 in other roles.
func (c *Core) checkQuorumExtension() int {
	fastest := -1
	for _, p := range c.peers {
		if c.votesInNewHalf(p.id) && (fastest < 0 || p.delay < fastest) {
			fastest = p.delay
		}
	}
	return c.extensionFor(max(fastest, 0))
}
