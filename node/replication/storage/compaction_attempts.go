package storage

import (
	"sync"

	"raftsman.dev/node/store/kv"
)

// maxCompactionAttempts is how many transactions that begin a compaction (command.Command.BeginsCompaction) a member of
// a full cluster accepts between two compactions. Each adds a key version of less than 200 bytes, so without a bound a
// client could use them to fill the disk. Each kube-apiserver sends one in five minutes, and normally one of the
// instances compacts each time.
const maxCompactionAttempts = 100

// compactionAttempts counts those transactions. It is safe for concurrent use.
type compactionAttempts struct {
	mu        sync.Mutex
	compacted kv.Revision // the store's compacted revision when the count began
	count     int
}

// allow counts an attempt, and reports whether it is within the bound. compacted is the store's compacted revision.
func (a *compactionAttempts) allow(compacted kv.Revision) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if compacted > a.compacted {
		a.compacted = compacted
		a.count = 0
	}
	a.count++
	return a.count <= maxCompactionAttempts
}
