package raft

import "fmt"

// Step handles one message of a peer. An error matches ErrMalformed: no member that follows the protocol sends this
// message to this member. Such a message changes neither the log nor the term. No message makes Step panic.
func (c *Core) Step(m Message) error {
	if err := m.Check(); err != nil {
		return err
	}

	switch {
	case m.To != c.cfg.ID:
		return fmt.Errorf("message for member %v reached member %v: %w", m.To, c.cfg.ID, ErrMalformed)
	case m.From == 0 || m.From == c.cfg.ID:
		return fmt.Errorf("message to member %v names member %v as its sender: %w", m.To, m.From, ErrMalformed)
	case m.FromIncarnation < c.incarnations[m.From]:
		return nil // from an earlier incarnation of the sender
	}

	// Record the incarnation also if the message is meant for an earlier incarnation of this member. Otherwise two members that each
	// know only an earlier incarnation of the other would drop each other's messages for ever.
	c.RecordIncarnation(m.From, m.FromIncarnation)
	if m.ToIncarnation != 0 && m.ToIncarnation != c.cfg.Incarnation {
		// The message belongs to an earlier incarnation and is dropped. A leader or candidate that has not noticed the restart
		// gets an answer with the new incarnation: it might need this very member.
		switch m.Body.(type) {
		case Heartbeat, VoteRequest:
			c.send(m.From, HeartbeatReply{Space: c.space})
		}
		return nil
	}

	// A removed member gets no more entries, so it needs to be told. This comes before any rule about terms, so that it
	// cannot depose the leader. A new leader waits for its no-op, to know which membership is committed.
	knowsCommitIndex := c.role == RoleLeader && c.commit >= c.noop
	if knowsCommitIndex && c.peer(m.From) == nil && !c.isMember(m.From) {
		c.send(m.From, NotMember{Config: c.log.configUpTo(c.commit).index})
		return nil
	}

	return c.stepPeer(m)
}

// isMember reports whether a member is in the membership in force, or in the last membership that is known to be
// committed.
func (c *Core) isMember(id MemberID) bool {
	_, inForce := c.log.config().membership.Find(id)
	_, committed := c.log.configUpTo(c.commit).membership.Find(id)
	return inForce || committed
}

// stepPeer dispatches a message of another member. Messages that have rules of their own about terms are handled here.
func (c *Core) stepPeer(m Message) error {
	switch b := m.Body.(type) {
	case VoteRequest:
		c.handleVoteRequest(m, b)
	case VoteReply:
		c.handleVoteReply(m, b)
	case Forward:
		c.handleForward(m, b)
	case ForwardRefused:
		for _, ref := range b.Refs {
			c.out.Refused = append(c.out.Refused, Refused{Ref: ref, Reason: b.Reason, Forwarded: true})
		}
	case ReadRequest:
		c.handleReadRequest(m, b)
	case ReadReply:
		c.handleReadReply(b)
	case NotMember:
		c.handleNotMember(b)
	case RepairRequest:
		c.handleRepairRequest(m, b)
	case RepairReply:
		c.handleRepairReply(m.From, b)
	case SnapshotRequest:
		c.handleSnapshotRequest(m.From, b)
	default:
		return c.stepLeaderTerm(m)
	}
	return nil
}

// stepLeaderTerm dispatches the messages that belong to one leader's term (thesis §3.3). This member follows a higher
// term. It answers the leader of a lower term, so that this leader steps down. Otherwise a member that is alone in a
// higher term could never return: it rejects the leader, and the others ignore its campaigns.
func (c *Core) stepLeaderTerm(m Message) error {
	if m.Term < c.hard.Term {
		switch b := m.Body.(type) {
		case Append:
			c.send(m.From, AppendReply{Match: b.Prev.Index, Rejected: true})
		case Heartbeat:
			c.send(m.From, HeartbeatReply{})
		}
		return nil
	}
	switch b := m.Body.(type) {
	case Append:
		if err := c.followLeader(m); err != nil {
			return err
		}
		c.handleAppend(m.From, b)
	case Heartbeat:
		if err := c.followLeader(m); err != nil {
			return err
		}
		c.handleHeartbeat(m.From, b)
	case AppendReply:
		c.followHigherTerm(m)
		if c.role == RoleLeader {
			c.handleAppendReply(m.From, b)
		}
	case HeartbeatReply:
		c.followHigherTerm(m)
		if c.role == RoleLeader {
			if b.Read > c.readSeq { // it would confirm future rounds
				return fmt.Errorf("member %v answers read round %d, which has not begun: %w",
					m.From, b.Read, ErrMalformed)
			}
			c.handleHeartbeatReply(m.From, b)
		}
	case TimeoutNow:
		c.handleTimeoutNow(m)
	default:
		return fmt.Errorf("message of kind %T from member %v: %w", m.Body, m.From, ErrMalformed)
	}
	return nil
}

// handleTimeoutNow campaigns at once if this member stays a voter, can read its whole log, and is not already the
// leader or a candidate of that term. The leader repeats the message until the transfer ends.
func (c *Core) handleTimeoutNow(m Message) {
	c.followHigherTerm(m)
	beforeCampaign := c.role == RoleFollower || c.role == RolePreCandidate
	if beforeCampaign && c.votesInNewHalf(c.cfg.ID) && c.intact() {
		c.becomeCandidate(true)
	}
}

// followHigherTerm makes this member a follower without a leader if the message is of a higher term.
func (c *Core) followHigherTerm(m Message) {
	if m.Term > c.hard.Term {
		c.becomeFollower(m.Term, 0, fmt.Sprintf("member %v is in the higher term %d", m.From, m.Term))
	}
}

// followLeader follows the sender, which leads m.Term. A second leader of one term is an error. If the first leader is
// this member, it steps down: after a rollback of disks the second leader may be real.
func (c *Core) followLeader(m Message) error {
	if first := c.leader; m.Term == c.hard.Term && first != 0 && first != m.From {
		if c.role == RoleLeader {
			c.becomeFollower(m.Term, 0, fmt.Sprintf("member %v claims to lead the same term", m.From))
		}
		return fmt.Errorf("members %v and %v both lead term %d: %w", m.From, first, m.Term, ErrMalformed)
	}

	if m.Term > c.hard.Term || c.role != RoleFollower || c.leader != m.From {
		c.becomeFollower(m.Term, m.From, fmt.Sprintf("member %v leads the higher term %d", m.From, m.Term))
		return nil
	}

	// An append may have waited behind others for many seconds, so it does not show that its sender still leads. If it
	// reset the timer, the queue of a slow link would delay the election after that leader has stepped down.
	if !m.CarriesData() {
		c.resetElectionTimer()
	}
	return nil
}

func (c *Core) refuse(ref uint64, reason Refusal) {
	c.out.Refused = append(c.out.Refused, Refused{Ref: ref, Reason: reason})
}

// handleNotMember handles a leader's report that this member was removed from the cluster. If this member leads, it
// ignores the report: a leader holds everything that is committed. It also ignores a report about an older membership
// than its own, which may be from before it was added.
func (c *Core) handleNotMember(s NotMember) {
	if c.isMember(c.cfg.ID) && s.Config >= c.configIndex && c.role != RoleLeader {
		c.out.Removed = true
	}
}
