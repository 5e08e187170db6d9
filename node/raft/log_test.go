package raft

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
)

// plainLog is a simple reference model for memlog. memlog keeps only the newest entries in memory, and answers
// questions about terms and memberships from indexes of its own. plainLog keeps all entries since the log's start in
// one slice, and answers every query by a linear search. Its methods specify the results of the memlog methods with the
// same names.
type plainLog struct {
	start   LogStart
	entries []Entry
	memory  Index // index of the first entry that memlog should still hold in memory
}

func (p *plainLog) last() Position {
	if len(p.entries) == 0 {
		return p.start.Position
	}
	return p.entries[len(p.entries)-1].Position()
}

func (p *plainLog) term(i Index) (Term, bool) {
	if i == p.start.Position.Index {
		return p.start.Position.Term, true
	}
	for _, e := range p.entries {
		if e.Index == i {
			return e.Term, true
		}
	}
	return 0, false
}

// findConflictByTerm returns the last position at or before index i whose term is at most t, or zero if there is none.
func (p *plainLog) findConflictByTerm(i Index, t Term) Position {
	for at := min(i, p.last().Index); ; at-- {
		term, ok := p.term(at)
		if !ok {
			return Position{}
		}
		if term <= t {
			return Position{at, term}
		}
		if at == 0 {
			return Position{}
		}
	}
}

// configUpTo returns the last membership at or before index i.
func (p *plainLog) configUpTo(i Index) configAt {
	c := configAt{p.start.Config, p.start.Membership}
	for _, e := range p.entries {
		if e.Kind == EntryMembership && e.Index <= i {
			m, _ := DecodeMembership(e.Payload)
			c = configAt{e.Index, m}
		}
	}
	return c
}

// inMemory returns the entries that memlog should still hold in memory.
func (p *plainLog) inMemory() []Entry {
	var kept []Entry
	for _, e := range p.entries {
		if e.Index >= p.memory {
			kept = append(kept, e)
		}
	}
	return kept
}

// TestMemlogAgainstModel applies the same random operations to memlog and to the model, and compares the results of all
// queries after each operation.
func TestMemlogAgainstModel(t *testing.T) {
	for seed := range uint64(25) {
		rng := rand.New(rand.NewPCG(seed, 11))
		start := LogStart{Position: Position{Index(rng.IntN(3)), Term(rng.IntN(3))}, Config: 0, Membership: voters(2)}
		l, err := newMemlog(Restored{LogStart: start})
		if err != nil {
			t.Fatal(err)
		}

		p := &plainLog{start: start, memory: start.Position.Index + 1}
		for step := range 40 {
			what := applyRandomOp(rng, &l, p)
			if diff := compareLogs(&l, p); diff != "" {
				t.Fatalf("seed=%d step %d, %s: %s", seed, step, what, diff)
			}
		}
	}
}

// applyRandomOp applies a random append, truncation, trim or compaction to both logs, and returns a description of it.
func applyRandomOp(rng *rand.Rand, l *memlog, p *plainLog) string {
	// The log holds the entries in the range (low, high].
	low, high := p.start.Position.Index, p.last().Index
	roll := rng.IntN(10)
	switch {
	case roll < 6:
		// Append one to three entries, possibly in a new term. One in five is a membership.
		term := p.last().Term + Term(rng.IntN(2))
		var entries []Entry
		for i := range 1 + rng.IntN(3) {
			e := sealed(high+1+Index(i), term, EntryCommand, make([]byte, rng.IntN(9)))
			if rng.IntN(5) == 0 {
				e = sealed(e.Index, term, EntryMembership, voters(1+rng.IntN(5)).AppendTo(nil))
			}
			entries = append(entries, e)
		}
		if err := l.append(entries); err != nil {
			return err.Error()
		}
		p.entries = append(p.entries, entries...)
		return fmt.Sprintf("append %d", len(entries))
	case roll < 7 && high > low:
		// Truncate the log at one of its entries.
		from := low + 1 + Index(rng.IntN(int(high-low)))
		l.truncate(from)
		p.entries = p.entries[:from-low-1]
		p.memory = min(p.memory, from)
		return fmt.Sprintf("truncate from %d", from)
	case roll < 9:
		// Drop the oldest entries from memory, but none after upTo, until at most maxBytes of payload remain.
		upTo, maxBytes := low+Index(rng.IntN(int(high-low)+1)), rng.IntN(60)
		l.trim(upTo, maxBytes)
		for p.memory <= min(upTo, high) && sumPayloads(p.inMemory()) > maxBytes {
			p.memory++
		}
		return fmt.Sprintf("trim up to %d beyond %d bytes", upTo, maxBytes)
	}

	// Compact the log, so that it starts after the entry at a random index.
	at := low + Index(rng.IntN(int(high-low)+1))
	cut, ok := l.startAt(at)
	if !ok {
		return fmt.Sprintf("startAt(%d) failed", at)
	}

	l.compact(cut)
	c := p.configUpTo(at)
	term, _ := p.term(at)
	p.entries = p.entries[at-low:]
	p.start = LogStart{Position: Position{at, term}, Config: c.index, Membership: c.membership}
	p.memory = max(p.memory, at+1)
	return fmt.Sprintf("compact at %d", at)
}

