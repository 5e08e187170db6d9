package sim

import "raftsman.dev/node/raft"

// shape is a kind of network partition. cut reports whether the partition drops messages between the given members.
type shape struct {
	name string
	cut  func(from, to raft.MemberID) bool
}

// partition cuts links in a randomly chosen shape. Each of the shapes has caused failures in real systems.
func (n *network) partition() {
	s := pick(n.w, n.shapes())
	cut := false
	for l, x := range n.all() {
		x.cut = s.cut(l.from, l.to)
		cut = cut || x.cut
	}
	if cut {
		n.w.count("partition: " + s.name)
	}
	n.w.trace(0, "partition: %s", s.name)
}

// leaveBehind cuts the link from the leader to h for a few seconds. The member stays in its term, and may need a
// snapshot afterwards.
func (n *network) leaveBehind(h *host) {
	leader := n.w.leader()
	if leader == nil || leader == h {
		return
	}

	x := n.link(link{leader.id, h.id})
	x.cut = true
	n.w.count("follower left behind")
	n.w.after(n.w.between(second, 5*second), func() { x.cut = false })
}

// forkLog isolates the leader, and makes both the old leader and its successor append many entries. The old leader may
// then need a snapshot that conflicts with its log.
func (n *network) forkLog() {
	leader := n.w.leader()
	if leader == nil {
		return
	}

	for l, x := range n.all() {
		x.cut = l.from == leader.id || l.to == leader.id
	}
	n.w.count("log forked")
	n.w.writeBurst()
	n.w.writeBurst()
	// Otherwise the old leader would propose its commands again to the new leader.
	n.w.injectAfter(100*millisecond, leader.crash)
	n.w.injectAfter(n.w.between(second, 2*second), n.w.writeBurst)
}

// shapes returns the possible partitions, for a randomly chosen member and a random split into two halves. A deaf
// member receives nothing, and a mute member's messages are lost. In a bridge, one member is connected to both halves.
func (n *network) shapes() []shape {
	one := pick(n.w, n.w.hosts).id
	half := map[raft.MemberID]bool{}
	for _, h := range n.w.hosts {
		half[h.id] = n.w.rng.IntN(2) == 0
	}

	shapes := []shape{
		{"isolated member", func(a, b raft.MemberID) bool { return a == one || b == one }},
		{"deaf member", func(a, b raft.MemberID) bool { return b == one }},
		{"mute member", func(a, b raft.MemberID) bool { return a == one }},
		{"halves", func(a, b raft.MemberID) bool { return half[a] != half[b] }},
		{"one-way halves", func(a, b raft.MemberID) bool { return half[a] && !half[b] }},
		{"bridge", func(a, b raft.MemberID) bool { return a != one && b != one && half[a] != half[b] }},
		{"ring", func(a, b raft.MemberID) bool { return !neighbours(len(n.w.hosts), a, b) }},
	}

	if l := n.w.leader(); l != nil {
		shapes = append(shapes,
			shape{"isolated leader", func(a, b raft.MemberID) bool { return a == l.id || b == l.id }},
			shape{"deaf leader", func(_, b raft.MemberID) bool { return b == l.id }},
		)
	}

	return shapes
}

// neighbours reports whether a and b are connected in a ring of n members, in which each member reaches a different
// majority.
func neighbours(n int, a, b raft.MemberID) bool {
	apart := int(max(a, b) - min(a, b))
	// A majority is n/2+1 members, so each member reaches half of that on either side of the ring.
	return min(apart, n-apart) <= (n/2+1)/2
}
