package runner

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/raft"
)

// slowRead is the wait for a read index at which a read counts as slow, as in etcd.
const slowRead = 500 * time.Millisecond

// RegisterMetrics registers the replica and snapshot metrics.
func (r *Runner) RegisterMetrics(to *metrics.Registry) {
	r.registerRoleMetrics(to)
	r.registerMembershipMetrics(to)
	r.registerLogMetrics(to)
	r.registerRequestMetrics(to)
	r.registerDamageMetrics(to)
	r.transfers.RegisterMetrics(to)
}

func (r *Runner) registerRoleMetrics(to *metrics.Registry) {
	to.Register(metrics.Metric{
		Name:   "etcd_server_id",
		Type:   metrics.TypeGauge,
		Labels: []string{"server_id"},
		Help:   "Always 1. The label is this member's ID.",
	}, func(s metrics.Series) { s.Value(1, r.Status().Self.String()) })

	to.Flag("etcd_server_has_leader",
		"1 while this member knows a leader.",
		func() bool { return r.Status().Leader != 0 })
	to.Flag("etcd_server_is_leader",
		"1 while this member leads.",
		func() bool { return r.Status().Leads() })
	to.Flag("etcd_server_is_learner",
		"1 while this member is a learner.",
		func() bool {
			status := r.Status()
			return status.Suffrage(status.Self) == raft.SuffrageLearner
		})
	to.Counter("etcd_server_leader_changes_seen_total",
		"Times that a new leader became known to this member.",
		r.counters.leaderChanges.Load)
	to.Counter("etcd_server_heartbeat_send_failures_total",
		"Times that this member, as the leader, sent its heartbeats late by a whole interval or more.",
		r.counters.lateHeartbeats.Load)
	to.Gauge("raftsman_term",
		"The Raft term that this member is in.",
		func() float64 { return float64(r.Status().Term) })
}

func (r *Runner) registerMembershipMetrics(to *metrics.Registry) {
	to.Register(metrics.Metric{
		Name:   "etcd_network_known_peers",
		Type:   metrics.TypeGauge,
		Labels: []string{"Local", "Remote"},
		Help:   "1 for each member (Remote) in the current membership, including this member (Local).",
	}, func(s metrics.Series) {
		status := r.Status()
		for _, x := range status.Membership.Members {
			s.Value(1, status.Self.String(), x.ID.String())
		}
	})

	to.Counter("etcd_server_learner_promote_successes",
		"Learners that became voters while this member was the leader, including automatic promotions.",
		r.counters.promotions.count.Load)
	to.Gauge("raftsman_configuration_index",
		"The log index of the current membership.",
		func() float64 { return float64(r.Status().Config) })
	to.Gauge("raftsman_voters",
		"Voters in the current membership. During a change, these are the voters of the previous membership.",
		func() float64 { return float64(countVoters(r.Status().Membership)) })
}

func countVoters(m raft.Membership) (n int) {
	for _, x := range m.Members {
		if x.Suffrage == raft.SuffrageVoter || x.Suffrage == raft.SuffrageOutgoing {
			n++
		}
	}
	return n
}

// promotions counts the learners that become voters while this member is the leader. It compares only settled
// (committed, non-joint) memberships, because a change that has only started may still be lost with its leader.
type promotions struct {
	count atomic.Uint64

	// The last settled membership and its index. Only the main loop uses them.
	settled raft.Membership
	config  raft.Index
}

func (p *promotions) observe(now *Status) {
	if now.Config == p.config || !now.ConfigSettled() {
		return
	}

	// The first membership after a start or a bootstrap has nothing to be compared with, and its voters do not count.
	if now.Leads() && len(p.settled.Members) > 0 {
		for _, x := range now.Membership.Members {
			before, _ := p.settled.Find(x.ID)
			if x.Suffrage == raft.SuffrageVoter && before.Suffrage != raft.SuffrageVoter {
				p.count.Add(1)
			}
		}
	}

	p.settled = now.Membership
	p.config = now.Config
}

func (r *Runner) registerLogMetrics(to *metrics.Registry) {
	to.Gauge("etcd_server_proposals_committed_total",
		"The highest log index known to be committed.",
		func() float64 { return float64(r.Status().Commit) })
	to.Gauge("etcd_server_proposals_applied_total",
		"The highest log index that the store has applied.",
		func() float64 { return float64(r.Status().Applied) })
	to.Histogram("etcd_debugging_snap_save_total_duration_seconds",
		"Duration of making the store durable, so that the log can be compacted. This replaces etcd's snapshot.",
		r.counters.storeSaves)
	to.Counter("raftsman_snapshots_installed_total",
		"Snapshots installed from a peer.",
		r.counters.installed.Load)
	to.Counter("raftsman_main_loop_turns_total",
		"Iterations of the main loop. Each iteration processes all input since the previous one.",
		r.counters.iterations.Load)
	to.Flag("raftsman_no_space",
		"1 while commands that add data are rejected, because of low disk space or the storage quota.",
		r.NoSpace)
}

func (r *Runner) registerRequestMetrics(to *metrics.Registry) {
	to.Gauge("etcd_server_proposals_pending",
		"Proposals of this member that have no outcome yet.",
		func() float64 { return float64(r.Stats().Waiting) })
	to.Counter("etcd_server_proposals_failed_total",
		"Proposals of this member that were refused, timed out, or were canceled before they were applied.",
		r.counters.failedProposals.Load)
	to.Counter("raftsman_forwarded_proposals_total",
		"Proposals that this member forwarded to a leader.",
		r.counters.forwarded.Load)
	to.Counter("raftsman_linearizable_reads_total",
		"Linearizable reads of clients that this member answered after waiting until its store was up to date.",
		r.counters.reads.Load)
	to.Counter("etcd_server_slow_read_indexes_total",
		"Linearizable reads of clients that waited 500 ms or longer until the store was up to date.",
		r.counters.slowReads.Load)
	to.Counter("etcd_server_read_indexes_failed_total",
		"Linearizable reads of clients that failed while they waited until the store was up to date. A read that its "+
			"client cancels within 500 ms is not counted.",
		r.counters.failedReads.Load)
}

func (r *Runner) registerDamageMetrics(to *metrics.Registry) {
	to.Counter("raftsman_repaired_entries_total",
		"Lost entries of the log that were recovered from a peer.",
		func() uint64 { return uint64(r.Status().Repaired) })
	to.Gauge("raftsman_lost_entries",
		"Entries of the log whose content was lost on disk and not recovered yet.",
		func() float64 { return float64(r.Status().Lost) })
	to.Flag("raftsman_is_rebuilding",
		"1 while the store waits for a peer's snapshot.",
		func() bool { return r.Status().Rebuilding })
	to.Flag("raftsman_diverged",
		"1 while this member's state differs from the majority's; it serves no clients.",
		func() bool { return r.Status().IsDiverged() })
	to.Gauge("raftsman_diverged_members",
		"Other members whose state differs from the majority's. Only the leader reports them.",
		func() float64 { return float64(r.Status().Differing) })
	to.Gauge("raftsman_attested_index",
		"The newest log index at which this leader found the same state on a majority of members.",
		func() float64 { return float64(r.Status().Agreed) })
	to.Gauge("raftsman_suspected_index",
		"The newest log index at which this leader found different states, and none of them on a majority of "+
			"members; 0 for none.",
		func() float64 { return float64(r.Status().DivergenceSuspected) })
}
