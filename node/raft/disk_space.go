package raft

import (
	"slices"

	"raftsman.dev/node/raft/quorum"
)

// Space is the state of the free disk space: of one member or, as decided by the leader, of the whole cluster.
//
//	low  commands that can make the data grow are refused
//	out  the disk is nearly full: only commands that repair the cluster are accepted (Proposal.Repairs)
//
// Heartbeats carry the leader's decision.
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

// SpaceChanged reports a new state of the cluster's free space, as decided by the leader or received from it.
type SpaceChanged struct{ Space Space }

// String is stable: golden scripts print it.
func (e SpaceChanged) String() string { return "cluster: " + e.Space.String() }

// deferredCampaignFactor is the factor by which a member extends its election timeout if it is out of space or its
// state differs from the majority's, so that others campaign first. Its log is intact: if no other member can be
// elected, the clients of the others are served through it.
const deferredCampaignFactor = 4

// defersCampaign reports whether this member lets others campaign first: as leader it could accept hardly any command,
// or not serve clients.
func (c *Core) defersCampaign() bool {
	impaired := c.space.Out || c.stateCheck.diverged.Index != 0
	return impaired && c.elapsed < deferredCampaignFactor*c.timeout
}

// ReportSpace reports the free space of this member's own disk. A follower passes a change on at once, because a small
// disk can fill up between two heartbeats.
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

// Accepts reports whether a cluster in this state accepts a proposal.
func (s Space) Accepts(p Proposal) bool {
	if s.Out {
		return p.Repairs
	}
	return !s.Low || !p.Grows
}

// Prefers reports whether a proposal is exempt from the limits on pending bytes, which other clients could use up.
func (s Space) Prefers(p Proposal) bool { return s.Low && p.Repairs }

// decideSpace decides which commands this leader accepts. The cluster is low on space if the leader's own disk is, or
// if there is no quorum without the members whose disks are. The same holds for "out of space". So one full follower of
// three members stops no writes; it falls behind instead (peerLacksSpace).
func (c *Core) decideSpace() {
	notLow := map[MemberID]bool{c.cfg.ID: !c.space.Low}
	notOut := map[MemberID]bool{c.cfg.ID: !c.space.Out}
	for _, p := range c.peers {
		notLow[p.id] = !p.space.Low
		notOut[p.id] = !p.space.Out
	}

	c.setClusterSpace(Space{
		Low: c.space.Low || quorum.Vote(c.voters, notLow) != quorum.Won,
		Out: c.space.Out || quorum.Vote(c.voters, notOut) != quorum.Won,
	})
}

// setClusterSpace puts a decision into force: this leader's own, or a decision that was received.
func (c *Core) setClusterSpace(s Space) {
	if s != c.clusterSpace {
		c.clusterSpace = s
		c.out.Events = append(c.out.Events, SpaceChanged{Space: s})
	}
}

// Replicated returns the index up to which all members that answer the leader have the log, as far as this member
// knows. Any member may become the leader, and a member that is low on space cannot store a snapshot in place of later
// entries.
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

// lacksSpaceFor reports whether this member has no space for the entries of an append. While the whole cluster is out
// of space, new entries repair it, and every member needs them.
func (c *Core) lacksSpaceFor(a Append) bool {
	if !c.space.Out || c.clusterSpace.Out {
		return false
	}
	return a.Prev.Index+Index(len(a.Entries)) > c.log.last.Index && !internalOnly(a.Entries)
}

// peerLacksSpace reports whether a peer is not sent the entries that it lacks, because it has no space for them.
func (c *Core) peerLacksSpace(p *progress) bool {
	switch {
	case !p.space.Out || p.next > c.log.last.Index:
		return false
	case p.next <= c.log.start.Position.Index:
		return false // it needs a snapshot, which may be smaller than its store
	case p.next < c.log.firstInMemory():
		return true
	case c.clusterSpace.Out:
		return false
	}
	return !internalOnly(c.log.slice(p.next, c.log.last.Index, c.cfg.MaxAppendBytes))
}

// internalOnly reports whether the entries contain no command of a client. Those few bytes are always accepted: without
// the no-op of its term a leader could not serve reads, and without membership entries a member that is out of space
// could not be replaced.
func internalOnly(entries []Entry) bool {
	return len(entries) <= maxInternalEntries &&
		!slices.ContainsFunc(entries, func(e Entry) bool { return e.Kind == EntryCommand })
}

// maxInternalEntries bounds how many such entries are accepted at once.
const maxInternalEntries = 16
