package raft

import (
	"slices"

	"raftsman.dev/node/raft/quorum"
)

// Space describes how much free disk space is left, either on one member or in the whole cluster. Followers report
// their own state in heartbeat replies. The leader derives the cluster's state from these reports (see decideSpace) and
// announces it in heartbeats. There are two levels of shortage:
//
//	low  commands that can grow the data are rejected
//	out  the disk is nearly full, and only repair commands are accepted (Proposal.Repairs)
//
// A repair command adds no data, and comes from the root user, the operator or the leader. An example is a deletion by
// root. In Core, c.space is the state of this member's own disk, and c.clusterSpace is the state of the cluster.
type Space struct {
	// Low is also set when Out is.
	Low, Out bool
}

// String describes the state.
func (s Space) String() string {
	switch {
	case s.Out:
		return "out of space"
	case s.Low:
		return "low on space"
	}
	return "has space"
}

// SpaceChanged is the event for a change in the cluster's free space, as decided by the leader.
type SpaceChanged struct{ Space Space }

// String describes the event. Golden tests depend on the exact text.
func (e SpaceChanged) String() string { return "cluster: " + e.Space.String() }

// deferredCampaignFactor multiplies the election timeout of a member that is out of space or whose store has diverged
// from the majority, so that healthy members campaign first. The member still campaigns eventually, because its log is
// intact: if no other member can be elected, it can lead and serve the clients of the other members.
const deferredCampaignFactor = 4

// defersCampaign reports whether this member should let others campaign first. A leader that is out of space could
// accept hardly any commands, and a leader whose store has diverged could not serve its own clients.
func (c *Core) defersCampaign() bool {
	impaired := c.space.Out || c.stateCheck.diverged.Index != 0
	return impaired && c.elapsed < deferredCampaignFactor*c.timeout
}

// ReportSpace notifies the core of the free space on this member's own disk. A follower forwards a change to the leader
// immediately, because a small disk can fill up between two heartbeats.
func (c *Core) ReportSpace(s Space) {
	s.Low = s.Low || s.Out
	changed := s != c.space
	c.space = s

	switch {
	case c.role == RoleLeader:
		c.decideSpace()
	case changed && c.leader != 0:
		c.send(c.leader, HeartbeatReply{Space: s, Delay: c.followerDelay()})
	}
}

// ReportQuota notifies the core whether this member's data has reached its storage quota. While the member leads, that
// makes the cluster low on space. A follower does not report its quota, because the leader could not tell it from a
// nearly full disk. The leader would then have to refuse large deletions, including the expiry of a large lease.
func (c *Core) ReportQuota(reached bool) {
	c.quotaReached = reached
	if c.role == RoleLeader {
		c.decideSpace()
	}
}

// Accepts reports whether a cluster in this state accepts a proposal.
func (s Space) Accepts(p Proposal) bool {
	if s.Out {
		return p.Repairs
	}
	return !s.Low || !p.Grows
}

// Prefers reports whether the proposal is exempt from the limits on pending bytes. While space is low, commands that
// repair the cluster are exempt, because other clients could otherwise use up the limits and block them.
func (s Space) Prefers(p Proposal) bool { return s.Low && p.Repairs }

// decideSpace computes the cluster's space state, which determines the commands that this leader accepts. The cluster
// is low on space if the leader's own disk is low, or if the members with enough space do not form a quorum. The same
// rule applies to "out of space". For example, one full follower in a cluster of three does not stop writes. That
// follower falls behind instead (see peerLacksSpace). The cluster is also low on space at the leader's quota.
func (c *Core) decideSpace() {
	notLow := map[MemberID]bool{c.cfg.ID: !c.space.Low}
	notOut := map[MemberID]bool{c.cfg.ID: !c.space.Out}
	for _, p := range c.peers {
		notLow[p.id] = !p.space.Low
		notOut[p.id] = !p.space.Out
	}

	c.setClusterSpace(Space{
		Low: c.space.Low || c.quotaReached || quorum.Vote(c.voters, notLow) != quorum.Won,
		Out: c.space.Out || quorum.Vote(c.voters, notOut) != quorum.Won,
	})
}

// setClusterSpace records the cluster's space state, and emits an event if it has changed.
func (c *Core) setClusterSpace(s Space) {
	if s != c.clusterSpace {
		c.clusterSpace = s
		c.out.Events = append(c.out.Events, SpaceChanged{Space: s})
	}
}

// Replicated returns the highest index that all responsive members are known to hold. The leader computes it, and
// followers learn it from heartbeats.
//
// Log compaction should keep the later entries on every member. A lagging member that is low on space has no room for a
// snapshot, so it must catch up from the log, and any member may be the leader by then.
func (c *Core) Replicated() Index {
	if c.role != RoleLeader {
		return c.replicated
	}

	lowest := c.log.last.Index
	for _, p := range c.peers {
		if p.alive() {
			lowest = min(lowest, p.match)
		}
	}
	return lowest
}

// lacksSpaceFor reports whether this follower must ignore the append because its disk is full. It is the follower's
// side of the check, and peerLacksSpace is the leader's side. A full follower accepts an append in three cases:
//
//   - The whole cluster is out of space. The only new entries are then repair commands, which every member needs.
//   - The append does not make the log longer.
//   - The append holds only a few internal entries (see internalOnly).
func (c *Core) lacksSpaceFor(a Append) bool {
	if !c.space.Out || c.clusterSpace.Out {
		return false
	}
	extendsLog := a.Prev.Index+Index(len(a.Entries)) > c.log.last.Index
	return extendsLog && !internalOnly(a.Entries)
}

// peerLacksSpace reports whether the leader should withhold entries from the peer because the peer's disk is full.
func (c *Core) peerLacksSpace(p *progress) bool {
	switch {
	case !p.space.Out:
		return false
	case p.next > c.log.last.Index:
		return false // there is nothing to send
	case p.next <= c.log.start.Position.Index:
		return false // the peer needs a snapshot, which may be smaller than its current store
	case p.next < c.log.firstInMemory():
		// The entries are no longer in memory, so assume that they include client commands.
		return true
	case c.clusterSpace.Out:
		// Only repair commands are being added, and every member needs them.
		return false
	}
	return !internalOnly(c.log.slice(p.next, c.log.last.Index, c.cfg.MaxAppendBytes))
}

// internalOnly reports whether entries is a short run without client commands. Even a full member accepts such entries,
// because they are small and essential: a leader cannot serve reads until its no-op is committed, and a full member
// cannot be replaced without membership entries.
func internalOnly(entries []Entry) bool {
	return len(entries) <= maxInternalEntries &&
		!slices.ContainsFunc(entries, func(e Entry) bool { return e.Kind == EntryCommand })
}

// maxInternalEntries is the longest run of entries that internalOnly accepts.
const maxInternalEntries = 16
