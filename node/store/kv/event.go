package kv

// Changes describes one applied batch of entries, or the installation of a snapshot. It is passed to Options.OnChange.
type Changes struct {
	// Index and Term belong to the newest applied entry.
	Index, Term uint64
	// Revision is the store's revision after the change.
	Revision Revision
	// Compacted is the oldest revision that can be read after the change, -1 before the first compaction.
	Compacted Revision
	// Blocks holds the encoded events in order; decode them with mvcc.EachEvent. The blocks are never modified, so the
	// receiver may keep them. An event's revision is its KV.ModRevision, and the events of one revision may span
	// consecutive blocks. Blocks is empty after a very large deletion, or because of Options.NeedsBlocks. The receiver
	// must then read the events from a View.
	Blocks [][]byte
	// Leases are the changes of leases, in order: grants, checkpoints and revocations.
	Leases []LeaseChange
	// RejectedExpiries holds the IDs of leases whose expiry was rejected because the CORRUPT alarm is active.
	RejectedExpiries []int64
	// AuthChanged is set if the batch has changed users or roles.
	AuthChanged bool
	// Switched is set if the store has switched to the state of a snapshot, or a standby has replaced or adopted its
	// data. Blocks and Leases are empty then, and the receiver reads the new state from a View.
	Switched bool
}

// LeaseChange is one change of a lease: its new state, or its revocation.
type LeaseChange struct {
	Lease
	Revoked bool
}
