package rules

import (
	"fmt"

	"raftsman.dev/node/raft"
)

// A Checker observes the members of a test cluster, and verifies that each of their steps obeys the rules of Raft. This
// file holds its constructor and bookkeeping, and rules.go has the rules. A "departure" is a documented difference from
// the Raft thesis (see ../divergence.md).

// New returns a Checker for a cluster that was bootstrapped with the membership first, as its committed entry at index
// 1 in term 1. fail is called for each rule violation.
func New(first raft.Membership, fail func(error)) *Checker {
	root := raft.Position{Index: 1, Term: 1}
	return &Checker{
		members:      map[raft.MemberID]*member{},
		terms:        map[raft.Term]*term{1: {committed: root}},
		contents:     map[raft.Position]uint32{},
		memberships:  []membership{membershipOf(root, first)},
		committed:    root,
		readRequests: map[readRequest]int{},
		owners:       map[raft.MemberID]raft.MemberID{},
		report:       report{fail: fail, reached: map[string]int{}, recent: map[raft.MemberID]*recent{}},
	}
}

// Assume registers the terms of a log that a test has constructed by hand, as if a leader had been elected in each of
// them. The base of each term is the entry just before the term's first entry.
func (c *Checker) Assume(log []raft.Entry) {
	for i := 1; i < len(log); i++ {
		if c.terms[log[i].Term] == nil {
			c.terms[log[i].Term] = &term{base: raft.Position{Index: log[i-1].Index, Term: log[i-1].Term}}
		}
	}
}

// report collects a Checker's results: rule violations and coverage counts.
type report struct {
	fail    func(error)
	reached map[string]int
	recent  map[raft.MemberID]*recent
}

// require counts that the rule was evaluated, and reports a violation by m unless holds is true. It returns holds.
func (r *report) require(m *member, rule string, holds bool) bool {
	r.reached[rule]++
	if !holds {
		r.fail(fmt.Errorf("member %d breaks the rule %q: it is %v with commit index %d; in memory %v; on disk %v, "+
			"lost %v; applied %d", m.id, rule, m.memory.role, m.memory.commit, m.memory, m.disk, m.lost, m.applied))
	}
	return holds
}

// Reached returns coverage counts. Rules are keyed by their text, and departures by the name that Departure returns.
func (c *Checker) Reached() map[string]int { return c.reached }

// Committed returns the newest entry that any leader has committed.
func (c *Checker) Committed() raft.Position { return c.committed }

// CommittedAt returns the position of the committed entry at an index, which must not be after Committed.
func (c *Checker) CommittedAt(index raft.Index) raft.Position { return c.entryAt(c.committed, index) }

// member returns the record for id, and creates it on first use.
func (c *Checker) member(id raft.MemberID) *member {
	if c.members[id] == nil {
		c.members[id] = &member{id: id}
	}
	return c.members[id]
}

// newInbox returns an empty summary of the messages that a member receives during one incarnation.
func newInbox(incarnation raft.Incarnation) inbox {
	return inbox{
		incarnation:      incarnation,
		peerIncarnations: map[raft.MemberID]raft.Incarnation{},
		candidates:       map[origin]raft.Position{},
		preVotes:         map[origin]bool{},
		votes:            map[origin]bool{},
		acks:             map[origin]raft.Index{},
		rounds:           map[origin]uint64{},
		readRequests:     map[origin]int{},
		asked:            map[origin]uint64{},
	}
}

func stateOf(s raft.Status) state {
	return state{
		term:   s.Term,
		vote:   s.Vote,
		log:    raft.Position{Index: s.Last, Term: s.LastTerm},
		role:   s.Role,
		commit: s.Commit,
	}
}

// String formats the fields that are meaningful both in memory and on disk.
func (s state) String() string {
	return fmt.Sprintf("term %d, vote %d, log up to %v", s.term, s.vote, s.log)
}
