package sim

import (
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
)

// durableLog is the log checker's copy of what one member has made durable in its log. It is read back after every
// write. It survives the process: after a restart the log must hold what the mirror shows.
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

func (m *durableLog) end() raft.Index { return m.start + raft.Index(len(m.entries)) }

// at returns the entry at an index; false if the log does not have it, or no longer.
func (m *durableLog) at(i raft.Index) (logEntry, bool) {
	if i <= m.start || i > m.end() {
		return logEntry{}, false
	}
	return m.entries[i-m.start-1], true
}

// holds reports whether the log holds this entry, or begins after it.
func (m *durableLog) holds(i raft.Index, is logEntry) bool {
	has, ok := m.at(i)
	return i <= m.start || (ok && has.term == is.term && has.sum == is.sum)
}

// nextLost returns the first lost entry after an index, 0 for none.
func (m *durableLog) nextLost(behind raft.Index) raft.Index {
	for i := max(behind, m.start) + 1; i <= m.end(); i++ {
		if m.entries[i-m.start-1].lost {
			return i
		}
	}
	return 0
}

// markLost marks entries as lost.
func (m *durableLog) markLost(lost []raft.Position) {
	for _, p := range lost {
		if is, ok := m.at(p.Index); ok && is.term == p.Term {
			m.entries[p.Index-m.start-1].lost = true
		}
	}
}

// mergeLost copies what an older mirror records about lost entries.
func (m durableLog) mergeLost(old durableLog) durableLog {
	for i := range m.entries {
		x := &m.entries[i]
		if was, ok := old.at(m.start + raft.Index(i) + 1); ok && x.lost && was.term == x.term {
			x.config = was.config
		}
	}
	return m
}

// compact removes the entries up to and including base.
func (m *durableLog) compact(base raft.Index) {
	if n := int(base) - int(m.start); n > 0 {
		m.entries = m.entries[min(n, len(m.entries)):]
		m.start = base
		m.restarting = m.restarting && base < m.restartAt
	}
}

// durableLogOf returns the mirror of a log as it was found on disk.
func durableLogOf(found raft.Restored) durableLog {
	m := durableLog{start: found.LogStart.Position.Index}
	for _, e := range found.Entries {
		m.entries = append(m.entries, logEntry{e.Term, e.Sum, e.Kind == raft.EntryMembership, e.Lost()})
	}
	return m
}

// checkWrite checks what one run of the log writer has changed. It is called before any message that relies on the
// durability of these writes is sent.
func (t *stateChecker) checkWrite(h *host) {
	h.faulty.WithoutFaults(func() { t.readBack(h) })
	if h.replica.BasicStatus().Role == raft.RoleLeader {
		t.checkMembershipChanges(h)
	}
}

func (t *stateChecker) readBack(h *host) {
	m := &h.checked.log
	m.provenTerm = h.checked.promised.term
	total := h.log.Stats().Entries
	n := raft.Index(total - m.appended)
	m.appended = total
	before := m.end()
	m.proven = before
	m.maxWritten = before + n
	repaired := h.log.Stats().Repaired
	if m.restarting && t.hasLogRestarted(h) {
		*m = durableLog{
			start:      m.restartAt,
			appended:   total,
			repaired:   repaired,
			maxWritten: max(before, m.restartAt) + n,
		}
		t.readEntries(h, m.start+1)
		return
	}

	from := max(m.start+1, before-min(before, n)+1)
	// The repaired entry may be anywhere, and entries of the same run may have truncated the end.
	if repaired != m.repaired {
		m.repaired, from = repaired, m.start+1
	} else if n == 0 {
		return
	}

	dropped := t.readEntries(h, from)
	if m.end() < before { // truncated: new entries may begin anywhere
		dropped = true
		t.readEntries(h, m.start+1)
	}
	if dropped && h.replica.BasicStatus().Role == raft.RoleLeader {
		t.w.fail("member %d is the leader of term %d and truncated its own log", h.id, h.replica.BasicStatus().Term)
	}
}

// hasLogRestarted reports whether the log restarts after the snapshot that the store has installed. It may also
// continue, and be truncated there later.
func (t *stateChecker) hasLogRestarted(h *host) bool {
	m := &h.checked.log
	_, err := h.log.Read(m.start+1, 1)
	return m.start < m.restartAt && errors.Is(err, wal.ErrCompacted)
}

// readEntries updates the mirror from an index on. It compares every entry with those of the other members at the same
// position (log matching, thesis §3.5: by induction over the previous entry). It reports whether an entry was
// replaced.
func (t *stateChecker) readEntries(h *host, from raft.Index) (replaced bool) {
	m := &h.checked.log
	keep := int(from - m.start - 1)
	old := slices.Clone(m.entries[keep:])
	m.entries = m.entries[:keep]

	for {
		span, err := h.log.Read(m.end()+1, 1<<20)
		if at := int(m.end() + 1 - from); errors.Is(err, wal.ErrLost) && at < len(old) && old[at].lost {
			m.entries = append(m.entries, old[at])
			continue
		}
		if err != nil {
			t.w.fail("member %d: reading its log back from entry %d: %w", h.id, m.end()+1, err)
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
			m.entries = append(m.entries, logEntry{e.Term, e.Sum, e.Kind == raft.EntryMembership, false})
			t.checkLogMatching(h, e, prev)
			prev = e.Term
		}
	}
}

// checkLogMatching compares one entry with the same position in any other log.
func (t *stateChecker) checkLogMatching(h *host, e *raft.Entry, prev raft.Term) {
	is := observedEntry{sum: e.Sum, prev: prev, member: h.id}
	was, known := t.entries[e.Position()]
	if !known {
		t.entries[e.Position()] = is
		return
	}
	if was.sum != is.sum || was.prev != is.prev {
		t.w.fail("entry %v has checksum %08x and previous term %d at member %d, "+
			"but checksum %08x and previous term %d at member %d",
			e.Position(), is.sum, is.prev, h.id, was.sum, was.prev, was.member)
	}
}

// observedEntry is the entry at one position, as first observed.
type observedEntry struct {
	sum    uint32
	prev   raft.Term // of the previous entry
	member raft.MemberID
}

// checkRestored compares a log found at the start with its mirror. The member has sent answers that rely on those
// entries.
func (t *stateChecker) checkRestored(h *host, found raft.Restored) error {
	s := &h.checked
	if found.Hard.Term < s.promised.term ||
		(found.Hard.Term == s.promised.term && s.promised.vote != 0 && found.Hard.Vote != s.promised.vote) {
		return fmt.Errorf("restarts in term %d with vote %d after it promised term %d with vote %d",
			found.Hard.Term, found.Hard.Vote, s.promised.term, s.promised.vote)
	}

	now := durableLogOf(found)
	if now.start < s.log.start && now.end() < s.log.start {
		return fmt.Errorf("restarts with a log up to %d, but the log began after %d", now.end(), s.log.start)
	}

	for i := max(s.log.start, now.start) + 1; i <= s.log.end(); i++ {
		was, _ := s.log.at(i)
		committed := int(i) <= len(t.committed) && t.committed[i-1].term == was.term
		if !now.holds(i, was) && (committed || !s.log.uncertain) {
			return fmt.Errorf(
				"restarts with a log up to %d without entry %d of term %d, which was durable (committed: %v)",
				now.end(), i, was.term, committed)
		}
	}

	return nil
}
