package sim

import (
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/rules"
	"raftsman.dev/node/replication/replica"
)

// stateChecker checks every member after each of its steps. It reports what the members do to a rules.Checker, which
// verifies the Raft safety rules. It also verifies that all stores are identical at the same index. A violation fails
// the run with World.fail, which records the error and returns.
type stateChecker struct {
	w     *World
	rules *rules.Checker
	// stateHashes holds the store checksum for each applied index, as first observed on any member.
	stateHashes map[uint64]observedHash
	// acked holds the write-once keys whose write was acknowledged, with their values. A write-once key is a key that
	// the simulated clients use for a single write.
	acked map[string]string
	// rejected holds the write-once keys whose write definitely failed, and unanswered holds those whose write has an
	// unknown outcome.
	rejected, unanswered []string
	// repeated holds the keys whose write a client has retried.
	repeated map[string]bool
}

type observedHash struct {
	sum    uint32
	member raft.MemberID
}

// memberState is the state of one member when it was last checked.
type memberState struct {
	term    raft.Term
	applied uint64
	log     durableLog
}

func newStateChecker(w *World) stateChecker {
	founder := raft.Membership{Members: []raft.Member{{ID: 1, Suffrage: raft.SuffrageVoter}}}
	return stateChecker{
		w:           w,
		rules:       rules.New(founder, func(err error) { w.fail("%w", err) }),
		stateHashes: map[uint64]observedHash{},
		acked:       map[string]string{},
		repeated:    map[string]bool{},
	}
}

// checkStart checks a member that has just started. found is the content of its log.
func (c *stateChecker) checkStart(h *host, found raft.Restored) {
	s := &h.checked
	if err := c.checkRestored(h, found); err != nil {
		c.w.fail("member %d incarnation %d: %w", h.id, h.incarnation, err)
	}
	// Report the log's entries to the rules, because a write that the crash interrupted may not have been reported yet.
	for before, e := range withPredecessors(found) {
		c.rules.Wrote(h.id, before, []raft.Entry{e})
	}

	// Replace the record of the member's durable log with what it has found. proven and provenTerm are the last index
	// and term that a later write has recorded as durable. They carry over, because a restart adds no such write.
	before := s.log
	s.log = durableLogOf(found)
	s.log.proven, s.log.provenTerm = min(before.proven, s.log.end()), before.provenTerm
	if first := h.replica.BasicStatus().First; first != s.log.start+1 {
		s.log = durableLog{start: first - 1} // the log was reset to the store's position
	}

	s.log.appended = h.log.Stats().Entries
	s.applied = h.store.Applied().Index
	c.reportDisk(h)
	c.rules.Started(h.replica.Status(), raft.Index(s.applied))
}

// check checks a member after each of its steps.
func (c *stateChecker) check(h *host) {
	status := h.replica.Status()
	h.checked.term = status.Term
	c.rules.Stepped(status)
}

// checkSent checks messages that a member is sending. It first checks the member's state, because the messages may
// result from a step that has not been checked yet.
func (c *stateChecker) checkSent(h *host, msgs []raft.Message) {
	c.check(h)
	for _, m := range msgs {
		c.rules.Sent(m)
	}
}

// checkStore checks a store after a run of its applier, and compares it with the other stores at the same index.
// installed is set if that run has installed a snapshot instead of applying entries.
func (c *stateChecker) checkStore(h *host, installed bool) {
	applied := h.store.Applied()
	at := raft.Position{Index: raft.Index(applied.Index), Term: raft.Term(applied.Term)}
	if installed {
		snapshot, err := replica.LogStartOf(applied)
		h.failOnError("read the membership of a snapshot", err)
		c.rules.Installed(h.id, snapshot)
	} else {
		c.rules.Applied(h.id, at)
	}

	h.checked.applied = applied.Index
	// A store that the simulator has altered on purpose is expected to differ from the others.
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

// committedTerm returns the term of the committed entry at an index, or 0 if none is committed there.
func (c *stateChecker) committedTerm(i raft.Index) raft.Term {
	if i > c.rules.Committed().Index {
		return 0
	}
	return c.rules.CommittedAt(i).Term
}
