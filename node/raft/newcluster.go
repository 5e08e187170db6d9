package raft

import "fmt"

// BootstrapBatch returns the batch that the first member of a new cluster writes to its empty log. The batch records
// term 1, the member's vote for itself, and one committed entry that makes the member the only voter.
func BootstrapBatch(m Member) Batch {
	e := Entry{Index: 1, Term: 1, Kind: EntryMembership, Payload: onlyVoter(m).AppendTo(nil)}
	e.Seal()
	return Batch{Seq: 1, Hard: &HardState{Term: 1, Vote: m.ID, Commit: 1}, Entries: []Entry{e}}
}

func onlyVoter(m Member) Membership {
	m.Suffrage = SuffrageVoter
	return Membership{Members: []Member{m}}
}

// NewCluster turns the log of a stopped member into the start of a new single-member cluster that keeps all the data,
// like etcd's --force-new-cluster. The returned LogStart lies one index after the end of the old log, has a higher term
// than the member has seen, and makes m the only voter. The whole old log counts as committed, because its last entries
// may be acknowledged writes.
//
// If the log is empty or has lost entries, NewCluster returns an error that matches ErrMalformed.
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
