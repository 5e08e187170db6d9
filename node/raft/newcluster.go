package raft

import (
	"fmt"
	"slices"
)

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

// BootstrapBatch returns the first batch of a new cluster, which its first member writes into its empty log: term 1
// with a vote for itself, and one committed entry that makes it the only voter.
func BootstrapBatch(m Member) Batch {
	e := Entry{Index: 1, Term: 1, Kind: EntryMembership, Payload: onlyVoter(m).AppendTo(nil)}
	e.Seal()
	return Batch{Seq: 1, Hard: &HardState{Term: 1, Vote: m.ID, Commit: 1}, Entries: []Entry{e}}
}

func onlyVoter(m Member) Membership {
	m.Suffrage = SuffrageVoter
	return Membership{Members: []Member{m}}
}

// NewCluster returns where the log of a stopped member begins when it leaves its cluster with all its data: after one
// more entry, which makes m the only voter, in a term above any in the log. The whole log before it counts as
// committed, since its last entries may be acknowledged writes. An error matches ErrMalformed: the log is empty or has
// lost entries.
func NewCluster(found Restored, m Member) (LogStart, error) {
	for _, e := range found.Entries {
		if e.Lost() {
			return LogStart{}, fmt.Errorf("the disk has lost entry %v, and only another member can restore it: %w",
				e.Position(), ErrMalformed)
		}
	}

	last := found.Last()
	if last.Index == 0 {
		return LogStart{}, fmt.Errorf("the log is empty: %w", ErrMalformed)
	}

	at := Position{Index: last.Index + 1, Term: max(found.Hard.Term, last.Term) + 1}
	return LogStart{Position: at, Config: at.Index, Membership: onlyVoter(m)}, nil
}
