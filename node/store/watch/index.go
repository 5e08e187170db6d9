package watch

import "math/rand/v2"

// index finds the watchers of a key: a map holds the watchers of single keys, a tree the watchers of ranges. The zero
// index is empty.
type index struct {
	keys   map[string]*bucket
	ranges *node
	random rand.PCG // for the priorities of nodes; the same sequence in every run
}

// bucket holds the watchers of one key or of one range. Each watcher stores its position in the slice.
type bucket struct{ watchers []*watcher }

func (b *bucket) add(w *watcher) {
	w.bucket, w.slot = b, len(b.watchers)
	b.watchers = append(b.watchers, w)
}

// remove moves the last watcher into the gap.
func (b *bucket) remove(w *watcher) {
	last := len(b.watchers) - 1
	b.watchers[w.slot] = b.watchers[last]
	b.watchers[w.slot].slot = w.slot
	b.watchers[last] = nil
	b.watchers = b.watchers[:last]
	w.bucket = nil
}

func (x *index) add(w *watcher) {
	if w.single {
		if x.keys == nil {
			x.keys = map[string]*bucket{}
		}
		s := x.keys[w.key]
		if s == nil {
			s = &bucket{}
			x.keys[w.key] = s
		}
		s.add(w)
		return
	}

	n := x.ranges.find(w.key, w.end)
	if n == nil {
		n = &node{key: w.key, end: w.end, priority: x.random.Uint64()}
		x.ranges = x.ranges.insert(n)
	}

	n.bucket.add(w)
}

func (x *index) remove(w *watcher) {
	s := w.bucket
	s.remove(w)
	switch {
	case len(s.watchers) > 0:
	case w.single:
		delete(x.keys, w.key)
	default:
		x.ranges = x.ranges.remove(w.key, w.end)
	}
}

// match calls f for each watcher of the key. f must not change the index.
func (x *index) match(key []byte, f func(*watcher)) {
	if s := x.keys[string(key)]; s != nil {
		for _, w := range s.watchers {
			f(w)
		}
	}
	x.ranges.match(key, f)
}

// node is a node of an interval tree, and holds the watchers of the range [key, end). An empty end means no upper
// bound. The tree is a treap: a search tree by key and end, and a heap by random priority, which keeps it balanced.
// maxEnd is the largest end in the subtree, and lets a search skip subtrees whose ranges all end before the searched
// key. A nil node is an empty tree.
//
// The interval tree of etcd (go.etcd.io/etcd/pkg/v3/adt) would save a hundred lines, but it visits most ranges in every
// search: BenchmarkOneOf100kKeys takes 13 ms with it, and 8 µs with this tree.
type node struct {
	key, end, maxEnd string
	priority         uint64
	left, right      *node
	bucket           bucket
}

// laterEnd returns the larger of two ends; an empty end means no upper bound.
func laterEnd(a, b string) string {
	if a == "" || b == "" {
		return ""
	}
	return max(a, b)
}

func lessRange(key, end, otherKey, otherEnd string) bool {
	return key < otherKey || (key == otherKey && end < otherEnd)
}

func (n *node) updateMaxEnd() *node {
	n.maxEnd = n.end
	if n.left != nil {
		n.maxEnd = laterEnd(n.maxEnd, n.left.maxEnd)
	}
	if n.right != nil {
		n.maxEnd = laterEnd(n.maxEnd, n.right.maxEnd)
	}
	return n
}

func (n *node) find(key, end string) *node {
	for n != nil && (n.key != key || n.end != end) {
		if lessRange(key, end, n.key, n.end) {
			n = n.left
		} else {
			n = n.right
		}
	}
	return n
}

// insert adds a new range and returns the new root.
func (n *node) insert(m *node) *node {
	switch {
	case n == nil:
		return m.updateMaxEnd()
	case m.priority > n.priority:
		m.left, m.right = n.split(m.key, m.end)
		return m.updateMaxEnd()
	case lessRange(m.key, m.end, n.key, n.end):
		n.left = n.left.insert(m)
	default:
		n.right = n.right.insert(m)
	}
	return n.updateMaxEnd()
}

// split divides the tree into the ranges that sort before the given one and the others.
func (n *node) split(key, end string) (lower, upper *node) {
	if n == nil {
		return nil, nil
	}
	if lessRange(key, end, n.key, n.end) {
		lower, n.left = n.left.split(key, end)
		return lower, n.updateMaxEnd()
	}
	n.right, upper = n.right.split(key, end)
	return n.updateMaxEnd(), upper
}

// remove deletes an existing range and returns the new root.
func (n *node) remove(key, end string) *node {
	switch {
	case n.key == key && n.end == end:
		return join(n.left, n.right)
	case lessRange(key, end, n.key, n.end):
		n.left = n.left.remove(key, end)
	default:
		n.right = n.right.remove(key, end)
	}
	return n.updateMaxEnd()
}

// join merges two trees. All ranges of a sort before the ranges of b.
func join(a, b *node) *node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = join(a.right, b)
		return a.updateMaxEnd()
	}
	b.left = join(a, b.left)
	return b.updateMaxEnd()
}

// match calls f for the watchers of every range that contains the key.
func (n *node) match(key []byte, f func(*watcher)) {
	for n != nil && (n.maxEnd == "" || string(key) < n.maxEnd) {
		n.left.match(key, f)
		if string(key) < n.key {
			return
		}
		if n.end == "" || string(key) < n.end {
			for _, w := range n.bucket.watchers {
				f(w)
			}
		}
		n = n.right
	}
}
