package rules

import (
	"fmt"
	"slices"

	"raftsman.dev/node/raft"
)

// This file measures coverage and checks nothing. A "departure" is a place where the core deliberately differs from the
// Raft thesis. The safety rules say little about a departure unless the randomized tests actually exercise it, so each
// call to note counts one situation in which a departure applies. The first argument of note is the departure's row in
// ../divergence.md.

// Departures is the number of departures that the randomized tests can exercise. The last row of the table requires a
// forged message, and has its own tests.
const Departures = 29

// Departure returns the name under which Checker.Reached counts a departure.
func Departure(row int) string { return fmt.Sprintf("departure %02d of divergence.md", row) }

// recent holds the history of one member that is needed to recognize departures.
type recent struct {
	status     raft.Status  // the status after the member's last step
	input      raft.Message // the message that the next step handles; zero for any other input
	fromLeader raft.Body    // the last message from the member's leader
	timeoutNow origin       // the receiver and term of the last TimeoutNow that the member sent
	newestRead uint64       // the newest read round that the member has sent
	failover   bool         // the member has had no leader since its leader was reported as stopped

	delays map[raft.MemberID]int // the delay that each peer last reported
}

// note counts the departure in the given row if occurred is true.
func (r *report) note(row int, occurred bool) {
	if occurred {
		r.reached[Departure(row)]++
	}
}

// Emitted records an event that a member has emitted. Events are used only for coverage counts.
func (c *Checker) Emitted(id raft.MemberID, e raft.Event) {
	switch e := e.(type) {
	case raft.TransferStarted:
		c.note(10, e.Reason != raft.TransferRequested)
	case raft.LeaderStopped:
		c.note(23, true)
		c.recent[id].failover = true
	}
}

func (c *Checker) noteStart(s raft.Status) {
	c.recent[s.ID] = &recent{status: s, delays: map[raft.MemberID]int{}}
}

func (c *Checker) noteReceived(m *member, msg raft.Message) {
	r := c.recent[m.id]
	s := r.status
	r.input = msg
	if msg.From == s.Leader {
		r.fromLeader = msg.Body
	}

	restarted := msg.FromIncarnation > m.inbox.peerIncarnations[msg.From]
	c.note(7, msg.ToIncarnation != 0 && msg.ToIncarnation != s.Incarnation)
	c.note(25, restarted && m.inbox.acks[origin{msg.From, s.Term}] > 0 && s.Role == raft.RoleLeader)

	switch b := msg.Body.(type) {
	case raft.VoteRequest:
		c.note(24, r.failover && s.Role == raft.RoleCandidate && msg.Term == s.Term && !b.Pre)
	case raft.HeartbeatReply:
		r.delays[msg.From] = b.Delay
		c.note(6, s.Role == raft.RoleLeader && b.Read != 0 && b.Read < r.newestRead)
		isFast := func(p raft.Progress) bool { return r.delays[p.ID] == 0 }
		c.note(20, len(s.Progress) > 0 && !slices.ContainsFunc(s.Progress, isFast))
	case raft.TimeoutNow:
		c.note(14, s.Lost > 0 || s.Rebuilding)
	case raft.RepairReply:
		c.note(26, s.Lost > 0 && len(b.Entries) > 0)
	}
}

func (c *Checker) noteStep(m *member, now raft.Status) {
	r := c.recent[m.id]
	before, input := r.status, r.input
	r.status, r.input = now, raft.Message{}
	r.failover = r.failover && now.Leader == 0

	became := func(role raft.Role) bool { return now.Role == role && before.Role != role }
	voted := now.Vote != 0 && (now.Vote != before.Vote || now.Term != before.Term)
	c.note(2, became(raft.RolePreCandidate))
	c.note(13, voted && now.Lost > 0)
	c.note(19, now.Vote != m.disk.vote && now.WriteTicks > before.WriteTicks)
	c.note(22, became(raft.RoleCandidate) && len(c.membershipIn(m.memory.log).newVoters) == 1)

	if before.Role == raft.RoleLeader && now.Term == before.Term {
		c.noteLeaderStep(before, now)
	}

	switch b := input.Body.(type) {
	case nil:
		_, wasAppend := r.fromLeader.(raft.Append)
		c.note(11, wasAppend && before.Role == raft.RoleFollower && before.Leader != 0 && now.Leader == 0)
		c.note(12, before.Role == raft.RoleLeader && now.Role != raft.RoleLeader && now.Commit == before.Commit)
	case raft.VoteRequest:
		c.note(1, before.Leader != 0 && input.Term > now.Term && !b.Pre)
		c.note(8, before.Leader != 0 && voted && b.Transfer)
		c.note(18, now.Leader == 0 && now.Role == raft.RoleFollower && b.Last.Term < now.LastTerm)
		c.note(21, b.Pre && before.Role == raft.RolePreCandidate && now.Role == raft.RoleFollower)
	}
}

func (c *Checker) noteLeaderStep(before, now raft.Status) {
	c.note(3, now.Commit > before.Commit && now.Commit > now.Durable)
	if now.Config == before.Config {
		return
	}

	changing := slices.DeleteFunc(slices.Clone(now.Membership.Members), func(x raft.Member) bool {
		return x.Suffrage != raft.SuffrageIncoming && x.Suffrage != raft.SuffrageOutgoing
	})
	c.note(4, len(changing) > 1)
	c.note(5, before.Membership.Joint() && before.Config <= c.terms[now.Term].base.Index)
}

func (c *Checker) noteSent(m *member, msg raft.Message) {
	r := c.recent[m.id]
	switch b := msg.Body.(type) {
	case raft.TimeoutNow:
		c.note(9, r.timeoutNow == origin{msg.To, msg.Term})
		r.timeoutNow = origin{msg.To, msg.Term}
	case raft.AppendReply:
		c.note(15, !b.Rejected && slices.Contains(m.lost, b.Match+1))
	case raft.Append:
		c.note(16, len(b.Entries) == 0)
	case raft.Heartbeat:
		c.note(17, b.NoReply)
		if b.Read != 0 {
			r.newestRead = b.Read
		}
	}
}

func (c *Checker) noteInstalled(m *member, at raft.Position) {
	c.note(27, c.recent[m.id].status.Leader == 0)
	c.note(28, at.Index < m.memory.log.Index)
}
