// Package rangecount counts the keys in ranges without scanning them. It keeps the number of keys for parts of the key
// space, called stretches. A count adds up the stretches in its range, and only the gaps are scanned. The index is
// updated with every key that is created or deleted, and each scan adds new stretches to it.
//
// An Index is an immutable value: a change returns a new one that shares most of its memory. Stretches do not overlap.
// Each has between half and four times the configured number of keys, so their number is limited by the number of keys.
// A stretch that grows or shrinks beyond these bounds is dropped, and later scans add it again in pieces of the right
// size.
package rangecount

import (
	"bytes"
	"iter"
	"slices"
)

// Stretch is the range [Lo, Hi) with its number of keys N.
type Stretch struct {
	Lo, Hi []byte
	N      int64
}

// Change is a created (+1) or deleted (-1) key.
type Change struct {
	Key   []byte
	Delta int64
}

// Kind is the relation of a piece of a range to the stretches.
type Kind uint8

const (
	// Known is a whole stretch, whose number of keys is known.
	Known Kind = iota
	// Partial is a part of a stretch, at an end of the range. Its number of keys is unknown, and should not be added to
	// the index.
	Partial
	// Gap is a range without stretches, between two of them or between one and an end of the range.
	Gap
)

// Piece is a part of a range. N is only valid for a Known piece. A nil Hi is no upper bound. StretchFollows is set if a
// stretch begins at the end of a gap.
type Piece struct {
	Stretch
	Kind           Kind
	StretchFollows bool
}

// Index is a set of stretches, in a tree of its own: a B-tree with shared nodes takes several times as long for each
// commit that creates keys.
type Index struct {
	root  *node
	size  int64
	added uint64 // number of stretches ever added
}

// New returns an empty index for stretches of about size keys, at least 2.
func New(size int) Index { return Index{size: max(int64(size), 2)} }

// Empty reports whether the index has no stretches.
func (x Index) Empty() bool { return x.root == nil }

// Size returns the intended number of keys of a stretch. A scan of a gap should add a stretch for each Size keys.
func (x Index) Size() int64 { return x.size }

func (x Index) minKeys() int64 { return x.size / 2 }

func (x Index) maxKeys() int64 { return 4 * x.size }

// Add returns the index after keys were created and deleted. The changes must be sorted by key, with each key at most
// once.
func (x Index) Add(changes []Change) Index {
	x.root = x.root.add(changes, x.minKeys(), x.maxKeys())
	return x
}

// Learn returns the index with one more stretch, whose N must be correct. The index keeps the memory of Lo and Hi. A
// stretch that overlaps others or has too many keys is ignored. One with too few keys is joined to the stretch that
// begins at its end. It is ignored if there is none, and both are dropped if they have too many keys together.
func (x Index) Learn(s Stretch) Index {
	if s.N > x.maxKeys() || bytes.Compare(s.Lo, s.Hi) >= 0 || x.overlaps(s.Lo, s.Hi) {
		return x
	}

	front, behind := x.root.split(s.Lo)
	if s.N < x.minKeys() {
		var next Stretch
		behind.each(s.Hi, nil, func(first *Stretch) bool {
			next = *first
			return false
		})
		if !bytes.Equal(next.Lo, s.Hi) {
			return x
		}

		_, behind = behind.split(next.Hi)
		s = Stretch{Lo: s.Lo, Hi: next.Hi, N: s.N + next.N}
		if s.N > x.maxKeys() {
			x.root = merge(front, behind)
			return x
		}
	}

	x.added++
	x.root = merge(merge(front, &node{Stretch: s, rank: rank(x.added)}), behind)
	return x
}

// overlaps reports whether a stretch overlaps [lo, hi).
func (x Index) overlaps(lo, hi []byte) bool {
	return !x.root.each(lo, hi, func(*Stretch) bool { return false })
}

// Pieces divides [lo, hi) into stretches, parts of stretches and gaps, in order. A nil hi is no upper bound.
func (x Index) Pieces(lo, hi []byte) iter.Seq[Piece] {
	return func(yield func(Piece) bool) {
		if hi != nil && bytes.Compare(lo, hi) >= 0 {
			return
		}

		at := lo
		more := x.root.each(lo, hi, func(s *Stretch) bool {
			if bytes.Compare(at, s.Lo) < 0 && !yield(Piece{Stretch{at, s.Lo, 0}, Gap, true}) {
				return false
			}

			p := Piece{Stretch: *s}
			if bytes.Compare(s.Lo, lo) < 0 {
				p.Lo = lo
				p.N = 0
				p.Kind = Partial
			}
			if hi != nil && bytes.Compare(hi, s.Hi) < 0 {
				p.Hi = hi
				p.N = 0
				p.Kind = Partial
			}

			at = s.Hi
			return yield(p)
		})

		// Every stretch has an end, so a range without one ends with a gap.
		if more && (hi == nil || bytes.Compare(at, hi) < 0) {
			yield(Piece{Stretch{at, hi, 0}, Gap, false})
		}
	}
}

// changesBefore returns the number of changes to keys before a key.
func changesBefore(changes []Change, key []byte) int {
	at, _ := slices.BinarySearchFunc(changes, key, func(c Change, key []byte) int { return bytes.Compare(c.Key, key) })
	return at
}

// Adjust applies changes, in any order, to sorted stretches that do not overlap.
func Adjust(stretches []Stretch, changes []Change) {
	for _, c := range changes {
		at, found := slices.BinarySearchFunc(stretches, c.Key,
			func(s Stretch, key []byte) int { return bytes.Compare(s.Lo, key) })
		if !found {
			at--
		}
		if at >= 0 && bytes.Compare(c.Key, stretches[at].Hi) < 0 {
			stretches[at].N += c.Delta
		}
	}
}
