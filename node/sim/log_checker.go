package sim

import (
	"errors"
	"fmt"
	"iter"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// durableLog is the log checker's copy of what one member has made durable in its log. It is read back after every
// write. It survives the process: after a restart the log must hold what the copy shows.
type durableLog struct {
	start   raft.Index // the log begins after it
	entries []logEntry
	hard    raft.HardState
	// proven is the last entry that a later write records as durable: damage up to there must be detected.
	proven     raft.Index
	provenTerm raft.Term
	// restarting: the store has switched to a snapshot, and the next write of the log will follow.
	restarting bool
	restartAt  raft.Index
	// uncertain: the process ended in the middle of a write, which may or may not be on the disk.
	uncertain bool
	appended  uint64 // entries appended in this process run, as counted by the log
	repaired  uint64 // lost entries repaired, as counted by the log
	// covered: the store has installed a snapshot up to this index and needs no entry up to there.
	covered raft.Index
}

// logEntry is one entry of a log.
type logEntry struct {
	term raft.Term
	// lost: the content is gone from the disk, and the log reports it.
	lost bool
}

func (l *durableLog) end() raft.Index { return l.start + raft.Index(len(l.entries)) }

// at returns the entry at an index; false if the log does not have it, or no longer.
func (l *durableLog) at(i raft.Index) (logEntry, bool) {
	if i <= l.start || i > l.end() {
		return logEntry{}, false
	}
	return l.entries[i-l.start-1], true
}

// holds reports whether the log holds the entry of an index and a term, or begins after it.
func (l *durableLog) holds(i raft.Index, term raft.Term) bool {
	has, ok := l.at(i)
	return i <= l.start || (ok && has.term == term)
}

// nextLost returns the first lost entry after an index, 0 for none.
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

// durableLogOf returns the copy of a log as it was found on disk.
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

// withPredecessors returns the listed entries of a restored log, each with the position before it. The entry at that
// position may be a command that has stayed on disk.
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

// checkWrite checks what one run of the log writer has changed. It is called before any message that relies on the
// durability of these writes is sent.
func (c *stateChecker) checkWrite(h *host) {
	if err := h.log.CheckInvariants(); err != nil {
		c.w.fail("member %d: %w", h.id, err)
	}

	h.faulty.WithoutFaults(func() { c.readBack(h) })
	c.reportDisk(h)
}

// reportDisk reports the copy of a member's log to the rules.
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

// readBack updates the copy of a log after a run of its writer.
func (c *stateChecker) readBack(h *host) {
	log := &h.checked.log
	stats := h.log.Stats()
	appended := raft.Index(stats.Entries - log.appended)
	before := log.end()

	log.appended = stats.Entries
	log.proven = before
	log.provenTerm = log.hard.Term

	if c.hasLogRestarted(h) {
		if !log.restarting {
			c.w.fail("member %d has restarted its log, but its store has not switched to a snapshot", h.id)
		}
		*log = durableLog{start: log.restartAt, appended: stats.Entries, repaired: stats.Repaired}
		c.readEntries(h, log.start+1)
		return
	}

	from := max(log.start+1, before-min(before, appended)+1)
	if stats.Repaired != log.repaired {
		// The repaired entry may be anywhere, and entries of the same run may have truncated the end.
		h.w.countFault("lost entries repaired")
		log.repaired = stats.Repaired
		from = log.start + 1
	} else if appended == 0 {
		return
	}

	c.readEntries(h, from)
	if log.end() < before { // truncated: new entries may begin anywhere
		c.readEntries(h, log.start+1)
	}
}

// hasLogRestarted reports whether the log has restarted after a snapshot. It may also continue after an installed
// snapshot, and be compacted there later.
func (c *stateChecker) hasLogRestarted(h *host) bool {
	_, err := h.log.Read(h.checked.log.start+1, 1)
	return errors.Is(err, wal.ErrCompacted)
}

// readEntries updates the copy from an index on, and reports the entries to the rules.
func (c *stateChecker) readEntries(h *host, from raft.Index) {
	log := &h.checked.log
	keep := int(from - log.start - 1)
	old := slices.Clone(log.entries[keep:])
	log.entries = log.entries[:keep]

	for {
		span, err := h.log.Read(log.end()+1, 1<<20)
		if at := int(log.end() + 1 - from); errors.Is(err, wal.ErrLost) && at < len(old) && old[at].lost {
			log.entries = append(log.entries, old[at])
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

// checkRestored compares a log found at the start with its copy. The member has sent answers that rely on those
// entries.
func (c *stateChecker) checkRestored(h *host, found raft.Restored) error {
	s := &h.checked
	synced := s.log.hard
	voteLost := found.Hard.Term == synced.Term && synced.Vote != 0 && found.Hard.Vote != synced.Vote
	if found.Hard.Term < synced.Term || voteLost {
		return fmt.Errorf("restarts in term %d with vote %d, but term %d with vote %d was durable",
			found.Hard.Term, found.Hard.Vote, synced.Term, synced.Vote)
	}

	now := durableLogOf(found)
	if now.start < s.log.start && now.end() < s.log.start {
		return fmt.Errorf("restarts with a log up to %d, but the log began after %d", now.end(), s.log.start)
	}

	// A log that conflicts with an installed snapshot is discarded. If it is also damaged, wal.Open already does that.
	overruled := s.log.restarting && !s.log.holds(now.start, c.committedTerm(now.start))
	mayBeGone := s.log.uncertain || overruled

	for i := max(s.log.start, now.start) + 1; i <= s.log.end(); i++ {
		was, _ := s.log.at(i)
		committed := c.committedTerm(i) == was.term
		if !now.holds(i, was.term) && (committed || !mayBeGone) {
			return fmt.Errorf(
				"restarts with a log up to %d without entry %d of term %d, which was durable (committed: %v)",
				now.end(), i, was.term, committed)
		}
	}

	return nil
}
