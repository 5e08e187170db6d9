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
	// The next four fields record the outcomes of client writes to write-once keys. Such a key has the prefix "own-",
	// and a client uses it for a single write. At the end of the run, checkWrites compares the stores with these
	// records.
	//
	// acked maps the key of each acknowledged write to its value. The store must have that value.
	acked map[string]string
	// rejected holds the keys whose write definitely failed, so the store must not have them. unanswered holds the keys
	// whose write has an unknown outcome. The store may have them or not, but must not have applied a write twice.
	rejected, unanswered []string
	// repeated holds the keys whose write a client has sent again after an unknown outcome. Either attempt can take
	// effect, so such a key may be written twice, and is not added to rejected if the retry fails.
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

// checkStart checks a member that has just started. found is the content of its log. It then rebuilds h.checked.log,
// the simulator's record of what the member has made durable, as the baseline for later checks.
func (c *stateChecker) checkStart(h *host, found raft.Restored) {
	s := &h.checked
	if err := c.checkRestored(h, found); err != nil {
		c.w.fail("member %d incarnation %d: %w", h.id, h.incarnation, err)
	}
	// Report the log's entries to the rules, because a write that the crash interrupted may not have been reported yet.
	for before, e := range withPredecessors(found) {
		c.rules.Wrote(h.id, before, []raft.Entry{e})
	}

	// Rebuild the record from found, but keep proven and provenTerm, which found does not contain. If one log write
	// ends at entry 7 and another write follows it, the second write proves to a reader of the disk that the first was
	// complete. proven is then 7, and provenTerm is the hard state's term after the first write. The log must detect
	// damage up to that point. proven is clamped because the log can have become shorter, if uncommitted entries were
	// overwritten or discarded. provenTerm needs no clamp, because a durable term never decreases.
	before := s.log
	s.log = durableLogOf(found)
	s.log.proven, s.log.provenTerm = min(before.proven, s.log.end()), before.provenTerm
	// If the replica's log does not begin where found does, the member has reset its log to the store's position while
	// starting. The entries in found are then gone, so the record becomes an empty log too.
	if first := h.replica.BasicStatus().First; first != s.log.start+1 {
		s.log = durableLog{start: first - 1}
	}

	// Stats().Entries counts the entries appended since the log was opened. Save its current value, because readBack
	// uses the counter's growth to find out how many entries the next write has appended.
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
