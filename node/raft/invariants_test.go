package raft

import (
	"fmt"
	"reflect"
	"slices"
)

// violatedInvariant returns a description of the first invariant that the core's fields violate, or "" if all hold. The
// description states the rule that should have held. The cluster tests (see world) call it each time they have
// collected the core's output with Take.
func (c *Core) violatedInvariant() string {
	rules := []struct {
		holds bool
		rule  string
	}{
		{c.commit <= c.log.last.Index, "the commit index is within the log"},
		{c.writer.submitted == c.log.last.Index, "the whole log was submitted to the log writer"},
		{c.writer.durable <= c.writer.submitted, "only entries that were submitted to the log writer are durable"},
		{
			c.applying <= c.commit && c.applying <= max(c.writer.durable, c.log.start.Position.Index),
			"entries passed to the applier are committed, and are durable in the log or in a snapshot",
		},
		{c.hard.Term >= c.log.last.Term, "no entry has a higher term than the member"},
		{c.hard.Commit == c.commit, "the hard state's commit index equals the core's commit index"},
		{(c.role == RoleLeader) == (c.leader == c.cfg.ID), "a member is its own leader if and only if it leads"},
		{
			c.role == RoleLeader || reflect.ValueOf(c.leaderState).IsZero(),
			"only a leader has progress, read rounds and a transfer",
		},
		{
			c.transferTarget == 0 || (c.votesInNewHalf(c.transferTarget) && c.peer(c.transferTarget) != nil),
			"the transfer target stays in the membership",
		},
		{c.role == RoleFollower || len(c.remoteReads) == 0, "only a follower waits for read indexes from a leader"},
		{c.configIndex == c.log.config().index, "the active membership is the newest one in the log"},
		{sumPayloads(c.log.entries) == c.log.bytes, "the count of payload bytes in memory is correct"},
		{c.lostAreListed(), "every lost entry is listed, and within the log"},
		{c.intact() || c.role == RoleFollower, "only a member that can read its whole log campaigns or leads"},
	}

	for _, r := range rules {
		if !r.holds {
			return r.rule
		}
	}

	if c.role == RoleLeader {
		return c.violatedLeaderInvariant()
	}
	return ""
}

// violatedLeaderInvariant is like violatedInvariant, for the fields that only a leader uses.
func (c *Core) violatedLeaderInvariant() string {
	uncommitted := 0
	if c.commit < c.log.last.Index {
		uncommitted = sumPayloads(c.log.slice(c.commit+1, c.log.last.Index, 1<<40))
	}
	if uncommitted != c.uncommitted {
		return fmt.Sprintf("the count of uncommitted bytes is correct: got %d, want %d", c.uncommitted, uncommitted)
	}
	if t, ok := c.log.term(c.noop); (ok && t != c.hard.Term) || c.noop > c.log.last.Index {
		return "the no-op has the leader's term"
	}

	if !slices.IsSortedFunc(c.rounds, func(a, b readRound) int { return int(a.number) - int(b.number) }) {
		return "read rounds are in ascending order"
	}

	for _, p := range c.peers {
		bytes := 0
		for _, f := range p.inflight {
			bytes += f.bytes
		}
		switch {
		case p.match >= p.next || p.match > c.log.last.Index:
			return "match < next, within the log"
		case p.mode != ModeStream && len(p.inflight) > 0:
			return "only a stream has appends in flight"
		case bytes != p.inflightBytes:
			return "the count of bytes in flight is correct"
		case len(p.inflight) > c.cfg.MaxInflightMessages ||
			p.inflightBytes > c.cfg.MaxInflightBytes+c.cfg.MaxAppendBytes:
			return "appends in flight are within their limits"
		}
	}

	return ""
}

// lostAreListed reports whether the bookkeeping of damaged entries is consistent. repair.lost lists the entries whose
// content is not durable on this member. repair.unknown lists those among them whose content has not even arrived from
// a peer yet.
func (c *Core) lostAreListed() bool {
	// Every lost entry is within the log.
	for _, i := range c.repair.lost {
		if i <= c.log.start.Position.Index || i > c.log.last.Index {
			return false
		}
	}
	// Every unknown entry is also lost.
	for _, e := range c.repair.unknown {
		if !slices.Contains(c.repair.lost, e.Index) {
			return false
		}
	}
	// An entry in memory has no content if and only if it is listed as unknown. unknownAfter(i) returns the first
	// unknown index after i.
	for _, e := range c.log.entries {
		if e.Lost() != (c.unknownAfter(e.Index-1) == e.Index) {
			return false
		}
	}
	return slices.IsSorted(c.repair.lost)
}

// sumPayloads is an independent implementation of PayloadBytes.
func sumPayloads(entries []Entry) int {
	n := 0
	for i := range entries {
		n += len(entries[i].Payload)
	}
	return n
}
