package mvcc

import (
	"bytes"
	"slices"
	"sort"
)

// Span is the key range [Lo, Hi). A nil Hi means no upper bound.
type Span struct{ Lo, Hi []byte }

// endsAfter reports whether a key is below the span's upper bound.
func (s Span) endsAfter(key []byte) bool { return s.Hi == nil || bytes.Compare(key, s.Hi) < 0 }

func (s Span) contains(key []byte) bool { return bytes.Compare(s.Lo, key) <= 0 && s.endsAfter(key) }

func (s Span) empty() bool { return !s.endsAfter(s.Lo) }

// intersect returns the keys that are in both spans.
func (s Span) intersect(other Span) Span {
	if bytes.Compare(other.Lo, s.Lo) > 0 {
		s.Lo = other.Lo
	}
	if other.Hi != nil && s.endsAfter(other.Hi) {
		s.Hi = other.Hi
	}
	return s
}

// Coverage is a set of keys, represented as sorted, non-empty spans that do not overlap.
type Coverage []Span

// search returns the index of the first span that ends after a key.
func (c Coverage) search(key []byte) int {
	return sort.Search(len(c), func(i int) bool { return c[i].endsAfter(key) })
}

// Contains reports whether key is in the set.
func (c Coverage) Contains(key []byte) bool {
	i := c.search(key)
	return i < len(c) && c[i].contains(key)
}

// Overlaps reports whether any key of s is in the set.
func (c Coverage) Overlaps(s Span) bool {
	i := c.search(s.Lo)
	return i < len(c) && s.endsAfter(c[i].Lo)
}

// Add adds s to the set, and returns the parts of s that were not covered before, in order. For example:
//
//	set before   [a,c)       [e,f)
//	s               [b,            h)
//	added             [c,e)     [f,h)
//	set after    [a,               h)
func (c *Coverage) Add(s Span) (added []Span) {
	if s.empty() {
		return nil
	}

	// Visit the existing spans that overlap s, from left to right. They are spans[from:to], and are replaced by union,
	// which covers them and s. rest is the part of s to the right of the spans visited so far.
	spans := *c
	from := spans.search(s.Lo)
	to, union := from, s
	rest, hasRest := s, true
	for ; to < len(spans) && s.endsAfter(spans[to].Lo); to++ {
		old := spans[to]
		switch bytes.Compare(old.Lo, rest.Lo) {
		// The old span begins before s. Only the first overlapping span can do that.
		case -1:
			union.Lo = old.Lo
		// There is an uncovered gap before the old span.
		case 1:
			added = append(added, Span{rest.Lo, old.Lo})
		}

		rest.Lo = old.Hi
		hasRest = old.Hi != nil && s.endsAfter(old.Hi)
		// If the old span reaches to the end of s or beyond, the union ends where the old span ends.
		if !hasRest {
			union.Hi = old.Hi
		}
	}

	*c = slices.Replace(spans, from, to, union)
	if hasRest {
		added = append(added, rest)
	}
	return added
}
