package sim

import (
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// durableLog is the log checker's copy of what one member has made durable in its log. It is read back after every
// write. It survives the process: after a restart the log must hold what the copy shows.
type durableLog struct {
	start   raft.Index // the log begins after it
	entries []logEntry
	// proven is the last entry that a later write records as durable: damage up to there must be detected.
	proven     raft.Index
	provenTerm raft.Term
	// restarting: the store has switched to a snapshot, and the next write of the log will follow.
	restarting bool
	restartAt  raft.Index
	// uncertain: the process ended in the middle of a write, which may or may not be on the disk.
	uncertain bool
	appended  uint64 // entries appended in this process run, as counted by the log
	// Highest index that the last run of the writer may have reached before it truncated entries again.
	maxWritten raft.Index
	repaired   uint64 // lost entries repaired, as counted by the log
	// covered: the store has installed a snapshot up to this index and needs no entry up to there.
	covered raft.Index
}

// logEntry is one entry of a log.
type logEntry struct {
	term   raft.Term
	sum    uint32
	config bool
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

// holds reports whether the log holds this entry, or begins after it.
func (l *durableLog) holds(i raft.Index, entry logEntry) bool {
	has, ok := l.at(i)
	return i <= l.start || (ok && has.term == entry.term && has.sum == entry.sum)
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

// mergeLost copies what an older copy records about lost entries.
func (l durableLog) mergeLost(old durableLog) durableLog {
	for i := range l.entries {
		x := &l.entries[i]
		if was, ok := old.at(l.start + raft.Index(i) + 1); ok && x.lost && was.term == x.term {
			x.config = was.config
		}
	}
	return l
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
	log := durableLog{start: found.LogStart.Position.Index}
	for _, e := range found.Entries {
		log.entries = append(log.entries, logEntry{e.Term, e.Sum, e.Kind == raft.EntryMembership, e.Lost()})
	}
	return log
}

// checkWrite checks what one run of the log writer has changed. It is called before any message that relies on the
// durability of these writes is sent.
func (c *stateChecker) checkWrite(h *host) {
	if err := h.log.CheckInvariants(); err != nil {
		c.w.fail("member %d: %w", h.id, err)
	}

	h.faulty.WithoutFaults(func() { c.readBack(h) })
	if h.replica.BasicStatus().Role == raft.RoleLeader {
		c.checkMembershipChanges(h)
	}
}

// readBack updates the copy of a log after a run of its writer.
func (c *stateChecker) readBack(h *host) {
	log := &h.checked.log
	stats := h.log.Stats()
	appended := raft.Index(stats.Entries - log.appended)
	before := log.end()

	log.appended = stats.Entries
	log.proven = before
	log.provenTerm = h.checked.promised.term
	log.maxWritten = before + appended

	if log.restarting && c.hasLogRestarted(h) {
		*log = durableLog{
			start:      log.restartAt,
			appended:   stats.Entries,
			repaired:   stats.Repaired,
			maxWritten: max(before, log.restartAt) + appended,
		}
		c.readEntries(h, log.start+1)
		return
	}

	from := max(log.start+1, before-min(before, appended)+1)
	if stats.Repaired != log.repaired {
		// The repaired entry may be anywhere, and entries of the same run may have truncated the end.
		log.repaired = stats.Repaired
		from = log.start + 1
	} else if appended == 0 {
		return
	}

	dropped := c.readEntries(h, from)
	if log.end() < before { // truncated: new entries may begin anywhere
		dropped = true
		c.readEntries(h, log.start+1)
	}
	if dropped && h.leads() {
		c.w.fail("member %d is the leader of term %d and truncated its own log", h.id, h.replica.BasicStatus().Term)
	}
}

// hasLogRestarted reports whether the log restarts after the snapshot that the store has installed. It may also
// continue, and be truncated there later.
func (c *stateChecker) hasLogRestarted(h *host) bool {
	log := &h.checked.log
	_, err := h.log.Read(log.start+1, 1)
	return log.start < log.restartAt && errors.Is(err, wal.ErrCompacted)
}

// readEntries updates the copy from an index on. It compares every entry with the entries of the other members at the
// same position (log matching, thesis §3.5: by induction over the previous entry). It reports whether an entry was
// replaced.
func (c *stateChecker) readEntries(h *host, from raft.Index) (replaced bool) {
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
			return replaced
		}
		if len(span.Entries) == 0 {
			return replaced
		}

		prev := span.Prev.Term
		for i := range span.Entries {
			e := &span.Entries[i]
			if at := int(e.Index - from); at < len(old) && old[at].term != e.Term {
				replaced = true
			}
			log.entries = append(log.entries, logEntry{e.Term, e.Sum, e.Kind == raft.EntryMembership, false})
			c.checkLogMatching(h, e, prev)
			prev = e.Term
		}
	}
}

// checkLogMatching compares one entry with the same position in any other log.
func (c *stateChecker) checkLogMatching(h *host, e *raft.Entry, prev raft.Term) {
	entry := observedEntry{sum: e.Sum, prev: prev, member: h.id}
	was, known := c.entries[e.Position()]
	if !known {
		c.entries[e.Position()] = entry
		return
	}
	if was.sum != entry.sum || was.prev != entry.prev {
		c.w.fail("entry %v has checksum %08x and previous term %d at member %d, "+
			"but checksum %08x and previous term %d at member %d",
			e.Position(), entry.sum, entry.prev, h.id, was.sum, was.prev, was.member)
	}
}

// observedEntry is the entry at one position, as first observed.
type observedEntry struct {
	sum    uint32
	prev   raft.Term // of the previous entry
	member raft.MemberID
}

// checkRestored compares a log found at the start with its copy. The member has sent answers that rely on those
// entries.
func (c *stateChecker) checkRestored(h *host, found raft.Restored) error {
	s := &h.checked
	voteLost := found.Hard.Term == s.promised.term && s.promised.vote != 0 && found.Hard.Vote != s.promised.vote
	if found.Hard.Term < s.promised.term || voteLost {
		return fmt.Errorf("restarts in term %d with vote %d after it promised term %d with vote %d",
			found.Hard.Term, found.Hard.Vote, s.promised.term, s.promised.vote)
	}

	now := durableLogOf(found)
	if now.start < s.log.start && now.end() < s.log.start {
		return fmt.Errorf("restarts with a log up to %d, but the log began after %d", now.end(), s.log.start)
	}

	for i := max(s.log.start, now.start) + 1; i <= s.log.end(); i++ {
		was, _ := s.log.at(i)
		committed := int(i) <= len(c.committed) && c.committed[i-1].term == was.term
		if !now.holds(i, was) && (committed || !s.log.uncertain) {
			return fmt.Errorf(
				"restarts with a log up to %d without entry %d of term %d, which was durable (committed: %v)",
				now.end(), i, was.term, committed)
		}
	}

	return nil
}
