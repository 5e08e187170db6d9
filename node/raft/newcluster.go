package raft

import "fmt"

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
