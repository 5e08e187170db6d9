package raft

import "slices"

// Restored is the state of a member's log and store at start. Its size does not grow with the number of commands in the
// log.
type Restored struct {
	LogStart LogStart
	Hard     HardState
	// Entries are the entries after LogStart, in order. They may be Lost. Up to OnDisk, commands have no payload, and
	// may be left out if they have the term of the entry before them. The last entry of the log is never left out.
	Entries []Entry
	// OnDisk is the index up to which the commands have stayed on disk, or 0. These entries are committed. The core
	// reads them from the log when it needs them.
	OnDisk  Index
	Applied Index // applied index of the store; less than LogStart.Position.Index if it must be rebuilt from a snapshot
}

// Last returns the position of the last entry of the log, or of its start if it has no entry.
func (r Restored) Last() Position {
	if len(r.Entries) == 0 {
		return r.LogStart.Position
	}
	return r.Entries[len(r.Entries)-1].Position()
}

// Holds reports whether the log has the entry at a position, or begins there.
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

// Membership returns the membership in force at the end of the log. The error matches ErrMalformed.
func (r Restored) Membership() (Membership, error) {
	for i := len(r.Entries) - 1; i >= 0; i-- {
		if e := r.Entries[i]; e.Kind == EntryMembership {
			return DecodeMembership(e.Payload)
		}
	}
	return r.LogStart.Membership, nil
}
