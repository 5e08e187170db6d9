package activity

import (
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// election is a Recorder's state about this member's attempts to become the leader.
type election struct {
	// timedOut is true if an election timeout was recorded since the member last had a leader. Only the first timeout
	// is recorded, because without a quorum it repeats every second or two and would push the cause out of the history.
	timedOut bool
	// leaderStopped is true if the Raft core has reported raft.LeaderStopped since the leader's last message.
	leaderStopped bool
	// term is the term of the last campaign, and answered lists the voters that have replied in that term.
	term     raft.Term
	answered []raft.MemberID
}

// recordRole records the election step that corresponds to a role change.
func (r *Recorder) recordRole(e raft.RoleChanged) {
	if r.role == raft.RoleLeader {
		r.history.addEvent(admin.Event{Kind: admin.EventStepDown, Term: uint64(r.term), Reason: e.Reason})
	}

	switch {
	case e.Role == raft.RolePreCandidate:
		r.recordTimeout(e.Term)
	case e.Role == raft.RoleCandidate:
		r.recordCampaign(e.Term)
	case e.Role == raft.RoleLeader:
		r.history.addEvent(admin.Event{
			Kind:    admin.EventElected,
			Term:    uint64(e.Term),
			Members: listMembers(r.membership),
		})
		r.follow(0)
	case e.Leader != 0:
		r.history.addEvent(admin.Event{Kind: admin.EventFollowing, Term: uint64(e.Term), Peer: r.name(e.Leader)})
		r.follow(e.Leader)
	}

	r.role = e.Role
	r.term = e.Term
}

// follow records that there is a leader again. leader is 0 if this member is the leader.
func (r *Recorder) follow(leader raft.MemberID) {
	r.leader = leader
	r.election.timedOut = false
	r.resetSilence()
}

func (r *Recorder) recordTimeout(term raft.Term) {
	if r.election.timedOut {
		return
	}
	r.election.timedOut = true

	r.history.addEvent(admin.Event{
		Kind:         admin.EventTimeout,
		Term:         uint64(term),
		Peer:         r.name(r.leader),
		Silence:      time.Duration(r.silentTicks.Load()) * r.cfg.TickInterval,
		Disconnected: r.disconnected,
		Stopped:      r.election.leaderStopped,
	})
}

func (r *Recorder) recordCampaign(term raft.Term) {
	r.election.term = term
	r.election.answered = nil

	event := admin.Event{Kind: admin.EventCampaign, Term: uint64(term)}
	if r.role == raft.RoleFollower { // only a leadership transfer skips the pre-vote
		event.Peer = r.name(r.leader)
	}
	r.history.addEvent(event)
}

// recordVote records a voter's first reply to the last campaign, even if it arrives after the election is decided.
func (r *Recorder) recordVote(m *raft.Message, reply raft.VoteReply) {
	if reply.Pre || m.Term != r.election.term || slices.Contains(r.election.answered, m.From) {
		return
	}
	r.election.answered = append(r.election.answered, m.From)

	r.history.addEvent(admin.Event{
		Kind:    admin.EventVote,
		Term:    uint64(m.Term),
		Peer:    r.name(m.From),
		Granted: reply.Granted,
	})
}
