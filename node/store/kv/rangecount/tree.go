package rangecount

import "bytes"

// node is a persistent treap of stretches: a search tree by position and a heap by rank. A change copies the path to
// the changed node. nil is the empty tree.
type node struct {
	Stretch
	rank        uint64
	left, right *node
}

// rank maps a number to a pseudo-random rank, always the same, which keeps the treap balanced regardless of the keys.
func rank(n uint64) uint64 {
	n *= 0x9e3779b97f4a7c15
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// add applies sorted changes to a copy of the affected nodes, and removes stretches that leave the bounds.
func (n *node) add(changes []Change, minKeys, maxKeys int64) *node {
	if n == nil || len(changes) == 0 {
		return n
	}

	from, to := changesBefore(changes, n.Lo), changesBefore(changes, n.Hi)
	left, right := n.left.add(changes[:from], minKeys, maxKeys), n.right.add(changes[to:], minKeys, maxKeys)
	by := int64(0)
	for _, c := range changes[from:to] {
		by += c.Delta
	}

	if now := n.N + by; now < minKeys || now > maxKeys {
		return merge(left, right)
	}
	if by == 0 && left == n.left && right == n.right {
		return n
	}

	c := *n
	c.N = n.N + by
	c.left = left
	c.right = right
	return &c
}

// split separates the stretches that begin before a key from the rest.
func (n *node) split(key []byte) (l, r *node) {
	if n == nil {
		return nil, nil
	}
	c := *n
	if bytes.Compare(n.Lo, key) < 0 {
		c.right, r = n.right.split(key)
		return &c, r
	}
	l, c.left = n.left.split(key)
	return l, &c
}

// merge joins two trees; all stretches of the first lie before those of the second.
func merge(l, r *node) *node {
	switch {
	case l == nil:
		return r
	case r == nil:
		return l
	case l.rank > r.rank:
		c := *l
		c.right = merge(l.right, r)
		return &c
	}

	c := *r
	c.left = merge(l, r.left)
	return &c
}

// each calls f for the stretches that overlap [lo, hi), in order, until f returns false. A nil hi is no upper bound.
func (n *node) each(lo, hi []byte, f func(*Stretch) bool) bool {
	if n == nil {
		return true
	}
	if bytes.Compare(lo, n.Lo) < 0 && !n.left.each(lo, hi, f) {
		return false
	}
	within := hi == nil || bytes.Compare(n.Lo, hi) < 0
	if within && bytes.Compare(lo, n.Hi) < 0 && !f(&n.Stretch) {
		return false
	}
	return (hi != nil && bytes.Compare(n.Hi, hi) >= 0) || n.right.each(lo, hi, f)
}
