package raft

// Followers learn the commit index from appends and heartbeats. When the commit index advances and a follower has
// already been sent every entry, the leader immediately sends a heartbeat that needs no reply, because clients and
// watchers on that follower may be waiting for the write. etcd sends an empty append in this case, which each follower
// has to answer.

// notifyCommit sends the new commit index, capped at p.match, to a peer that has already been sent every entry.
func (c *Core) notifyCommit(p *progress) {
	commit := min(c.commit, p.match)
	if p.sentCommit >= commit {
		return
	}
	p.sentCommit = commit
	c.send(p.id, Heartbeat{Commit: commit, Space: c.clusterSpace, NoReply: true})
}

// heartbeat sends a regular heartbeat, to which the peer replies. The heartbeat always carries the commit index, in
// case an earlier message was lost.
//
// Unlike the paper's empty AppendEntries, a heartbeat has no previous entry, so the follower cannot check that the logs
// agree. The commit index is therefore limited to p.match, here and in notifyCommit. In this example, 2@1 is the entry
// with index 2 and term 1:
//
//	leader      1@1 2@2    commit 2
//	follower    1@1 2@1    match 1; with commit 2 it would apply 2@1
//
// Heartbeats and their replies also carry the data of other mechanisms:
//
//	Read                   the ReadIndex round that the reply confirms
//	Space                  whether disk space is short: in the cluster, or in a reply on the follower
//	StateHash, Diverged    a checksum of the applied state, to detect a member whose state differs
//	Replicated, Compacted  how much of the log the followers should keep for members that lag
//	Delay                  how slow the follower would be as the leader
func (c *Core) heartbeat(p *progress) {
	commit := min(c.commit, p.match)
	at, diverged := c.hashToCompare(p)
	c.send(p.id, Heartbeat{
		Commit:     commit,
		Read:       c.newestRound(),
		Space:      c.clusterSpace,
		StateHash:  at,
		Diverged:   diverged,
		Replicated: c.Replicated(),
		Compacted:  c.CompactedByLeader(),
	})
	p.sentCommit = max(p.sentCommit, commit)
}

// handleHeartbeat handles a heartbeat on a follower.
func (c *Core) handleHeartbeat(from MemberID, b Heartbeat) {
	if b.Commit <= c.log.last.Index { // a correct leader never exceeds what this member has acknowledged
		c.advanceCommit(b.Commit)
	}
	c.setClusterSpace(b.Space)
	if !b.NoReply {
		c.replicated = b.Replicated
		c.leaderCompacted = b.Compacted
		c.send(from, HeartbeatReply{
			Read:      b.Read,
			Space:     c.space,
			StateHash: c.compareState(b),
			Delay:     c.followerDelay(),
		})
	}
}

func (c *Core) handleHeartbeatReply(from MemberID, r HeartbeatReply) {
	p := c.peer(from)
	if p == nil {
		return
	}

	p.active = true
	p.readAck = max(p.readAck, r.Read)
	p.delay = r.Delay
	p.spaceReported = true
	if r.Space != p.space {
		p.space = r.Space
		c.decideSpace()
	}

	c.handleStateHash(p, r)
	c.confirmRounds()
}
