package kv

// Event is one change of one key: a put, or a deletion. The KV of a deletion has version 0 and only Key and ModRevision
// set.
type Event struct {
	KV KeyValue

	replaced versionPlace // the version that GC removes for the event; zero if no earlier revision has left one
}

// versionPlace describes the rows of a version, for their removal.
type versionPlace struct {
	revision   Revision
	valueBytes uint32 // as stored
	separated  bool
}

// rowBytes returns about how much space the rows of the version take.
func (v versionPlace) rowBytes(key []byte) int64 {
	const overhead = 24
	rows := 1
	if v.separated {
		rows++
	}
	return int64(rows*(overhead+len(key))) + int64(v.valueBytes)
}

// Deletion reports whether the key was deleted.
func (e *Event) Deletion() bool { return e.KV.Version == 0 }

// Changes describes one applied batch, or one switch to another state.
type Changes struct {
	// Index and Term belong to the newest applied entry.
	Index, Term uint64
	// Revision is the store's revision after the change.
	Revision Revision
	// Compacted is the oldest revision that can be read after the change, -1 before the first compaction.
	Compacted Revision
	// Blocks contain the events in order, encoded: decode them with EachEvent. They are never modified, so the receiver
	// may keep them. An event's revision is its KV.ModRevision. The events of one revision may be spread over
	// consecutive blocks. Blocks is empty if the batch was written in pieces: the receiver then reads the events from a
	// View.
	Blocks [][]byte
	// Leases are the changes of leases, in order: grants, checkpoints and revocations.
	Leases []LeaseChange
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
