package raft

// This file installs snapshots and shortens the log. The core runs no I/O. It returns requests in an Output, which its
// caller collects with Take. Three indexes matter here: c.commit, c.applying (entries up to there were handed to the
// store), and c.applied (the store has finished them). An entry is "lost" if its content on this member's disk is
// damaged.

// SnapshotReceived notifies the core that a complete, verified snapshot from a peer is ready to be installed. The core
// either requests the installation in Output.Install, or ignores the snapshot because it is unnecessary or implausible.
// A leader always ignores it, because the leader's log holds all committed entries. A snapshot contains only committed
// state and may come from any member, so receiving one does not make the sender the leader.
//
// This call must be the only input between two calls to Take. Installing a snapshot compacts the log, which would drop
// entries that an earlier input has appended but that have not reached the log writer yet. Output.Commit could also
// contain entries from before the snapshot.
func (c *Core) SnapshotReceived(from MemberID, start LogStart) {
	if !c.isPossibleSnapshot(start) {
		return
	}

	// c.log.holds(at) means that the log has an entry with the snapshot's index and term.
	at := start.Position
	switch {
	// A leader needs no snapshot.
	case c.role == RoleLeader:
	case c.log.holds(at) && c.snapshotRepairs(at.Index):
		// The log matches the snapshot, but the store cannot get there by applying it.
		c.keepLog(start)
	case at.Index <= c.commit: // nothing new, and the store must not go back
	case c.log.holds(at):
		// Applying the log leads to the same state, so the snapshot only proves that its index is committed. Restarting
		// the log would drop the entries after the snapshot, which this member may have acknowledged (thesis figure
		// 5.3).
		c.advanceCommit(at.Index)
	default:
		// The log ends before the snapshot, or conflicts with it.
		c.restartLog(start)
	}

	if c.leader == from {
		c.sendAfterPersist(from, AppendReply{Match: c.commit})
	}
}

// snapshotRepairs reports whether a snapshot at the given index, which the log already covers, would repair damage.
// That is the case if the store must be rebuilt, or if an entry at or before the index is lost. A snapshot never undoes
// entries that were already passed to the applier.
func (c *Core) snapshotRepairs(at Index) bool {
	if c.awaitsSnapshot() {
		return true
	}
	return at >= c.applying && len(c.repair.lost) > 0 && c.repair.lost[0] <= at
}

// keepLog switches the store to a snapshot but keeps the log entries after it, because this member has acknowledged
// them.
func (c *Core) keepLog(start LogStart) {
	at := start.Position.Index
	c.advanceCommit(at)
	c.applying = at
	c.out.Install = &Install{LogStart: start, KeepLog: true}
	c.compact(start)
}

// restartLog discards the log and starts a new one after the snapshot. No entry that may be committed is lost, because
// the old log either ends before the snapshot or conflicts with it.
func (c *Core) restartLog(start LogStart) {
	at := start.Position.Index
	// The log's last term must not exceed the term in the hard state, or New would reject the log at the next start.
	if start.Position.Term > c.hard.Term || c.role != RoleFollower {
		c.becomeFollower(max(start.Position.Term, c.hard.Term), 0, "")
	}
	c.forgetLost(0, c.log.last.Index)
	c.log.reset(start)
	c.advanceCommit(at)
	c.applying = at
	c.writer.restartAt(start)
	c.out.Install = &Install{LogStart: start}
	c.switchToConfig()
}

// Compacted notifies the core that the log on disk was compacted and now begins after start.
func (c *Core) Compacted(start LogStart) {
	if at := start.Position.Index; at > c.log.start.Position.Index && at <= c.applied {
		c.compact(start)
	}
}

// CompactedByLeader returns the index up to which the leader has compacted its log, as far as this member knows. The
// leader keeps the later entries for members that lag or are down. A follower that keeps them too can continue to serve
// those members if it becomes the leader.
func (c *Core) CompactedByLeader() Index {
	if c.role == RoleLeader {
		return c.log.start.Position.Index
	}
	return c.leaderCompacted
}

// compact makes the log begin after start.
func (c *Core) compact(start LogStart) {
	c.forgetLost(0, start.Position.Index)
	c.log.compact(start)
	c.updateConfig() // the membership at start may have been among the lost entries
}

// trim drops applied entries from memory, except for the most recent entries, which followers may still need.
//
// A member keeps accepting new entries while its store is waiting for a repair or is applying old entries from disk.
// The new entries would pile up in memory, so such a member also drops committed entries that are not applied yet, and
// reads them back from disk later.
func (c *Core) trim() {
	applied := min(c.applied, c.writer.durable)
	upTo := applied
	if c.appliesFromDisk() {
		upTo = min(c.commit, c.writer.durable)
	}

	// Each call drops entries up to an index, but keeps a tail of the given size. The second call keeps a much smaller
	// tail of the entries that all responsive members already have.
	c.log.trim(upTo, c.cfg.TailBytes)
	c.log.trim(min(applied, c.Replicated()), c.cfg.TailBytes/replicatedTailShare)
}

// appliesFromDisk reports whether the store cannot apply the in-memory entries yet, because it first needs older
// entries from disk, a snapshot, or the repair of a lost entry.
func (c *Core) appliesFromDisk() bool {
	return c.applying+1 < c.log.firstInMemory() || len(c.repair.lost) > 0
}

// replicatedTailShare divides TailBytes while no follower lags, so that by default only 1 MiB instead of 32 MiB of
// applied entries stays in memory. These entries let a follower catch up after a short interruption. They also let the
// log compare the checksums of entries that it receives again (memlog.differs).
const replicatedTailShare = 32
