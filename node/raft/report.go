package raft

// Report is a statement of one peer about this member that needs confirmation by others. Its values are frozen: they
// are part of the peer protocol.
//
// Raft trusts every message. But a member that acts on these statements joins a cluster, stops serving or replaces its
// data, and a single faulty peer must not cause that. Package membership asks the other members; the core only answers.
type Report uint8

const (
	// ReportAdded: this member, which has no cluster yet, is in the membership.
	ReportAdded Report = iota + 1
	// ReportRemoved: a committed membership at Question.Index or later does not contain this member.
	ReportRemoved
	// ReportConflict: the entry with Question's Index and Term, and its Sum unless that is 0, is committed.
	ReportConflict
	// ReportDiverged: the state checksum at Question.Index is not Question.Sum.
	ReportDiverged
	// ReportTerm: the cluster has reached Question.Term, or campaigns for it.
	ReportTerm
	// ReportRolledBack: the volume of this member is an older copy. The handshake answers it.
	ReportRolledBack
	// ReportCopy: another process runs with the ID of this member. The handshake answers it.
	ReportCopy
	// ReportStoreReplaceable: this member may replace its store by a snapshot at Question.Index or later.
	// Question.Term is a random number that names the question. Package repair answers it.
	ReportStoreReplaceable
	// ReportAssigned: the membership in the answer has a claim of this member, which has no cluster yet, and that claim
	// is committed.
	ReportAssigned
)

// String returns the name of the report.
func (c Report) String() string {
	if c > ReportAssigned {
		c = 0
	}
	return [...]string{
		"unknown", "added", "removed", "conflict", "diverged", "term", "rolled back", "copy", "store replaceable",
		"assigned",
	}[c]
}

// Question asks another member whether a report is true.
type Question struct {
	Report Report
	Index  Index
	Term   Term
	Sum    uint32
}

// Verdict says whether a report is true. Its values are frozen.
type Verdict uint8

// The verdicts.
const (
	VerdictUnknown Verdict = iota
	VerdictYes
	VerdictNo
)

// Answer is a member's verdict, with the membership in force on that member.
type Answer struct {
	Verdict    Verdict
	Membership Membership
}

// Answer answers the question of another member from this member's own state. It changes nothing.
func (c *Core) Answer(from MemberID, q Question) Answer {
	known, yes := true, false
	switch q.Report {
	case ReportAdded:
		yes = c.isMember(from)
	case ReportAssigned:
		yes = c.hasCommittedAssignment(from)
	case ReportRemoved:
		// An older membership may be from before the member was added.
		yes = !c.isMember(from)
		known = !yes || c.log.configUpTo(c.commit).index >= q.Index
	case ReportConflict:
		yes = c.hasCommitted(Position{q.Index, q.Term}, q.Sum)
	case ReportDiverged:
		own := c.stateCheck.at(q.Index)
		known = own.Index != 0
		yes = own.Sum != q.Sum
	case ReportTerm:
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

// hasCommitted reports whether the entry at a position is committed, and has a checksum unless sum is 0.
func (c *Core) hasCommitted(at Position, sum uint32) bool {
	if at.Index > c.commit || !c.log.holds(at) {
		return false
	}
	if sum == 0 {
		return true
	}
	return at.Index >= c.log.firstInMemory() && c.log.at(at.Index).Sum == sum
}

// conflictAt describes the leader's entry at an index for which this member has committed a different entry.
func (c *Core) conflictAt(leader MemberID, a Append, at Index) CommittedConflict {
	conflict := CommittedConflict{Leader: leader, Index: at, Term: a.Prev.Term}
	if at > a.Prev.Index {
		e := &a.Entries[at-a.Prev.Index-1]
		conflict.Term = e.Term
		if c.log.holds(e.Position()) {
			conflict.Sum = e.Sum
		}
	}
	return conflict
}
