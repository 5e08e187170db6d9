package raft

import "slices"

// Restored is the state that a member reads from its log and store at startup, and from which New creates the core.
// Committed commands can stay on disk, so its size does not grow with the number of commands in the log.
type Restored struct {
	LogStart LogStart
	Hard     HardState
	// Entries are the entries after LogStart, in order. Some may be lost (see Entry.Lost). Commands up to OnDisk have
	// no payload, and may be omitted if they have the same term as the preceding entry. The last entry of the log is
	// never omitted.
	Entries []Entry
	// OnDisk is the index up to which command payloads were not loaded into memory, or 0. These entries are committed,
	// and the core reads them from disk when it needs them.
	OnDisk  Index
	Applied Index // the store's applied index; below the log's start if the store must be rebuilt from a snapshot
}

// Last returns the position of the log's last entry, or the log's start if the log is empty.
func (r Restored) Last() Position {
	if len(r.Entries) == 0 {
		return r.LogStart.Position
	}
	return r.Entries[len(r.Entries)-1].Position()
}

// Holds reports whether the log contains an entry at the given position, or starts at that position.
func (r Restored) Holds(at Position) bool {
	if at.Index < r.LogStart.Position.Index || at.Index > r.Last().Index {
		return false
	}

	term := r.LogStart.Position.Term
	if n, _ := slices.BinarySearchFunc(r.Entries, at.Index+1, compareIndex); n > 0 {
		term = r.Entries[n-1].Term
	}
	return term == at.Term
}

// Membership returns the newest membership in the log. The returned error matches ErrMalformed.
func (r Restored) Membership() (Membership, error) {
	for i := len(r.Entries) - 1; i >= 0; i-- {
		if e := r.Entries[i]; e.Kind == EntryMembership {
			return DecodeMembership(e.Payload)
		}
	}
	return r.LogStart.Membership, nil
}
