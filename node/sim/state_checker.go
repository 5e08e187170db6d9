package sim

import (
	"raftsman.dev/node/raft"
)

// stateChecker reads the state of every member and checks it after every step.
type stateChecker struct {
	w *World
	// leaders is the leader of each term: there is at most one (thesis §3.4, election safety).
	leaders map[raft.Term]raft.MemberID
	// votes is the vote of each member in each term, as far as it was sent.
	votes map[ballot]raft.MemberID
	// entries is the entry at each position of any log (log matching).
	entries map[raft.Position]observedEntry
	// committed are the committed entries, from index 1 on. An entry that no member was seen to hold yet is zero.
	committed []commitRecord
	// commit is the highest index that any leader has committed.
	commit raft.Index
	// stateHashes is the state of the store at each applied index, as first observed on any member (state machine
	// safety).
	stateHashes map[uint64]observedHash
	// acked are the acknowledged writes: keys that are written once, with their values.
	acked map[string]string
	// repeated are the keys whose write a client has sent twice.
	repeated map[string]bool
}

type ballot struct {
	voter raft.MemberID
	term  raft.Term
}

// commitRecord is a committed entry, with the term in which it was first observed as committed.
type commitRecord struct {
	logEntry
	observedTerm raft.Term
}

type observedHash struct {
	sum    uint32
	member raft.MemberID
}

// memberState is the state of one member when it was last checked.
type memberState struct {
	term     raft.Term
	leads    bool
	commit   raft.Index
	applied  uint64
	recorded raft.Index // the entries up to here are recorded in stateChecker.committed
	log      durableLog
	// promised is the newest term and vote that the member has sent in a message that relies on their durability.
	promised struct {
		term raft.Term
		vote raft.MemberID
	}
}

func newStateChecker(w *World) stateChecker {
	return stateChecker{
		w:           w,
		leaders:     map[raft.Term]raft.MemberID{},
		votes:       map[ballot]raft.MemberID{},
		entries:     map[raft.Position]observedEntry{},
		commit:      1,
		stateHashes: map[uint64]observedHash{},
		acked:       map[string]string{},
		repeated:    map[string]bool{},
	}
}

// checkStart checks a member that has just started, with the content of its log.
func (c *stateChecker) checkStart(h *host, found raft.Restored) {
	s := &h.checked
	if err := c.checkRestored(h, found); err != nil {
		c.w.fail("member %d boot %d: %w", h.id, h.boot, err)
	}

	proven, provenTerm := s.log.proven, s.log.provenTerm // a start does not prove more
	s.log = durableLogOf(found).mergeLost(s.log)
	s.log.proven, s.log.provenTerm = min(proven, s.log.end()), provenTerm
	if first := h.replica.BasicStatus().First; first != s.log.start+1 { // the log was reset to the store's position
		s.log = durableLog{start: first - 1}
	}

	s.log.appended = h.log.Stats().Entries
	s.commit = 0
	s.applied = h.store.Applied().Index
	s.term = 0
	s.leads = false
	s.recorded = max(s.recorded, s.log.start)
	c.check(h)
}

// check checks a member after each of its steps.
func (c *stateChecker) check(h *host) {
	b, s := h.replica.BasicStatus(), &h.checked
	switch {
	case b.Term < s.term:
		c.w.fail("member %d goes back from term %d to %d", h.id, s.term, b.Term)
	case b.Commit < s.commit:
		c.w.fail("member %d lowers its commit index from %d to %d", h.id, s.commit, b.Commit)
	case b.Commit > b.Last:
		c.w.fail("member %d has committed index %d, but its log ends at %d", h.id, b.Commit, b.Last)
	}

	// A leader that commits its own removal steps down in the same step.
	led := s.leads
	s.leads = b.Role == raft.RoleLeader
	if (led || s.leads) && b.Commit > c.commit {
		c.commit = b.Commit
		c.checkCommitQuorum(h, b)
	}
	if b.Commit > c.commit {
		c.w.fail("member %d has commit index %d, but no leader has committed more than %d", h.id, b.Commit, c.commit)
	}

	s.term, s.commit = b.Term, b.Commit
	c.checkStore(h, s)
	upTo := raft.Index(s.applied)
	if s.leads {
		upTo = max(upTo, b.Commit)
	}
	if !s.log.restarting {
		c.recordCommitted(h, s, min(upTo, s.log.end()))
	}
}

