package raft

// Transfer starts a leadership transfer to the member to, which must be a voter that is not being removed (thesis
// §3.10). If to is 0, the core chooses the target. Proposals are rejected until another member leads or an election
// timeout has passed. The result is reported under the request ID ref, in Output.Accepted once the transfer has
// started, or in Output.Refused.
func (c *Core) Transfer(ref uint64, to MemberID) {
	target := c.bestTransferTarget()
	if to != 0 {
		target = c.peer(to)
	}
	switch {
	case c.role != RoleLeader:
		c.refuse(ref, RefusedNoLeader)
	case c.transferTarget != 0 && (target == nil || c.transferTarget != target.id):
		c.refuse(ref, RefusedTransferring)
	case target == nil || !c.votesInNewHalf(target.id):
		c.refuse(ref, RefusedUnknownMember)
	default:
		c.out.Accepted = append(c.out.Accepted, Accepted{Ref: ref})
		if c.transferTarget == 0 {
			c.startTransfer(target, TransferRequested)
		}
	}
}

// startTransfer starts a leadership transfer to target, which must be a voter that is not being removed.
func (c *Core) startTransfer(target *progress, reason string) {
	c.transferTarget, c.transferTicks = target.id, 0
	c.out.Events = append(c.out.Events, TransferStarted{To: target.id, Reason: reason})
	c.maybeFinishTransfer(target)
}

// tickTransfer aborts a transfer that has lasted for an election timeout. If no transfer is in progress, it checks
// whether this leader should hand over to a healthier member.
func (c *Core) tickTransfer() {
	if c.transferTarget != 0 {
		c.transferTicks++
		if c.transferTicks < c.cfg.ElectionTicks {
			return
		}
		if c.yielding {
			// This leader is handing over because it is slow, and the target still has not taken over. The leader's
			// link may be too slow to deliver the rest of its log, so tell the target to campaign without it. That can
			// succeed, because a leader yields only if the faster members form a quorum. The members that proposed the
			// missing entries then propose them again.
			c.send(c.transferTarget, TimeoutNow{})
		}
		c.abortTransfer()
	}

	c.yieldLeadership()
}

// abortTransfer ends the transfer in progress. The next transfer prefers another target.
func (c *Core) abortTransfer() {
	c.peer(c.transferTarget).transferFailed = true
	c.transferTarget = 0
	c.yielding = false
}

// maybeFinishTransfer sends TimeoutNow to the transfer target once the target holds the whole log. If the target
// campaigned with a shorter log, it would depose this leader and might then be denied the votes to win.
func (c *Core) maybeFinishTransfer(p *progress) {
	if c.transferTarget == p.id && p.match == c.log.last.Index {
		c.send(p.id, TimeoutNow{})
	}
}

// votesInNewHalf reports whether id is a voter that is not being removed. In a joint membership, that means a member of
// the new voter set.
func (c *Core) votesInNewHalf(id MemberID) bool {
	x, ok := c.log.config().membership.Find(id)
	return ok && (x.Suffrage == SuffrageVoter || x.Suffrage == SuffrageIncoming)
}

// bestTransferTarget returns the best target for a leadership transfer among the voters that are not being removed, or
// nil if there is none. In order of importance, it prefers a peer that:
//  1. has replied recently,
//  2. is acknowledging appends,
//  3. was not the target of a failed transfer,
//  4. is not out of disk space,
//  5. has a store that has not diverged from the majority's,
//  6. does not delay writes by an election timeout,
//  7. is clearly faster than this leader,
//  8. has more of the log.
func (c *Core) bestTransferTarget() *progress {
	var best *progress
	better := func(p *progress) bool {
		switch {
		case best == nil:
			return true
		case p.alive() != best.alive():
			return p.alive()
		case p.replicating() != best.replicating():
			return p.replicating()
		case p.transferFailed != best.transferFailed:
			return best.transferFailed
		case p.space.Out != best.space.Out:
			return best.space.Out
		case p.differs() != best.differs():
			return best.differs()
		case c.isSlow(p) != c.isSlow(best):
			return c.isSlow(best)
		case c.isClearlyFaster(p) != c.isClearlyFaster(best):
			return c.isClearlyFaster(p)
		}
		return p.match > best.match
	}

	for _, p := range c.peers {
		if c.votesInNewHalf(p.id) && better(p) {
			best = p
		}
	}

	return best
}
