package runner

import (
	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
)

// LogEvent logs an event from the Raft core. It skips raft.CommittedConflict, which is logged only once another member
// confirms the conflict.
func (r *Runner) LogEvent(e raft.Event) {
	log := r.cfg.Logger
	name := r.Status().Name

	switch e := e.(type) {
	case raft.RoleChanged:
		log.Info("role changed",
			"role", e.Role.String(), "term", uint64(e.Term), "leader", name(e.Leader), "reason", e.Reason)
	case raft.LeaderStopped:
		logging.Warn(log,
			"the leader has closed its connection and no longer answers: not waiting for the election timeout",
			"leader", name(e.Leader))
	case raft.EntriesLost:
		logging.Warn(log, "entries of the log were lost on disk: requesting them from peers",
			"count", e.Count, "first", uint64(e.First), "last", uint64(e.Last))
	case raft.EntriesRepaired:
		log.Info("lost entries of the log were recovered from a peer", "count", e.Count, "left", e.Left)
	case raft.Diverged:
		where := []any{"index", uint64(e.Divergence.Index), "sum", e.Divergence.Own, "majority", e.Divergence.Majority}
		if e.Affected == r.Status().Self {
			log.Error(nil, "state of this member differs from the majority's: it no longer serves clients",
				append(where, "next", "restart the process: it rebuilds its store from a peer's snapshot")...)
		} else {
			log.Error(nil, "state of another member differs from the majority's",
				append(where, "member", name(e.Affected))...)
		}
	case raft.CommittedConflict:
	case raft.TransferStarted:
		if e.Reason == raft.TransferRequested {
			log.Info("transferring leadership on request", "peer", name(e.To))
		} else {
			logging.Warn(log, "transferring leadership to a more suitable member",
				"peer", name(e.To), "cause", e.Reason)
		}
	case raft.SpaceChanged:
		log.Info("disk space of the cluster changed", "space", e.Space.String())
	case raft.ConfigChanged:
		log.Info("membership changed",
			"index", uint64(e.Index), "joint", e.Membership.Joint(), "members", e.Membership.String())
	default:
		log.Info("Raft reported an event", "event", e.String())
	}
}