// checkStore compares the state of the store with the other stores at the same index.
func (c *stateChecker) checkStore(h *host, s *memberState) {
	applied := h.store.Applied()
	switch {
	case applied.Index == s.applied:
		return
	case applied.Index < s.applied:
		c.w.fail("member %d lowers its applied index from %d to %d", h.id, s.applied, applied.Index)
	case raft.Index(applied.Index) > c.commit:
		c.w.fail("member %d has applied index %d, but no leader has committed more than %d",
			h.id, applied.Index, c.commit)
	case !s.log.restarting && raft.Index(applied.Index) > s.log.end():
		c.w.fail("member %d has applied index %d, but its log is durable up to %d", h.id, applied.Index, s.log.end())
	}

	lostIndex := s.log.nextLost(max(raft.Index(s.applied), s.log.covered))
	if !s.log.restarting && lostIndex != 0 && lostIndex <= raft.Index(applied.Index) {
		c.w.fail("member %d has applied index %d, but has lost entry %d", h.id, applied.Index, lostIndex)
	}

	s.applied = applied.Index
	if h.alteration.active {
		c.checkAlteredStore(h, applied)
		return
	}

	first, known := c.stateHashes[applied.Index]
	if !known {
		c.stateHashes[applied.Index] = observedHash{applied.StateHash, h.id}
	} else if first.sum != applied.StateHash {
		c.w.fail("at index %d member %d has state %08x, member %d had %08x",
			applied.Index, h.id, applied.StateHash, first.member, first.sum)
	}
}

// checkCommitQuorum checks that an index that a leader has just committed is durable on a majority of each half of its
// membership.
func (c *stateChecker) checkCommitQuorum(h *host, b raft.BasicStatus) {
	entry, ok := h.checked.log.at(b.Commit)
	if !ok {
		return // the leader's own disk lags: the entry is checked later
	}
	m := h.replica.Status().Membership
	if !c.w.votersOf(m).majority(func(x *host) bool { return x.checked.log.holds(b.Commit, entry) }) {
		c.w.fail("member %d has committed index %d, but no majority of the voters holds it durably: %v",
			h.id, b.Commit, m)
	}
}

// recordCommitted records the entries of a member's log up to an index as committed, and compares them with those
// recorded before.
func (c *stateChecker) recordCommitted(h *host, s *memberState, upTo raft.Index) {
	for i := max(s.recorded, s.log.start) + 1; i <= upTo; i++ {
		for int(i) > len(c.committed) {
			c.committed = append(c.committed, commitRecord{})
		}

		entry, _ := s.log.at(i)
		record := &c.committed[i-1]
		if record.term == 0 {
			*record = commitRecord{entry, s.term}
		} else if record.term != entry.term || record.sum != entry.sum {
			c.w.fail("at index %d member %d has committed entry %08x of term %d, another member %08x of term %d",
				i, h.id, entry.sum, entry.term, record.sum, record.term)
		}
	}
	s.recorded = max(s.recorded, upTo)
}

func (c *stateChecker) checkEvent(h *host, e raft.Event) {
	r, ok := e.(raft.RoleChanged)
	if !ok || r.Role != raft.RoleLeader {
		return
	}
	if other, led := c.leaders[r.Term]; led && other != h.id {
		c.w.fail("members %d and %d both lead term %d", other, h.id, r.Term)
	}
	c.leaders[r.Term] = h.id
	c.checkLeaderCompleteness(h, r.Term)
}

