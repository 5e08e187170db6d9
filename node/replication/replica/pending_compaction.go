package replica

import "raftsman.dev/node/raft"

// pendingCompaction is a log compaction that waits for the Writer.
//
// A member that rebuilds a lost store installs a snapshot, but keeps its log. The log can then be compacted up to the
// snapshot. However, a compaction bypasses the Writer's queue of batches, and may overtake a batch that it depends on:
//
//	on disk    entries up to 90
//	queued     batch 7, with entries 91 to 100
//	snapshot   at index 100
//
// Compacting up to 100 would fail here, because the log on disk ends at 90. A queued repair of a damaged entry must not
// be overtaken either. The compaction therefore waits until every batch that was queued at the time is durable.
type pendingCompaction struct {
	start raft.LogStart
	after uint64 // the sequence number of the batch that must be durable first
}

// startPendingCompaction starts the pending compaction, if there is one, once its batch is durable and no other
// compaction is running.
func (r *Replica) startPendingCompaction() {
	if k := r.pendingCompaction; k != nil && !r.compacting && r.written >= k.after {
		r.pendingCompaction, r.compacting = nil, true
		r.env.CompactLog(k.start)
	}
}
