package replica

import (
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// pendingCompaction is a compaction of the log that is due after the store has switched to a snapshot and the log has
// been kept. It waits until everything is durable that the Writer had been given by then: this may include entries
// before the snapshot, and restored entries. The compaction does not go through the Writer's queue, and fails if the
// log on disk ends before start.
type pendingCompaction struct {
	start raft.LogStart
	after uint64 // the batch that must be durable first
}

func (r *Replica) startPendingCompaction() {
	if k := r.pendingCompaction; k != nil && !r.compacting && r.written >= k.after {
		r.pendingCompaction, r.compacting = nil, true
		r.env.CompactLog(k.start)
	}
}

// StoreBehindLog returns the error for a store that ends before its log begins: the entries in between are lost. It
// matches kv.ErrCorrupt.
func StoreBehindLog(start raft.LogStart, applied kv.Applied) error {
	return fmt.Errorf(
		"the log begins after %v, but the store ends at %d@%d: it is damaged or belongs to another member: %w",
		start.Position, applied.Index, applied.Term, kv.ErrCorrupt)
}
