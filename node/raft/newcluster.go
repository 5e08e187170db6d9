package raft

import "fmt"

// Membership returns the membership in force at the end of the log.
func (r Restored) Membership() (Membership, error) {
	for i := len(r.Entries) - 1; i >= 0; i-- {
		if e := r.Entries[i]; e.Kind == EntryMembership {
			return DecodeMembership(e.Payload)
		}
	}
	return r.LogStart.Membership, nil
}

// BootstrapBatch returns the first batch of a new cluster, which its first member writes into its empty log: term 1 with a vote for
// itself, and one committed entry that makes it the only voter.
func BootstrapBatch(m Member) Batch { return onlyVoter(m, Position{Index: 1, Term: 1}) }

// onlyVoter returns a batch with a committed entry that makes m the only voter, and a vote of m for itself.
func onlyVoter(m Member, at Position) Batch {
	m.Suffrage = SuffrageVoter
	e := Entry{Index: at.Index, Term: at.Term, Kind: EntryMembership, Payload: Membership{Members: []Member{m}}.AppendTo(nil)}
	e.Seal()
	return Batch{Seq: 1, Hard: &HardState{Term: at.Term, Vote: m.ID, Commit: at.Index}, Entries: []Entry{e}}
}

// NewCluster returns the batch that a stopped member appends to its log to leave its cluster with all its data: one
// entry that makes m the only voter, in a term above any in the log. The whole log before it counts as committed, since
// its last entries may be acknowledged writes. An error matches ErrMalformed: the log is empty or has lost entries.
func NewCluster(found Restored, m Member) (Batch, error) {
	last := found.LogStart.Position
	for _, e := range found.Entries {
		if e.Lost() {
			return Batch{}, fmt.Errorf("the disk has lost entry %v, and only another member can restore it: %w", e.Position(), ErrMalformed)
		}
		last = e.Position()
	}
	if last.Index == 0 {
		return Batch{}, fmt.Errorf("the log is empty: %w", ErrMalformed)
	}
	return onlyVoter(m, Position{Index: last.Index + 1, Term: max(found.Hard.Term, last.Term) + 1}), nil
}
