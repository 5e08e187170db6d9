package storage

import (
	"cmp"
	"fmt"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// CheckInvariants verifies the results of Open, including the log's own invariants, and returns the first violation. It
// must be called before the store applies an entry.
func (d *Disk) CheckInvariants(log raft.Restored) error {
	return cmp.Or(
		d.Log.CheckInvariants(),
		checkStorePosition(raft.Index(d.Store.Applied().Index), log),
		checkHeldBytes(log, cmp.Or(d.cfg.KeepBytes, wal.DefaultKeepBytes)),
	)
}

// checkHeldBytes returns an error if the committed commands in a restored log take more than limit bytes of memory.
func checkHeldBytes(log raft.Restored, limit int) error {
	held := 0
	for _, e := range log.Entries {
		if e.Kind == raft.EntryCommand && e.Index <= log.Hard.Commit {
			held += len(e.Payload)
		}
	}

	if held > limit {
		return fmt.Errorf("the start holds %d bytes of committed commands in memory, but the limit is %d", held, limit)
	}
	return nil
}

// checkStorePosition verifies that a non-empty store reaches the start of the log, and that every lost (unreadable)
// entry comes after the store's applied index.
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
