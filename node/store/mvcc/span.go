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

	// Find the spans that overlap s.
	spans := *c
	from := spans.search(s.Lo)
	to := from
	for to < len(spans) && s.endsAfter(spans[to].Lo) {
		to++
	}
	overlapping := spans[from:to]
	added = s.gapsBetween(overlapping)

	// Replace them with one span that also covers s. Only the first and the last of them can extend beyond s.
	union := s
	if len(overlapping) > 0 {
		first, last := overlapping[0], overlapping[len(overlapping)-1]
		if bytes.Compare(first.Lo, s.Lo) < 0 {
			union.Lo = first.Lo
		}
		if !s.endsLaterThan(last) {
			union.Hi = last.Hi
		}
	}
	*c = slices.Replace(spans, from, to, union)
	return added
}

// gapsBetween returns the parts of s that the given spans do not cover. They must be sorted, and all overlap s.
func (s Span) gapsBetween(overlapping []Span) (gaps []Span) {
	rest := s // the part of s to the right of the spans visited so far
	for _, covered := range overlapping {
		if bytes.Compare(rest.Lo, covered.Lo) < 0 {
			gaps = append(gaps, Span{rest.Lo, covered.Lo})
		}
		if !s.endsLaterThan(covered) {
			return gaps
		}
		rest.Lo = covered.Hi
	}
	return append(gaps, rest)
}

// endsLaterThan reports whether the upper bound of s is above the upper bound of other.
func (s Span) endsLaterThan(other Span) bool { return other.Hi != nil && s.endsAfter(other.Hi) }
