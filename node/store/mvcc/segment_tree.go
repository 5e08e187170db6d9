package mvcc

import "bytes"

// segmentTree is an immutable set of segments that covers all keys. It is a treap: a search tree by the beginnings of
// the segments, and a heap by random priorities. A change copies one path, so each snapshot keeps its own tree at
// little cost. nil is the empty tree.
type segmentTree struct {
	segment     *segment
	priority    uint64
	live        int64 // keys of the whole subtree
	left, right *segmentTree
}

func (t *segmentTree) liveKeys() int64 {
	if t == nil {
		return 0
	}
	return t.live
}

// withChildren returns a copy of the root with other subtrees.
func (t *segmentTree) withChildren(left, right *segmentTree) *segmentTree {
	return &segmentTree{
		segment:  t.segment,
		priority: t.priority,
		live:     left.liveKeys() + t.segment.live + right.liveKeys(),
		left:     left,
		right:    right,
	}
}

// put adds a segment, or replaces the one with the same beginning.
func (t *segmentTree) put(s *segment, priority uint64) *segmentTree {
	if t == nil {
		return &segmentTree{segment: s, priority: priority, live: s.live}
	}

	switch bytes.Compare(s.Lo, t.segment.Lo) {
	case -1:
		left := t.left.put(s, priority)
		if left.priority > t.priority {
			return left.withChildren(left.left, t.withChildren(left.right, t.right))
		}
		return t.withChildren(left, t.right)
	case 1:
		right := t.right.put(s, priority)
		if right.priority > t.priority {
			return right.withChildren(t.withChildren(t.left, right.left), right.right)
		}
		return t.withChildren(t.left, right)
	}

	replaced := segmentTree{segment: s, priority: t.priority}
	return replaced.withChildren(t.left, t.right)
}

// remove removes the segment that begins at a key. It must exist.
func (t *segmentTree) remove(lo []byte) *segmentTree {
	switch bytes.Compare(lo, t.segment.Lo) {
	case -1:
		return t.withChildren(t.left.remove(lo), t.right)
	case 1:
		return t.withChildren(t.left, t.right.remove(lo))
	}
	return joinTrees(t.left, t.right)
}

// joinTrees joins two trees. All segments of the first lie before the second.
func joinTrees(first, second *segmentTree) *segmentTree {
	switch {
	case first == nil:
		return second
	case second == nil:
		return first
	case first.priority > second.priority:
		return first.withChildren(first.left, joinTrees(first.right, second))
	}
	return second.withChildren(joinTrees(first, second.left), second.right)
}

// locate returns the segment that contains a key, and the number of live keys in the segments before it.
func (t *segmentTree) locate(key []byte) (found *segment, before int64) {
	passed := int64(0)
	for t != nil {
		if bytes.Compare(key, t.segment.Lo) < 0 {
			t = t.left
			continue
		}
		found = t.segment
		before = passed + t.left.liveKeys()
		passed = before + found.live
		t = t.right
	}
	return found, before
}

// find returns the segment that contains a key.
func (t *segmentTree) find(key []byte) *segment {
	found, _ := t.locate(key)
	return found
}

// previous returns the segment before another one, or nil.
func (t *segmentTree) previous(s *segment) (found *segment) {
	for t != nil {
		if bytes.Compare(s.Lo, t.segment.Lo) <= 0 {
			t = t.left
			continue
		}
		found = t.segment
		t = t.right
	}
	return found
}

// holding returns the segment of live key number n, counted from 0, or nil if there are fewer keys.
func (t *segmentTree) holding(n int64) *segment {
	for t != nil {
		before := t.left.liveKeys()
		switch {
		case n < before:
			t = t.left
		case n < before+t.segment.live:
			return t.segment
		default:
			n -= before + t.segment.live
			t = t.right
		}
	}
	return nil
}
