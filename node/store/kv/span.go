package kv

import (
	"bytes"
	"slices"
	"sort"
)

// span is the keys [lo, hi); a nil hi is no upper bound.
type span struct{ lo, hi []byte }

// endsAfter reports whether a key is below the span's upper bound.
func (s span) endsAfter(key []byte) bool { return s.hi == nil || bytes.Compare(key, s.hi) < 0 }

func (s span) contains(key []byte) bool { return bytes.Compare(s.lo, key) <= 0 && s.endsAfter(key) }

// coverage is a set of keys, as sorted spans that are not empty and do not overlap.
type coverage []span

// search returns the index of the first span that ends after a key.
func (c coverage) search(key []byte) int {
	return sort.Search(len(c), func(i int) bool { return c[i].endsAfter(key) })
}

func (c coverage) contains(key []byte) bool {
	i := c.search(key)
	return i < len(c) && c[i].contains(key)
}

func (c coverage) overlaps(s span) bool {
	i := c.search(s.lo)
	return i < len(c) && s.endsAfter(c[i].lo)
}

// add adds a span to the set, and returns the parts of it that are new, in order.
func (c *coverage) add(s span) (added []span) {
	if !s.endsAfter(s.lo) {
		return nil
	}

	all := *c
	from := all.search(s.lo)
	to, union := from, s
	rest, hasRest := s, true
	for ; to < len(all) && s.endsAfter(all[to].lo); to++ {
		old := all[to]
		switch bytes.Compare(old.lo, rest.lo) {
		case -1:
			union.lo = old.lo
		case 1:
			added = append(added, span{rest.lo, old.lo})
		}

		rest.lo = old.hi
		hasRest = old.hi != nil && s.endsAfter(old.hi)
		if !hasRest {
			union.hi = old.hi
		}
	}

	*c = slices.Replace(all, from, to, union)
	if hasRest {
		added = append(added, rest)
	}
	return added
}
