package raft

// Transfer starts a leadership transfer to a voter that stays in the membership (thesis §3.10). If to is 0, the core
// chooses it. Proposals are refused until another member leads or an election timeout has passed. The answer is an
// Accepted once the transfer has begun, or a Refused, with the same ref.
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

// startTransfer starts a leadership transfer to a voter that stays in the membership.
func (c *Core) startTransfer(target *progress, reason string) {
	c.transferTarget, c.transferTicks = target.id, 0
	c.out.Events = append(c.out.Events, TransferStarted{To: target.id, Reason: reason})
	c.maybeFinishTransfer(target)
}

// tickTransfer gives up a transfer after an election timeout. Without a transfer it checks whether a transfer is due.
func (c *Core) tickTransfer() {
	if c.transferTarget != 0 {
		c.transferTicks++
		if c.transferTicks < c.cfg.ElectionTicks {
			return
		}
		if c.yielding {
			// The link of this leader may be too slow for the rest of its log. The faster members are a quorum, and can
			// elect one of them without those entries, which their origins then propose again.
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

// maybeFinishTransfer sends TimeoutNow to the transfer target once it holds the whole log. With a shorter log its
// campaign would depose this leader, and might then fail on the election restriction.
func (c *Core) maybeFinishTransfer(p *progress) {
	if c.transferTarget == p.id && p.match == c.log.last.Index {
		c.send(p.id, TimeoutNow{})
	}
}

// votesInNewHalf reports whether a member votes in the new half of the membership.
func (c *Core) votesInNewHalf(id MemberID) bool {
	x, ok := c.log.config().membership.Find(id)
	return ok && (x.Suffrage == SuffrageVoter || x.Suffrage == SuffrageIncoming)
}

// bestTransferTarget returns the best target for a leadership transfer among the voters that stay in the membership, or
// nil if there is none. The cases below are in order of importance: the first difference between two peers decides.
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
