package kv

// Changes describes one applied batch, or one switch to another state.
type Changes struct {
	// Index and Term belong to the newest applied entry.
	Index, Term uint64
	// Revision is the store's revision after the change.
	Revision Revision
	// Compacted is the oldest revision that can be read after the change, -1 before the first compaction.
	Compacted Revision
	// Blocks contain the events in order, encoded: decode them with mvcc.EachEvent. They are never modified, so the
	// receiver may keep them. An event's revision is its KV.ModRevision. The events of one revision may be spread over
	// consecutive blocks. Blocks is empty after a large deletion: the receiver then reads the events from a
	// View.
	Blocks [][]byte
	// Leases are the changes of leases, in order: grants, checkpoints and revocations.
	Leases []LeaseChange
	// RejectedExpiries are the leases that the leader has found expired, but that stay because the store is frozen.
	RejectedExpiries []int64
	// AuthChanged is set if the batch has changed users or roles.
	AuthChanged bool
	// Switched is set if the store has switched to the state of a snapshot. Blocks and Leases are empty then, and the
	// receiver reads the new state from a View.
	Switched bool
}

// LeaseChange is one change of a lease: its new state, or its revocation.
type LeaseChange struct {
	Lease
	Revoked bool
}
