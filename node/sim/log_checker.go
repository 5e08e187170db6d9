package sim

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// This file verifies that a simulated member never loses what it has made durable. After every write, the simulator
// reads the member's log back, and records the terms of its entries in a durableLog (checkWrite). After a crash and a
// restart, it compares the recovered log with that record (checkRestored).
//
// A host is one simulated member. h.log is its real write-ahead log, and h.checked.log is the simulator's record.
// c.rules is the checker for the Raft safety rules, which is told about every durable entry.

// durableLog is the simulator's record of what one member has made durable in its log. The simulator updates it by
// reading the log back after every write. The record survives crashes, so that the simulator can verify that a
// restarted member has lost nothing.
type durableLog struct {
	start   raft.Index // the log begins after this index
	entries []logEntry
	hard    raft.HardState
	// proven is the last index that a later write has followed, and provenTerm is the hard state's term at that point.
	// The later write proves to a reader of the disk that these entries were completely written, so the log must report
	// damage to them. Damage after proven looks like an interrupted write, and goes unnoticed.
	proven     raft.Index
	provenTerm raft.Term
	// A member installs a snapshot in two steps. First the store switches to the snapshot. Then the log is "restarted":
	// it discards its entries, and begins again after the snapshot's index. restarting is set between the two steps,
	// and restartAt is that index. This has nothing to do with a restart of the process.
	restarting bool
	restartAt  raft.Index
	// uncertain is set if the process crashed during a write, which may or may not have reached the disk.
	uncertain bool
	appended  uint64 // entries appended since the process started, according to the log's statistics
	repaired  uint64 // lost entries repaired, according to the log's statistics
	// covered is the index of the last installed snapshot. The store needs no entries up to that index.
	covered raft.Index
}

// logEntry is one entry of a log.
type logEntry struct {
	term raft.Term
	// lost is set if the entry's content is damaged on disk, and the log has detected that.
	lost bool
}

func (l *durableLog) end() raft.Index { return l.start + raft.Index(len(l.entries)) }

// at returns the entry at index i, or false if i is outside the log.
func (l *durableLog) at(i raft.Index) (logEntry, bool) {
	if i <= l.start || i > l.end() {
		return logEntry{}, false
	}
	return l.entries[i-l.start-1], true
}

// holds reports whether the log has an entry with the given index and term, or has already compacted that index.
func (l *durableLog) holds(i raft.Index, term raft.Term) bool {
	has, ok := l.at(i)
	return i <= l.start || (ok && has.term == term)
}

// nextLost returns the index of the first lost entry after the given index, or 0 if there is none.
func (l *durableLog) nextLost(after raft.Index) raft.Index {
	for i := max(after, l.start) + 1; i <= l.end(); i++ {
		if l.entries[i-l.start-1].lost {
			return i
		}
	}
	return 0
}

// markLost marks entries as lost.
func (l *durableLog) markLost(lost []raft.Position) {
	for _, p := range lost {
		if entry, ok := l.at(p.Index); ok && entry.term == p.Term {
			l.entries[p.Index-l.start-1].lost = true
		}
	}
}

// compact removes the entries up to and including start.
func (l *durableLog) compact(start raft.Index) {
	if n := int(start) - int(l.start); n > 0 {
		l.entries = l.entries[min(n, len(l.entries)):]
		l.start = start
		l.restarting = l.restarting && start < l.restartAt
	}
}

// durableLogOf converts a log that was read from disk into a durableLog. To save memory, found.Entries omits some
// entries, but never one that begins a new term. An omitted entry therefore has the term of the entry before it.
func durableLogOf(found raft.Restored) durableLog {
	log := durableLog{start: found.LogStart.Position.Index, hard: found.Hard}
	for before, e := range withPredecessors(found) {
		for log.end() < before.Index {
			log.entries = append(log.entries, logEntry{term: before.Term})
		}
		log.entries = append(log.entries, logEntry{term: e.Term, lost: e.Lost()})
	}
	return log
}

// withPredecessors iterates over found.Entries, and yields each entry with the position that precedes it. For example,
// if found.Entries holds entry 5 of term 2 and then entry 9 of term 3, entry 9 is yielded with index 8 and term 2.
func withPredecessors(found raft.Restored) iter.Seq2[raft.Position, raft.Entry] {
	return func(yield func(raft.Position, raft.Entry) bool) {
		term := found.LogStart.Position.Term
		for _, e := range found.Entries {
			if !yield(raft.Position{Index: e.Index - 1, Term: term}, e) {
				return
			}
			term = e.Term
		}
	}
}

// checkWrite checks the changes that one run of the log writer has made. It must be called before sending any message
// that depends on those writes being durable.
func (c *stateChecker) checkWrite(h *host) {
	if err := h.log.CheckInvariants(); err != nil {
		c.w.fail("member %d: %w", h.id, err)
	}

	h.faulty.WithoutFaults(func() { c.readBack(h) })
	c.reportDisk(h)
}

