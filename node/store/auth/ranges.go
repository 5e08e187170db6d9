package auth

import (
	"bytes"
	"slices"
	"sort"
)

// Range is the key range [Lo, Hi), or only the key Lo if Single is set. A nil Hi means no upper bound.
type Range struct {
	Lo, Hi []byte
	Single bool
}

// RangeOf interprets etcd's key and range_end. Permission checks, the store and watchers all use it, so that the range
// that is checked is the range that is accessed.
func RangeOf(key, end []byte) Range {
	switch {
	case len(end) == 0:
		return Range{Lo: key, Single: true}
	case len(end) == 1 && end[0] == 0:
		return Range{Lo: key}
	}
	return Range{Lo: key, Hi: end}
}

// Access is Read, Write, or both. The values are part of the stored format, and must not change.
type Access uint64

// The kinds of access.
const (
	Read Access = 1 << iota
	Write
)

// Permission allows access to the keys RangeOf(Key, End).
type Permission struct {
	Access   Access
	Key, End string
}

// OnPrefix returns a permission for all keys with the given prefix. The empty prefix stands for all keys.
func OnPrefix(access Access, prefix string) Permission {
	// The range ends at the prefix with its last byte incremented, so "ab" gives ["ab", "ac"). Trailing 0xff bytes
	// cannot be incremented, and are dropped first.
	for end := []byte(prefix); len(end) > 0; end = end[:len(end)-1] {
		if last := &end[len(end)-1]; *last < 0xff {
			*last++
			return Permission{access, prefix, string(end)}
		}
	}
	// The prefix is empty or all 0xff, so the range has no upper bound. A key must not be empty, and "\x00" is the
	// lowest key.
	return Permission{access, max(prefix, "\x00"), "\x00"}
}

func (p Permission) keys() Range { return RangeOf([]byte(p.Key), []byte(p.End)) }

func (p Permission) invalid() bool {
	knownAccess := p.Access != 0 && p.Access <= Read|Write
	emptyRange := p.keys().Hi != nil && p.End <= p.Key
	return !knownAccess || p.Key == "" || emptyRange
}

func (p Permission) sameKeys(q Permission) bool { return p.Key == q.Key && p.End == q.End }

// span returns the keys of p as a range without Single.
func (p Permission) span() Range {
	r := p.keys()
	if r.Single {
		return Range{Lo: r.Lo, Hi: []byte(p.Key + "\x00")}
	}
	return r
}

// overlaps reports whether p has a key in r, which must not have Single set. Unlike span, it does not allocate.
func (p Permission) overlaps(r Range) bool {
	if r.Hi != nil && p.Key >= string(r.Hi) {
		return false
	}
	return p.End == "\x00" || p.End > string(r.Lo) || p.Key >= string(r.Lo)
}

// spans is a sorted list of ranges that neither overlap nor touch. None of them has Single set.
type spans []Range

// spansOf returns the union of the key ranges of all permissions that allow access, which is Read or Write.
func spansOf(all []Permission, access Access) spans {
	var ranges []Range
	for _, p := range all {
		if p.Access&access != 0 {
			ranges = append(ranges, p.span())
		}
	}
	return unionOf(ranges)
}

// replace cuts the range changed out of s, and adds the spans of the permissions that overlap it. Those spans may
// extend beyond the range only where s already has keys. For example, after [c,e) was revoked:
//
//	s                 [a,b)  [bb,        g)  [x,z)
//	cut                      [bb,c)   [e,g)
//	added                           [d,f)
//	result            [a,b)  [bb,c) [d,  g)  [x,z)
func (s spans) replace(changed Range, added spans) spans {
	// s[first:end] are the spans that overlap or touch the changed range.
	first := sort.Search(len(s), func(i int) bool { return reaches(s[i].Hi, changed.Lo) })
	end := sort.Search(len(s), func(i int) bool { return !reaches(changed.Hi, s[i].Lo) })

	ranges := slices.Clone(added)
	if first < end && !reaches(s[first].Lo, changed.Lo) {
		ranges = append(ranges, Range{Lo: s[first].Lo, Hi: changed.Lo})
	}
	if first < end && !reaches(changed.Hi, s[end-1].Hi) {
		ranges = append(ranges, Range{Lo: changed.Hi, Hi: s[end-1].Hi})
	}
	return slices.Concat(s[:first], unionOf(ranges), s[end:])
}

// unionOf sorts the ranges, and merges those that overlap or touch.
func unionOf(ranges []Range) (union spans) {
	// A range that starts after the last span begins a new span, and any other may extend it.
	slices.SortFunc(ranges, func(a, b Range) int { return bytes.Compare(a.Lo, b.Lo) })
	for _, r := range ranges {
		if last := len(union) - 1; last < 0 || !reaches(union[last].Hi, r.Lo) {
			union = append(union, r)
		} else if !reaches(union[last].Hi, r.Hi) {
			union[last].Hi = r.Hi
		}
	}

	return union
}

// reaches reports whether hi >= target, where nil is greater than all keys.
func reaches(hi, target []byte) bool {
	return hi == nil || (target != nil && bytes.Compare(hi, target) >= 0)
}

// endOf returns the upper bound of the span that contains key, if there is one.
func (s spans) endOf(key []byte) (hi []byte, found bool) {
	i := sort.Search(len(s), func(i int) bool { return s[i].Hi == nil || bytes.Compare(key, s[i].Hi) < 0 })
	if i == len(s) || bytes.Compare(key, s[i].Lo) < 0 {
		return nil, false
	}
	return s[i].Hi, true
}
