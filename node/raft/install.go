package raft

// SnapshotReceived reports that a complete, verified snapshot of a peer's state is ready to be installed. It holds
// committed state and gives its sender no authority: receiving it does not make the sender the leader. The core answers
// with Output.Install, or ignores the snapshot if it does not need it or if it is impossible.
// A leader ignores it: its log holds everything that is committed.
//
// It must be the only input between two calls of Take. An installation compacts the log, which would drop entries that
// an earlier input has appended and the log writer has not got. And Output.Commit would begin before the snapshot.
func (c *Core) SnapshotReceived(from MemberID, start LogStart) {
	if !c.isPossibleSnapshot(start) {
		return
	}

	at := start.Position
	switch {
	case c.role == RoleLeader:
	case c.log.holds(at) && c.snapshotRepairs(at.Index):
		c.keepLog(start)
	case at.Index <= c.commit: // nothing new, and the store must not go back
	case c.log.holds(at):
		// The log leads to the same state, so the snapshot only proves a commit. Restarting the log would drop the
		// entries after the snapshot, which this member may have acknowledged (thesis figure 5.3).
		c.advanceCommit(at.Index)
	default:
		c.restartLog(start)
	}

	if c.leader == from {
		c.sendAfterPersist(from, AppendReply{Match: c.commit})
	}
}

// snapshotRepairs reports whether a snapshot at an index that the log holds repairs damage: the store must be rebuilt,
// or an entry up to that index is lost. Entries that have been handed out to be applied are never undone.
func (c *Core) snapshotRepairs(at Index) bool {
	if c.awaitsSnapshot() {
		return true
	}
	return at >= c.applying && len(c.repair.lost) > 0 && c.repair.lost[0] <= at
}

// keepLog switches the store to a snapshot and keeps the log after it, since this member has acknowledged those
// entries.
func (c *Core) keepLog(start LogStart) {
	at := start.Position.Index
	c.advanceCommit(at)
	c.applying = at
	c.out.Install = &Install{LogStart: start, KeepLog: true}
	c.compact(start)
}

// restartLog restarts the log after a snapshot. It drops no entry that may be committed: the log ends before the
// snapshot, or conflicts with it there.
func (c *Core) restartLog(start LogStart) {
	at := start.Position.Index
	// The log must not end in a higher term than the hard state has, or New would reject it at the next start.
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

// Compacted reports that the log was compacted and now begins after start.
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

// trim drops applied entries from memory, except for the tail that followers may need.
//
// A member whose store waits for a repair, or works through old entries, still accepts new entries. They would pile up
// in memory for as long as that takes. So such a member drops committed entries too, and later reads them from its log.
func (c *Core) trim() {
	applied := min(c.applied, c.writer.durable)
	upTo := applied
	if c.appliesFromDisk() {
		upTo = min(c.commit, c.writer.durable)
	}

	c.log.trim(upTo, c.cfg.TailBytes)
	c.log.trim(min(applied, c.Replicated()), c.cfg.TailBytes/replicatedTailShare)
}

// appliesFromDisk reports whether the store needs something else before the committed entries in memory: older entries
// of the log, a snapshot, or the repair of a lost entry.
func (c *Core) appliesFromDisk() bool {
	return c.applying+1 < c.log.firstInMemory() || len(c.repair.lost) > 0
}

// replicatedTailShare shrinks the tail while no follower lags: only TailBytes/replicatedTailShare stay in memory, 1 MiB
// of 32. These entries serve a follower after a short break, and memlog.differs compares their checksums.
const replicatedTailShare = 32