// reportDisk reports the member's durable state to the Raft rule checker.
func (c *stateChecker) reportDisk(h *host) {
	log := &h.checked.log
	log.hard = h.log.HardState()

	last := raft.Position{Index: log.end(), Term: c.committedTerm(log.start)} // only committed entries are compacted
	if entry, ok := log.at(last.Index); ok {
		last.Term = entry.term
	}

	var lost []raft.Index
	for i := log.nextLost(0); i != 0; i = log.nextLost(i) {
		lost = append(lost, i)
	}
	c.rules.Synced(h.id, log.hard, last, lost)
}

// readBack updates the member's durableLog after a run of its log writer. Rereading the whole log after every write
// would be slow, so readBack uses the log's statistics to find the entries that can have changed.
func (c *stateChecker) readBack(h *host) {
	log := &h.checked.log
	stats := h.log.Stats()
	appended := raft.Index(stats.Entries - log.appended)
	oldEnd := log.end()

	log.appended = stats.Entries
	// This write proves that the previous one was durable.
	log.proven = oldEnd
	log.provenTerm = log.hard.Term

	if c.hasLogRestarted(h) {
		if !log.restarting {
			c.w.fail("member %d has restarted its log, but its store has not switched to a snapshot", h.id)
		}
		*log = durableLog{start: log.restartAt, appended: stats.Entries, repaired: stats.Repaired}
		c.readEntries(h, log.start+1)
		return
	}

	// A repaired entry can be anywhere in the log.
	repaired := stats.Repaired != log.repaired
	if !repaired && appended == 0 {
		return
	}

	from := log.start + 1
	if repaired {
		h.w.count("lost entries repaired")
		log.repaired = stats.Repaired
	} else {
		// The appended entries may have overwritten old ones. If the log ended at 10 and 3 entries were appended, they
		// are 11-13, 10-12, 9-11 or 8-10, so reading from 8 finds them all.
		from = max(from, oldEnd-min(oldEnd, appended)+1)
	}
	c.readEntries(h, from)

	// The 3 entries could also be 4-6. The log is then shorter than before, and must be reread completely.
	if log.end() < oldEnd {
		c.readEntries(h, log.start+1)
	}
}

// hasLogRestarted reports whether the log was restarted after a snapshot. The sign is that the real log no longer has
// the first entry of the record. A snapshot does not always cause a restart: a log that agrees with the snapshot is
// kept, and compacted later.
func (c *stateChecker) hasLogRestarted(h *host) bool {
	_, err := h.log.Read(h.checked.log.start+1, 1)
	return errors.Is(err, wal.ErrCompacted)
}

// readEntries rereads the log starting at index from, updates the durableLog, and reports the entries to the rule
// checker.
func (c *stateChecker) readEntries(h *host, from raft.Index) {
	log := &h.checked.log
	keep := int(from - log.start - 1)
	old := slices.Clone(log.entries[keep:])
	log.entries = log.entries[:keep]

	for {
		span, err := h.log.Read(log.end()+1, 1<<20)
		// An entry that is known to be lost cannot be read, so keep its old record. old[0] is the entry at index from.
		next := int(log.end() + 1 - from)
		knownLost := next < len(old) && old[next].lost
		if knownLost && errors.Is(err, wal.ErrLost) {
			log.entries = append(log.entries, old[next])
			continue
		}
		if err != nil {
			c.w.fail("member %d: reading its log back from entry %d: %w", h.id, log.end()+1, err)
			return
		}
		if len(span.Entries) == 0 {
			return
		}

		c.rules.Wrote(h.id, span.Prev, span.Entries)
		for _, e := range span.Entries {
			log.entries = append(log.entries, logEntry{term: e.Term})
		}
	}
}

// checkRestored verifies that the log found at startup contains everything that was durable before, because the member
// has already sent votes and acks based on that state.
func (c *stateChecker) checkRestored(h *host, found raft.Restored) error {
	s := &h.checked
	synced := s.log.hard
	voteLost := found.Hard.Term == synced.Term && synced.Vote != 0 && found.Hard.Vote != synced.Vote
	if found.Hard.Term < synced.Term || voteLost {
		return fmt.Errorf("restarts in term %d with vote %d, but term %d with vote %d was durable",
			found.Hard.Term, found.Hard.Vote, synced.Term, synced.Vote)
	}

	restored := durableLogOf(found)
	// A log may start earlier than recorded, but it must then at least reach the recorded start.
	if restored.start < s.log.start && restored.end() < s.log.start {
		return fmt.Errorf("restarts with a log up to %d, but the log began after %d", restored.end(), s.log.start)
	}

	// A committed entry must always survive. An uncommitted entry may be gone in two cases:
	//
	//   - uncertain: the process crashed during a write, which may have overwritten the entry.
	//   - overruled: the store had switched to a snapshot, and the old log lacks the committed entry at which the
	//     restored log starts. The old log belonged to another history, and was discarded.
	overruled := s.log.restarting && !s.log.holds(restored.start, c.committedTerm(restored.start))
	mayBeGone := s.log.uncertain || overruled

	for i := max(s.log.start, restored.start) + 1; i <= s.log.end(); i++ {
		was, _ := s.log.at(i)
		committed := c.committedTerm(i) == was.term
		if !restored.holds(i, was.term) && (committed || !mayBeGone) {
			return fmt.Errorf(
				"restarts with a log up to %d without entry %d of term %d, which was durable (committed: %v)",
				restored.end(), i, was.term, committed)
		}
	}

	return nil
}
