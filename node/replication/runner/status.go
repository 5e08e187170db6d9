package runner

import (
	"context"
	"time"

	"raftsman.dev/node/raft"
)

// Status is the state of the replica after an iteration of the main loop. It is immutable; Runner.Status returns the
// newest one.
type Status struct {
	raft.BasicStatus
	Self       raft.MemberID
	Applied    raft.Index
	Membership raft.Membership // the current one; empty while the member has no cluster
	// Removed says that the cluster has removed this member.
	Removed bool
	// Ticks counts the ticks since the start; LastTick is the time of the last one.
	Ticks    uint64
	LastTick time.Time
	// Applier is updated at every tick.
	Applier ApplierStatus
	// LeaderContext ends when the known leader changes. "No leader" counts as a value of its own.
	LeaderContext context.Context
}

// Leads reports whether this member leads.
func (s *Status) Leads() bool { return s.Role == raft.RoleLeader }

// LeaderTerm returns the term in which this member leads, or 0 if it does not lead.
func (s *Status) LeaderTerm() raft.Term {
	if s.Leads() {
		return s.Term
	}
	return 0
}

// OtherLeader returns the leader if it is another member, or 0.
func (s *Status) OtherLeader() raft.MemberID {
	if s.Leader == s.Self {
		return 0
	}
	return s.Leader
}

// IsDiverged reports whether this member's state differs from the majority's: it must not serve clients.
func (s *Status) IsDiverged() bool { return s.Diverged != raft.Divergence{} }

// ConfigSettled reports whether no membership change is in progress: the membership is committed, and is not joint.
func (s *Status) ConfigSettled() bool { return s.Config <= s.Commit && !s.Membership.Joint() }

// Suffrage returns the suffrage of a member in the current membership, or 0 if it is not a member.
func (s *Status) Suffrage(id raft.MemberID) raft.Suffrage {
	x, _ := s.Membership.Find(id)
	return x.Suffrage
}

// Name returns the name of a member for log messages, or its ID if it is not in the membership. It returns "" for ID 0.
func (s *Status) Name(id raft.MemberID) string {
	if id == 0 {
		return ""
	}
	if x, ok := s.Membership.Find(id); ok && !x.Unassigned {
		return x.Name
	}
	return id.String()
}

// Status returns the newest status. The result of a request can arrive before the status that shows its effect: a
// caller that needs that status uses AwaitStatus.
func (r *Runner) Status() *Status { return r.status.Load() }

// AwaitStatus waits until the status meets a condition, and returns that status. A status that is replaced soon may be
// skipped. Errors: outcome.ErrStopped, or the context's; the status is then the last one that was checked.
func (r *Runner) AwaitStatus(ctx context.Context, condition func(*Status) bool) (*Status, error) {
	var now *Status
	err := r.await(ctx, &r.statusChanged, func() bool {
		now = r.Status()
		return condition(now)
	})
	return now, err
}

// Committed returns the commit index, and a term that is not older than the one in which the index became known.
func (r *Runner) Committed() (raft.Index, raft.Term) {
	now := r.Status()
	return now.Commit, now.Term
}

// publish updates the status after an iteration. Only the main loop and New call it.
func (r *Runner) publish() {
	last := r.status.Load()
	next := r.state
	next.BasicStatus = r.replica.BasicStatus()
	next.Applied = r.replica.Applied()
	next.Ticks = r.replica.Now()
	if last != nil && next.sameAs(last) {
		return
	}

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
	endLast() // requests that this wakes read the new status
	r.statusChanged.Notify()
}

// sameAs reports whether nothing has changed since an earlier status. It need not compare the membership: a new one has
// another Config, which BasicStatus holds.
func (s *Status) sameAs(earlier *Status) bool {
	return s.BasicStatus == earlier.BasicStatus &&
		s.Applied == earlier.Applied &&
		s.LastTick.Equal(earlier.LastTick) &&
		s.Removed == earlier.Removed
}
