package runner

import (
	"context"
	"time"

	"raftsman.dev/node/raft"
)

// Status is the replica's state after an iteration of the main loop. A Status is immutable, and Runner.Status returns
// the latest one.
type Status struct {
	raft.BasicStatus
	Self       raft.MemberID
	Applied    raft.Index
	Membership raft.Membership // the current membership; empty while the member has no cluster
	// Removed is true if the cluster has removed this member.
	Removed bool
	// Ticks is the number of ticks since startup, and LastTick is the time of the latest tick.
	Ticks    uint64
	LastTick time.Time
	// Applier is updated at every tick.
	Applier ApplierStatus
	// LeaderContext is canceled when the known leader changes, including a change to or from having no leader.
	LeaderContext context.Context
}

// Leads reports whether this member is the leader.
func (s *Status) Leads() bool { return s.Role == raft.RoleLeader }

// LeaderTerm returns the current term if this member is the leader, and 0 otherwise.
func (s *Status) LeaderTerm() raft.Term {
	if s.Leads() {
		return s.Term
	}
	return 0
}

// OtherLeader returns the leader's ID if another member is the leader, and 0 otherwise.
func (s *Status) OtherLeader() raft.MemberID {
	if s.Leader == s.Self {
		return 0
	}
	return s.Leader
}

// IsDiverged reports whether this member's state differs from the majority's, in which case it must not serve clients.
func (s *Status) IsDiverged() bool { return s.Diverged != raft.Divergence{} }

// ConfigSettled reports whether no membership change is in progress, meaning that the membership is committed and not
// joint.
func (s *Status) ConfigSettled() bool { return s.Config <= s.Commit && !s.Membership.Joint() }

// Suffrage returns member id's suffrage (voter, learner, ...) in the current membership, or 0 if it is not a member.
func (s *Status) Suffrage(id raft.MemberID) raft.Suffrage {
	x, _ := s.Membership.Find(id)
	return x.Suffrage
}

// Name returns member id's name for log messages, or its ID if it has no name in the membership. It returns "" for ID
// 0.
func (s *Status) Name(id raft.MemberID) string {
	if id == 0 {
		return ""
	}
	if x, ok := s.Membership.Find(id); ok && !x.Unassigned {
		return x.Name
	}
	return id.String()
}

// Status returns the latest status. A request's result can arrive before the status that reflects it, so a caller that
// needs that status must use AwaitStatus.
func (r *Runner) Status() *Status { return r.status.Load() }

// AwaitStatus waits until the status meets condition, and returns that status. A short-lived status may be skipped. The
// error is outcome.ErrStopped or the context's error, and comes with the last status that was checked.
func (r *Runner) AwaitStatus(ctx context.Context, condition func(*Status) bool) (*Status, error) {
	var now *Status
	err := r.await(ctx, &r.statusChanged, func() bool {
		now = r.Status()
		return condition(now)
	})
	return now, err
}

// Committed returns the commit index, and a term no earlier than the term in which this member learned that index.
func (r *Runner) Committed() (raft.Index, raft.Term) {
	now := r.Status()
	return now.Commit, now.Term
}

// publish stores a new Status after an iteration, if anything has changed. Only the main loop and New call it.
func (r *Runner) publish() {
	last := r.status.Load()
	// r.state holds the fields that the main loop maintains itself, such as Membership and LastTick.
	next := r.state
	next.BasicStatus = r.replica.BasicStatus()
	next.Applied = r.replica.Applied()
	next.Ticks = r.replica.Now()
	if last != nil && next.sameAs(last) {
		return
	}

	// Keep LeaderContext while the leader stays the same. Otherwise create a new one, and cancel the old one below.
	endLast := func() {}
	if last != nil && next.Leader == last.Leader {
		next.LeaderContext = last.LeaderContext
	} else {
		endLast = r.endLeaderContext
		next.LeaderContext, r.endLeaderContext = context.WithCancel(context.Background())
		if next.Leader != 0 {
			r.counters.leaderChanges.Add(1)
		}
	}

	r.counters.promotions.observe(&next)
	r.status.Store(new(next))
	endLast() // cancel after the Store, so that the woken requests read the new status
	r.statusChanged.Notify()
}

// sameAs reports whether nothing has changed since an earlier status. It does not have to compare the membership,
// because a new membership has a different BasicStatus.Config.
func (s *Status) sameAs(earlier *Status) bool {
	return s.BasicStatus == earlier.BasicStatus &&
		s.Applied == earlier.Applied &&
		s.LastTick.Equal(earlier.LastTick) &&
		s.Removed == earlier.Removed
}
