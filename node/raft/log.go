package raft

import (
	"fmt"
	"slices"
	"sort"
)

// memlog is the core's in-memory view of its log. It holds the newest entries, all memberships since the log's start,
// and the first position of each term, from which the term of any index can be looked up without reading the entry. The
// slices that its methods return share the underlying array of entries. That is safe because returned elements are
// never overwritten: the array is only appended to or replaced.
//
// For example (7@2 is the entry with index 7 and term 2):
//
//	log           ... 4@1 | 5@1 6@2 | 7@2 8@5
//	            compacted | on disk | also in memory
//	start         4@1
//	termStarts    4@1 6@2 8@5
//	entries       7@2 8@5
type memlog struct {
	start      LogStart
	entries    []Entry    // the entries in memory, without gaps, ending at last
	last       Position   // last position of the whole log
	termStarts []Position // first position of each term, beginning with start.Position
	configs    []configAt // memberships in log order, beginning with start.Membership
	bytes      int        // payload bytes of entries
	dropped    int        // size of the trimmed entries that the underlying array still references
}

// configAt is a membership together with the index of the entry that contains it.
type configAt struct {
	index      Index
	membership Membership
}

// newMemlog builds the view of a log that was restored from disk. Entries up to r.OnDisk are not kept in memory.
func newMemlog(r Restored) (memlog, error) {
	var l memlog
	l.reset(r.LogStart)

	// The indexes must be consecutive, except that r.Entries may omit entries up to r.OnDisk.
	before := l.last
	for _, e := range r.Entries {
		gapIsOnDisk := e.Index > before.Index && e.Index-1 <= r.OnDisk
		if (e.Index != before.Index+1 && !gapIsOnDisk) || e.Term < before.Term {
			return memlog{}, fmt.Errorf("restored entry %v does not follow %v: %w", e.Position(), before, ErrMalformed)
		}
		before = e.Position()
	}

	err := l.append(r.Entries)
	l.dropUpTo(r.OnDisk)
	return l, err
}

// reset empties the log: it begins and ends at start.
func (l *memlog) reset(start LogStart) {
	*l = memlog{start: start, last: start.Position, termStarts: []Position{start.Position}}
	l.configs = []configAt{{start.Config, start.Membership}}
}

// append adds entries that follow the end of the log.
func (l *memlog) append(entries []Entry) error {
	for _, e := range entries {
		if e.Term != l.last.Term {
			l.termStarts = append(l.termStarts, e.Position())
		}
		if e.Kind == EntryMembership {
			m, err := DecodeMembership(e.Payload)
			if err != nil {
				return fmt.Errorf("entry %v: %w", e.Position(), err)
			}
			l.configs = append(l.configs, configAt{e.Index, m})
		}
		l.last = e.Position()
	}

	l.bytes += PayloadBytes(entries)
	capacity := cap(l.entries)
	l.entries = append(l.entries, entries...)
	if cap(l.entries) != capacity {
		l.dropped = 0 // the new array does not hold the dropped entries
	}
	return nil
}

// truncate removes the entries at index from and above. The remaining entries are copied to a new array, because the
// log writer or the transport may still be reading the removed entries.
func (l *memlog) truncate(from Index) {
	keep := max(0, int(from)-int(l.firstInMemory()))
	l.entries = append(make([]Entry, 0, keep+16), l.entries[:keep]...)
	l.dropped = 0
	l.bytes = PayloadBytes(l.entries)
	l.termStarts = slices.DeleteFunc(l.termStarts, func(p Position) bool { return p.Index >= from })
	l.configs = slices.DeleteFunc(l.configs, func(c configAt) bool { return c.index >= from })
	l.last = Position{from - 1, l.termStarts[len(l.termStarts)-1].Term}
}

// firstInMemory returns the index of the first entry in memory, or last+1 if there is none.
func (l *memlog) firstInMemory() Index { return l.last.Index + 1 - Index(len(l.entries)) }

// term returns the term of the entry at i. ok is false before the start and past the end.
func (l *memlog) term(i Index) (Term, bool) {
	if i < l.start.Position.Index || i > l.last.Index {
		return 0, false
	}
	n := sort.Search(len(l.termStarts), func(k int) bool { return l.termStarts[k].Index > i })
	return l.termStarts[n-1].Term, true
}

// at returns the entry at i, which must be in memory.
func (l *memlog) at(i Index) *Entry { return &l.entries[i-l.firstInMemory()] }

// repair restores the content of a lost entry, which is an entry that was damaged on disk, so that only its index, term
// and checksum are known. The entry may or may not be in memory. The caller must have verified that e matches it.
// repair returns false if e is a membership that cannot be decoded.
func (l *memlog) repair(e Entry) bool {
	if e.Kind == EntryMembership {
		m, err := DecodeMembership(e.Payload)
		if err != nil {
			return false
		}
		n := sort.Search(len(l.configs), func(k int) bool { return l.configs[k].index > e.Index })
		l.configs = slices.Insert(l.configs, n, configAt{e.Index, m})
	}

	// Lost entries are never passed to the applier, the log writer or a peer, so overwriting the element is safe.
	if e.Index >= l.firstInMemory() {
		l.bytes += len(e.Payload)
		*l.at(e.Index) = e
	}
	return true
}