// checkLeaderCompleteness checks that a new leader holds every entry that was committed in an earlier term (thesis
// §3.6.3, leader completeness). The newest such entry is enough, because of log matching.
func (c *stateChecker) checkLeaderCompleteness(h *host, term raft.Term) {
	log := &h.checked.log
	for i := len(c.committed); i > 0; i-- {
		record := c.committed[i-1]
		if record.term == 0 || record.observedTerm >= term {
			continue
		}

		if !log.restarting && !log.holds(raft.Index(i), record.logEntry) {
			c.w.fail("member %d leads term %d without entry %d of term %d, which was committed in term %d; "+
				"its log ends at %d", h.id, term, i, record.term, record.observedTerm, log.end())
		}
		return
	}
}

// checkMembershipChanges checks that a leader's log has at most one membership change that is not committed.
func (c *stateChecker) checkMembershipChanges(h *host) {
	log, n := &h.checked.log, 0
	for i := max(c.commit, log.start) + 1; i <= log.end(); i++ {
		if entry, _ := log.at(i); entry.config {
			n++
		}
	}
	if n > 1 {
		c.w.fail("%d membership changes are in flight in the log of leader %d", n, h.id)
	}
}

// wasOverwritten reports whether the last run of the log writer may have written an acknowledged entry and then removed
// it for a leader of a later term. Such an acknowledgement is safe. An entry that the new leader does not have is not
// committed and never will be: the members that elected the leader do not have it either, or they would have refused
// their votes.
func (s *memberState) wasOverwritten(h *host, term raft.Term, match raft.Index) bool {
	return term < h.replica.BasicStatus().Term && match <= s.log.maxWritten
}

// recordSent records what the sent messages promise: votes, and that the term and the acknowledged entries are durable.
func (c *stateChecker) recordSent(h *host, msgs []raft.Message) {
	for _, m := range msgs {
		switch b := m.Body.(type) {
		case raft.VoteRequest:
			if !b.Pre {
				c.recordVote(h, m.Term, h.id)
			}
		case raft.Append: // a leader has voted for itself, even if it needed no other vote
			c.recordVote(h, m.Term, h.id)
		case raft.VoteReply:
			if b.Granted && !b.Pre {
				c.recordVote(h, m.Term, m.To)
			}
		case raft.AppendReply:
			if !b.Rejected {
				c.recordAck(h, m.Term, b.Match)
			}
		}
	}
}

// recordAck records an acknowledgement, and checks that the entries up to match are durable and not lost.
func (c *stateChecker) recordAck(h *host, term raft.Term, match raft.Index) {
	s := &h.checked
	c.recordPromise(s, term, 0)
	if match > s.log.end() && !s.wasOverwritten(h, term, match) {
		c.w.fail("member %d acknowledges entry %d, but its log is durable up to %d", h.id, match, s.log.end())
	}

	lostIndex := s.log.nextLost(h.replica.BasicStatus().Commit)
	if lostIndex != 0 && lostIndex <= match && !s.log.restarting {
		c.w.fail("member %d acknowledges entry %d, but has lost entry %d", h.id, match, lostIndex)
	}
}

// recordVote records a vote. A member votes at most once in a term (thesis §3.4).
func (c *stateChecker) recordVote(h *host, term raft.Term, candidate raft.MemberID) {
	c.recordPromise(&h.checked, term, candidate)
	b := ballot{h.id, term}
	if other, before := c.votes[b]; before && other != candidate {
		c.w.fail("member %d votes for %d in term %d after it voted for %d", h.id, candidate, term, other)
	}
	c.votes[b] = candidate
}

func (c *stateChecker) recordPromise(s *memberState, term raft.Term, vote raft.MemberID) {
	if term > s.promised.term {
		s.promised.term, s.promised.vote = term, vote
	} else if term == s.promised.term && vote != 0 {
		s.promised.vote = vote
	}
}
