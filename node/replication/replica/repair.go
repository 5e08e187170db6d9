package replica

import (
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// pendingCompaction is a log compaction that becomes due when the store switches to a snapshot and the log is kept, as
// happens when a damaged store is rebuilt. It must wait until every batch that was queued for the Writer at that time
// is durable, because those batches may contain entries from before the snapshot, or repaired entries. The compaction
// bypasses the Writer's queue, and would fail if the log on disk ended before start.
type pendingCompaction struct {
	start raft.LogStart
	after uint64 // the sequence number of the batch that must be durable first
}

// startPendingCompaction starts the pending compaction, if there is one and it no longer has to wait.
func (r *Replica) startPendingCompaction() {
	if k := r.pendingCompaction; k != nil && !r.compacting && r.written >= k.after {
		r.pendingCompaction, r.compacting = nil, true
		r.env.CompactLog(k.start)
	}
}

// StoreBehindLog returns the error for a store that ends before its log begins, which means that the entries in between
// are lost. The error matches kv.ErrCorrupt.
func StoreBehindLog(start raft.LogStart, applied kv.Applied) error {
	return fmt.Errorf(
		"the log begins after %v, but the store ends at %d@%d: it is damaged or belongs to another member: %w",
		start.Position, applied.Index, applied.Term, kv.ErrCorrupt)
}
