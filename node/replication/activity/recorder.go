package activity

import (
	"sync/atomic"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// contactTicks is the number of heartbeat intervals for which a leader may be silent before a follower reports that it
// has lost contact.
const contactTicks = 3

// Config configures a Recorder.
type Config struct {
	Self        raft.MemberID
	Incarnation raft.Incarnation
	// TickInterval is the duration of one Raft tick.
	TickInterval time.Duration
}

// Recorder records one member's activity. Report and Sample are safe for concurrent use. Only the runner's main loop
// may call the other methods.
type Recorder struct {
	cfg     Config
	history history
	tracer  tracer

	// The Raft core's state, as reported by its events.
	role       raft.Role
	term       raft.Term
	membership raft.Membership
	previous   raft.Membership // kept to find the name of a leader that has removed itself
	config     raft.Index

	// leader is the last leader that this member followed, or 0 if this member has been the leader since then.
	leader       raft.MemberID
	silentTicks  atomic.Int64 // ticks since that leader's last message
	disconnected bool         // the connection to that leader has failed since its last message

	election election
}

// NewRecorder returns a Recorder whose first event is the member's start.
func NewRecorder(cfg Config) *Recorder {
	r := &Recorder{cfg: cfg}
	r.history.incarnation = cfg.Incarnation
	r.tracer.self = cfg.Self
	r.tracer.tickInterval = cfg.TickInterval

	r.history.addEvent(admin.Event{Kind: admin.EventStarted})
	return r
}

// Tick records one Raft tick.
func (r *Recorder) Tick() {
	r.silentTicks.Add(1)
	r.tracer.tick()
}

// BeginIteration records the messages that the Raft core is about to receive.
func (r *Recorder) BeginIteration(messages []raft.Message) {
	fromLeader := false
	for i := range messages {
		m := &messages[i]
		if reply, ok := m.Body.(raft.VoteReply); ok {
			r.recordVote(m, reply)
		}
		fromLeader = fromLeader || (m.From == r.leader && isFromLeader(m.Body))
	}

	if fromLeader {
		r.resetSilence()
	}
	r.tracer.beginIteration(messages)
}

// isFromLeader reports whether only a leader sends this kind of message. Other messages do not count as contact,
// because a former leader that has restarted sends those too.
func isFromLeader(body raft.Body) bool {
	switch body.(type) {
	case raft.Append, raft.Heartbeat:
		return true
	}
	return false
}

func (r *Recorder) resetSilence() {
	r.silentTicks.Store(0)
	r.disconnected = false
	r.election.leaderStopped = false
}

// EndIteration records the Raft core's status and the applied index after an iteration.
func (r *Recorder) EndIteration(status *raft.BasicStatus, applied raft.Index) {
	r.tracer.endIteration(status, applied, r.membership)
}

// Unreachable records that the connection to a peer has failed.
func (r *Recorder) Unreachable(peer raft.MemberID) {
	if peer == r.leader {
		r.disconnected = true
	}
}

// Event records an event from the Raft core.
func (r *Recorder) Event(e raft.Event) {
	switch e := e.(type) {
	case raft.RoleChanged:
		r.recordRole(e)
	case raft.LeaderStopped:
		r.election.leaderStopped = true
	case raft.ConfigChanged:
		r.recordMembership(e)
	case raft.TransferStarted:
		r.history.addEvent(admin.Event{
			Kind:   admin.EventTransfer,
			Term:   uint64(r.term),
			Peer:   r.name(e.To),
			Reason: e.Reason,
		})
	}
}

// recordMembership records a membership change, but only if this member was already a voter. A member that starts or
// joins reads old configurations from the log, and would report them with the wrong time.
func (r *Recorder) recordMembership(e raft.ConfigChanged) {
	self, isMember := r.membership.Find(r.cfg.Self)
	isVoter := isMember && self.Suffrage != raft.SuffrageLearner

	if isVoter && e.Index > r.config {
		r.history.addEvent(admin.Event{
			Kind:     admin.EventMembership,
			Term:     uint64(r.term),
			Index:    uint64(e.Index),
			Members:  listMembers(e.Membership),
			Previous: listMembers(r.membership),
		})
	}

	r.previous = r.membership
	r.membership = e.Membership
	r.config = e.Index
}

// Report returns the member's activity, together with the status that the caller supplies.
func (r *Recorder) Report(status admin.Status, options admin.ActivityOptions) admin.Activity {
	if options.Trace && status.Role == admin.RoleLeader {
		r.tracer.request()
	}

	follows := status.Leader != "" && status.Role != admin.RoleLeader
	activity := admin.Activity{
		Status:        status,
		Time:          time.Now(),
		LeaderContact: follows && r.silentTicks.Load() <= contactTicks,
		Trace:         r.tracer.finished.Load(),
	}

	r.history.fill(&activity, options.After)
	return activity
}

// name returns member id's name, its ID if the name is unknown, or "" for ID 0.
func (r *Recorder) name(id raft.MemberID) string {
	if id == 0 {
		return ""
	}

	for _, membership := range []raft.Membership{r.membership, r.previous} {
		if member, ok := membership.Find(id); ok {
			return member.Name
		}
	}
	return id.String()
}

func listMembers(m raft.Membership) []admin.Member {
	var members []admin.Member
	for _, x := range m.Members {
		members = append(members, admin.Member{
			ID:       x.ID.String(),
			Name:     x.Name,
			Suffrage: admin.Suffrage(x.Suffrage.String()),
		})
	}
	return members
}