// holds reports whether the log contains an entry with position p, or starts at p.
func (l *memlog) holds(p Position) bool {
	t, ok := l.term(p.Index)
	return ok && t == p.Term
}

// holdsSpan reports whether the log contains s.Prev and all entries of s, which must not be empty.
func (l *memlog) holdsSpan(s Span) bool {
	return l.holds(s.Prev) && l.holds(s.Entries[len(s.Entries)-1].Position())
}

// differs reports whether the log is known to have a different entry at e.Index. False means equal or unknown.
func (l *memlog) differs(e *Entry) bool {
	// A compacted entry's term is unknown, but it cannot be higher than the term at the log's start.
	if e.Index < l.start.Position.Index {
		return e.Term > l.start.Position.Term
	}

	t, known := l.term(e.Index)
	if !known { // e is beyond the end of the log
		return false
	}
	if t != e.Term {
		return true
	}

	// Equal terms are not proof, because a term can have two leaders after disks were restored to an older state.
	// Checksums are available only for the entries in memory.
	return e.Index >= l.firstInMemory() && l.at(e.Index).Sum != e.Sum
}

// findConflictByTerm returns the last position at or before i whose term is at most t. Another log that has term t at
// index i cannot agree with this log beyond that position. For example, in the log 1@1 2@1 3@4 4@4 5@4, the result for
// i = 5 and t = 3 is 2@1.
func (l *memlog) findConflictByTerm(i Index, t Term) Position {
	i = min(i, l.last.Index)
	for n := len(l.termStarts) - 1; n >= 0; n-- {
		if l.termStarts[n].Index > i {
			continue
		}
		if l.termStarts[n].Term <= t {
			return Position{i, l.termStarts[n].Term}
		}
		i = l.termStarts[n].Index - 1
	}
	return Position{}
}

// between returns the entries in the inclusive range [from, to]. All of them must be in memory.
func (l *memlog) between(from, to Index) []Entry {
	first := l.firstInMemory()
	// The capacity is limited so that an append by the caller cannot overwrite the next entries of the log.
	return l.entries[from-first : to+1-first : to+1-first]
}

// slice returns the first entries in the inclusive range [from, to], up to maxBytes of payload but at least one entry.
// The whole range must be in memory.
func (l *memlog) slice(from, to Index, maxBytes int) []Entry {
	s := l.between(from, to)
	bytes := 0
	for i := range s {
		bytes += len(s[i].Payload)
		if bytes > maxBytes && i > 0 {
			return s[:i:i]
		}
	}
	return s
}

// trim drops the oldest entries from memory until at most maxBytes of payload remain. It keeps all entries after upTo.
func (l *memlog) trim(upTo Index, maxBytes int) {
	n := 0
	for n < len(l.entries) && l.entries[n].Index <= upTo && l.bytes > maxBytes {
		l.bytes -= len(l.entries[n].Payload)
		l.dropped += l.entries[n].Size()
		n++
	}
	l.entries = l.entries[n:]

	// Move to a new array once most of the array is unused, so that old payloads can be freed.
	if l.dropped > l.bytes+len(l.entries)*EntryHeaderSize {
		l.entries, l.dropped = slices.Clone(l.entries), 0
	}
}

// dropUpTo drops all entries up to an index from memory. The limit of -1 also drops entries without a payload.
func (l *memlog) dropUpTo(upTo Index) { l.trim(upTo, -1) }

// compact makes the log begin after start.
func (l *memlog) compact(start LogStart) {
	at := start.Position.Index
	l.dropUpTo(at)
	later := slices.DeleteFunc(l.termStarts, func(p Position) bool { return p.Index <= at })
	l.termStarts = slices.Insert(later, 0, start.Position)
	configs := slices.DeleteFunc(l.configs, func(c configAt) bool { return c.index <= at })
	l.configs = slices.Insert(configs, 0, configAt{start.Config, start.Membership})
	l.start = start
}

// config returns the current membership, which is the last one in the log, committed or not.
func (l *memlog) config() configAt { return l.configs[len(l.configs)-1] }

// configUpTo returns the last membership at or before index i.
func (l *memlog) configUpTo(i Index) configAt {
	n := sort.Search(len(l.configs), func(k int) bool { return l.configs[k].index > i })
	return l.configs[max(n, 1)-1]
}

// startAt returns the LogStart that the log would have if it were compacted up to i. It returns false if i is not in
// the log.
func (l *memlog) startAt(i Index) (LogStart, bool) {
	t, ok := l.term(i)
	if !ok {
		return LogStart{}, false
	}
	c := l.configUpTo(i)
	return LogStart{Position: Position{i, t}, Config: c.index, Membership: c.membership}, true
}
