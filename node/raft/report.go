package raft

// Report is a kind of statement that a peer makes about this member, such as "you were removed", and that other members
// must confirm before this member acts on it. The values are frozen, because they are part of the peer protocol.
//
// Raft normally trusts every message. However, a member that acts on a report joins a cluster, stops serving or
// replaces its data, and a single faulty peer must not be able to cause that. Package membership therefore sends a
// Question to the other members. The core only implements the answering side.
type Report uint8

const (
	// ReportAdded states that this member, which has not joined a cluster yet, is in the membership.
	ReportAdded Report = iota + 1
	// ReportRemoved states that a committed membership at Question.Index or later does not contain this member.
	ReportRemoved
	// ReportConflict states that the entry with Question.Index and Question.Term is committed. Unless Question.Sum is
	// 0, the entry must also have that checksum.
	ReportConflict
	// ReportDiverged states that the state checksum at Question.Index is not Question.Sum.
	ReportDiverged
	// ReportTerm states that the cluster has reached Question.Term, or is holding an election for that term.
	ReportTerm
	// ReportRolledBack states that this member's volume is an outdated copy. It is confirmed by the peer handshake
	// rather than by the core.
	ReportRolledBack
	// ReportCopy states that another process is running with this member's ID. It is also confirmed by the peer
	// handshake.
	ReportCopy
	// ReportStoreReplaceable states that this member may replace its store with a snapshot at Question.Index or later.
	// Question.Term holds a random number that identifies the question. Package repair answers it.
	ReportStoreReplaceable
	// ReportAssigned states that a committed entry assigns a member ID to this member, which has not joined a cluster
	// yet. The membership in the Answer contains the assignment (see Assignment).
	ReportAssigned
)

// String returns the name of the report.
func (r Report) String() string {
	if r > ReportAssigned {
		r = 0
	}
	return [...]string{
		"unknown", "added", "removed", "conflict", "diverged", "term", "rolled back", "copy", "store replaceable",
		"assigned",
	}[r]
}

// Question asks another member whether a report is true.
type Question struct {
	Report Report
	Index  Index
	Term   Term
	Sum    uint32
}

// Verdict is one member's opinion on whether a report is true. Its values are frozen.
type Verdict uint8

// The verdicts.
const (
	VerdictUnknown Verdict = iota
	VerdictYes
	VerdictNo
)

// Answer is a member's reply to a Question. It includes that member's current membership.
type Answer struct {
	Verdict    Verdict
	Membership Membership
}

// Answer evaluates another member's question against this member's own state. It does not modify the core.
func (c *Core) Answer(from MemberID, q Question) Answer {
	// "The member" in a report is the one that asks, which is from.
	known, yes := true, false
	switch q.Report {
	case ReportAdded:
		yes = c.isMember(from)
	case ReportAssigned:
		yes = c.hasCommittedAssignment(from)
	case ReportRemoved:
		// A membership older than q.Index proves nothing, because it may predate the addition of the member.
		yes = !c.isMember(from)
		known = !yes || c.log.configUpTo(c.commit).index >= q.Index
	case ReportConflict:
		yes = c.hasCommitted(Position{q.Index, q.Term}, q.Sum)
	case ReportDiverged:
		own := c.stateCheck.at(q.Index)
		known = own.Index != 0
		yes = own.Sum != q.Sum
	case ReportTerm:
		// A candidate is one term ahead of the members that have not received its vote request yet.
		yes = q.Term <= c.hard.Term+1
	default:
		known = false
	}

	switch {
	case !known:
		return Answer{VerdictUnknown, c.Membership()}
	case yes:
		return Answer{VerdictYes, c.Membership()}
	}

	return Answer{VerdictNo, c.Membership()}
}

// hasCommitted reports whether the entry at the given position is committed. Unless sum is 0, the entry must also be in
// memory and have that checksum.
func (c *Core) hasCommitted(at Position, sum uint32) bool {
	if at.Index > c.commit || !c.log.holds(at) {
		return false
	}
	if sum == 0 {
		return true
	}
	return at.Index >= c.log.firstInMemory() && c.log.at(at.Index).Sum == sum
}

// conflictAt builds the event for an append that conflicts with this member's committed entry at the given index. The
// event describes the leader's version of that entry, which is either a.Prev or one of a.Entries.
func (c *Core) conflictAt(leader MemberID, a Append, at Index) CommittedConflict {
	conflict := CommittedConflict{Leader: leader, Index: at, Term: a.Prev.Term}
	if at > a.Prev.Index {
		e := &a.Entries[at-a.Prev.Index-1]
		conflict.Term = e.Term
		// If the terms are equal too, only the checksum distinguishes the two versions.
		if c.log.holds(e.Position()) {
			conflict.Sum = e.Sum
		}
	}
	return conflict
}
