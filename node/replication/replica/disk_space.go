package replica

import "raftsman.dev/node/raft"

// ReportSpace passes the free space of this member's disk to the core. While it is low, the log keeps only a few
// applied entries.
func (r *Replica) ReportSpace(s raft.Space) {
	r.low = s.Low || s.Out
	r.core.ReportSpace(s)
	if r.low {
		r.lastCompactionAttempt = 0 // retry a compaction for which the store was not ready
		r.maybeCompactLog()
	}
}

// keepWhenSpaceLow is how many applied entries the log keeps while the disk is low on space.
const keepWhenSpaceLow = 64
