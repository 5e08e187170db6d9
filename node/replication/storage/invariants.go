package storage

import (
	"cmp"
	"fmt"

	"raftsman.dev/node/raft"
)

// CheckInvariants returns the first invariant that the results of Open violate, including the log's own invariants. It
// must be called before the store applies an entry.
func (d *Disk) CheckInvariants(log raft.Restored) error {
	return cmp.Or(d.Log.CheckInvariants(), checkStorePosition(raft.Index(d.Store.Applied().Index), log))
}

func checkStorePosition(applied raft.Index, log raft.Restored) error {
	if start := log.LogStart.Position; applied > 0 && applied < start.Index {
		return fmt.Errorf("the store is at index %d, but the log starts after %v", applied, start)
	}

	for _, e := range log.Entries {
		if e.Lost() && e.Index <= applied {
			return fmt.Errorf("entry %v is lost, although the store is at index %d", e.Position(), applied)
		}
	}
	return nil
}