// compareLogs runs all queries on both logs. It describes the first difference, or returns "" if there is none.
func compareLogs(l *memlog, p *plainLog) string {
	kept := p.inMemory()
	switch {
	case l.last != p.last():
		return fmt.Sprintf("last = %v, want %v", l.last, p.last())
	case !reflect.DeepEqual(l.start, p.start):
		return fmt.Sprintf("start = %+v, want %+v", l.start, p.start)
	case len(l.entries) != len(kept) || l.bytes != sumPayloads(kept):
		return fmt.Sprintf("%d entries with %d bytes in memory, want %d with %d bytes",
			len(l.entries), l.bytes, len(kept), sumPayloads(kept))
	case !reflect.DeepEqual(l.config(), p.configUpTo(p.last().Index)):
		return fmt.Sprintf("config() = %+v, want %+v", l.config(), p.configUpTo(p.last().Index))
	}

	// Query every index and term, including some beyond both ends of the log.
	for i := range p.last().Index + 3 {
		gotTerm, got := l.term(i)
		wantTerm, want := p.term(i)
		if gotTerm != wantTerm || got != want {
			return fmt.Sprintf("term(%d) = %d, %v; want %d, %v", i, gotTerm, got, wantTerm, want)
		}

		for term := range p.last().Term + 2 {
			if got, want := l.holds(Position{i, term}), want && wantTerm == term; got != want {
				return fmt.Sprintf("holds(%d@%d) = %v, want %v", i, term, got, want)
			}
			if got, want := l.findConflictByTerm(i, term), p.findConflictByTerm(i, term); got != want {
				return fmt.Sprintf("findConflictByTerm(%d, %d) = %v, want %v", i, term, got, want)
			}
		}

		if want && !reflect.DeepEqual(l.configUpTo(i), p.configUpTo(i)) {
			return fmt.Sprintf("configUpTo(%d) = %+v, want %+v", i, l.configUpTo(i), p.configUpTo(i))
		}
	}

	return compareSlices(l, kept)
}

// compareSlices checks memlog.slice on short ranges of the in-memory entries, with several size limits. The result must
// be the longest prefix within the limit, but at least one entry, and must have no spare capacity.
func compareSlices(l *memlog, kept []Entry) string {
	for i := range kept {
		for j := i; j < min(i+6, len(kept)); j++ {
			for _, most := range []int{0, 1, 8, 20, 1000} {
				var want []Entry
				bytes := 0
				for _, e := range kept[i : j+1] {
					bytes += len(e.Payload)
					if bytes > most && len(want) > 0 {
						break
					}
					want = append(want, e)
				}

				got := l.slice(kept[i].Index, kept[j].Index, most)
				if !reflect.DeepEqual(got, want) || cap(got) != len(got) {
					return fmt.Sprintf("slice(%d, %d, %d) has length %d and capacity %d, want %d of each",
						kept[i].Index, kept[j].Index, most, len(got), cap(got), len(want))
				}
			}
		}
	}
	return ""
}

// TestReturnedSlicesDoNotChange checks that a slice of entries, which the log writer or the transport may still be
// reading, is not modified by a later truncation and append.
func TestReturnedSlicesDoNotChange(t *testing.T) {
	// The log has four entries of term 1. Entries 3 and 4 are then replaced with entries of term 2.
	l, err := newMemlog(Restored{Entries: commands(0, 1, 1, 1, 1)})
	if err != nil {
		t.Fatal(err)
	}

	out := l.slice(2, 4, 1000)
	l.truncate(3)
	if err := l.append(commands(2, 2, 2)); err != nil {
		t.Fatal(err)
	}

	for i, e := range out {
		if e.Position() != (Position{Index(i + 2), 1}) || e.Check() != nil {
			t.Errorf("element %d of the returned slice = %v, want the intact entry %d@1", i, e.Position(), i+2)
		}
	}
}
