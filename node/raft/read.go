package raft

import (
	"slices"

	"raftsman.dev/node/raft/quorum"
)

// A linearizable read must see every write that was acknowledged before the read began. A leader cannot simply read its
// store, because it may have been deposed without noticing, and its successor may have committed more entries.
// ReadIndex (thesis §6.4) solves this without a log entry or a clock. The leader records its commit index and then
// sends a round of heartbeats. If a quorum replies in the leader's term, no newer leader existed when the index was
// recorded. Package replica then waits until the store has applied that index, and serves the read.

// readRound is one round of heartbeats that confirms leadership (thesis §6.4). Its reads may be served at index once a
// quorum has answered this round or a later round.
type readRound struct {
	number uint64
	index  Index
	reads  []pendingRead
}

// pendingRead is a local read (from is 0) or a follower's ReadRequest. For a follower, incarnation identifies the run
// of the follower's process that sent the request. ref is the request ID.
type pendingRead struct {
	from        MemberID
	incarnation Incarnation
	ref         uint64
}

// Read requests a linearizable read index for this member's clients. A follower forwards the request to the leader. The
// result is reported in Output.Reads or Output.Refused, under the request ID ref.
func (c *Core) Read(ref uint64) {
	switch {
	case c.role == RoleLeader:
		c.newReads = append(c.newReads, pendingRead{ref: ref})
	case c.leader != 0:
		c.remoteReads = append(c.remoteReads, ref)
		c.send(c.leader, ReadRequest{Ref: ref})
	default:
		c.refuse(ref, RefusedNoLeader)
	}
}

func (c *Core) handleReadRequest(m Message, req ReadRequest) {
	if c.role != RoleLeader || m.Term > c.hard.Term {
		c.send(m.From, ReadReply{Ref: req.Ref, Reason: RefusedNoLeader})
		return
	}

	read := pendingRead{from: m.From, incarnation: m.FromIncarnation, ref: req.Ref}
	if c.confirmsItself(m) {
		c.answerRead(read, c.commit, NotRefused)
		return
	}
	c.newReads = append(c.newReads, read)
}

// confirmsItself reports whether a ReadRequest can be granted without a round of heartbeats.
//
// A follower sends the request after its reads have begun, so the request proves the same as a reply to a round: the
// follower had not left the leader's term by then. With three voters, these two members are a quorum, and a read on a
// follower takes two messages and one round trip instead of six messages and two round trips.
//
// As in startReadRound, the leader must first know the true commit index.
func (c *Core) confirmsItself(request Message) bool {
	if request.Term != c.hard.Term || c.commit < c.noop {
		return false
	}

	return quorum.Reached(c.voters, func(id MemberID) quorum.Outcome {
		if id == c.cfg.ID || id == request.From {
			return quorum.Won
		}
		return quorum.Pending
	}) == quorum.Won
}

// startReadRound starts one round for all reads since the last Take. Reads wait until the leader's no-op is committed,
// because the leader does not know the true commit index before that.
//
// For example, A commits entry 7, answers the client and fails. The new leader B holds 7, but its commit index is still
// 6. A read at 6 would miss the acknowledged write.
func (c *Core) startReadRound() {
	if len(c.newReads) == 0 || c.commit < c.noop {
		return
	}

	// New reads never join a round that is in flight, and round numbers are never reused. Replies to an earlier round
	// may have been sent before another leader was elected and acknowledged a write that the new reads must see.
	c.readSeq++
	c.rounds = append(c.rounds, readRound{number: c.readSeq, index: c.commit, reads: c.newReads})
	c.newReads = nil
	for _, p := range c.peers {
		if c.voters.Has(p.id) {
			c.heartbeat(p)
		}
	}

	// If this leader is the only voter, it is a quorum by itself and the round is confirmed immediately.
	c.confirmRounds()
}

// newestRound returns the round that a heartbeat confirms if it is sent now, or 0 if none is open.
func (c *Core) newestRound() uint64 {
	if len(c.rounds) == 0 {
		return 0
	}
	return c.rounds[len(c.rounds)-1].number
}

// confirmRounds grants the reads of every round that a quorum of the current voters has answered.
func (c *Core) confirmRounds() {
	confirmed := quorum.Reached(c.voters, func(id MemberID) uint64 {
		if id == c.cfg.ID {
			return c.readSeq
		}
		return c.peer(id).readAck
	})

	n := 0
	for n < len(c.rounds) && c.rounds[n].number <= confirmed {
		for _, r := range c.rounds[n].reads {
			c.answerRead(r, c.rounds[n].index, NotRefused)
		}
		n++
	}

	c.rounds = slices.Delete(c.rounds, 0, n)
}

// answerRead grants the read at index, or rejects it if reason is set.
func (c *Core) answerRead(r pendingRead, index Index, reason Refusal) {
	switch {
	case r.from != 0:
		m := c.message(r.from, ReadReply{Ref: r.ref, Index: index, Reason: reason})
		// Address the incarnation that asked, because a restarted follower reuses the same refs for other reads.
		m.ToIncarnation = r.incarnation
		c.out.Messages = append(c.out.Messages, m)
	case reason != NotRefused:
		c.refuse(r.ref, reason)
	default:
		c.out.Reads = append(c.out.Reads, ReadGrant{Ref: r.ref, Index: index})
	}
}

func (c *Core) handleReadReply(r ReadReply) {
	if i := slices.Index(c.remoteReads, r.Ref); i >= 0 {
		c.remoteReads = slices.Delete(c.remoteReads, i, i+1)
		c.answerRead(pendingRead{ref: r.Ref}, r.Index, r.Reason)
	}
}

// refuseRemoteReads rejects the reads that were forwarded to a leader that may never answer.
func (c *Core) refuseRemoteReads() {
	for _, ref := range c.remoteReads {
		c.refuse(ref, RefusedNoLeader)
	}
	c.remoteReads = nil
}
