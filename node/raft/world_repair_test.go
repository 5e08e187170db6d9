package raft

import "slices"

// This file adds disk damage to the test cluster in world_test.go. A member can lose the content of log entries, or its
// whole store. The damage is limited so that the cluster can always recover, which lets TestChaos require convergence
// at the end.

// repair writes the restored content of lost entries to the member's disk.
func (n *node) repair(repairs []Entry) {
	if len(repairs) == 0 {
		return
	}
	n.disk.Entries = slices.Clone(n.disk.Entries)
	for _, e := range repairs {
		was := &n.disk.Entries[e.Index-n.disk.LogStart.Position.Index-1]
		if !was.Lost() || was.Position() != e.Position() || was.Sum != e.Sum {
			panic("a batch restores an entry that is not lost")
		}
		*was = e
	}
}

// compact compacts the log on disk up to start.
func (n *node) compact(start LogStart) {
	n.disk.Entries = slices.Clone(n.disk.Entries[start.Position.Index-n.disk.LogStart.Position.Index:])
	n.disk.LogStart = start
}

// lose damages an entry on the disk of a member that is down: only index, term and checksum are left.
func (n *node) lose(i Index) {
	n.disk.Entries = slices.Clone(n.disk.Entries)
	e := &n.disk.Entries[i-n.disk.LogStart.Position.Index-1]
	*e = Entry{Index: e.Index, Term: e.Term, Sum: e.Sum}
}

// rebuilding reports whether the store waits for a snapshot.
func (n *node) rebuilding() bool { return n.applied < n.disk.LogStart.Position.Index }

// lost returns the lost entries on the member's disk.
func (n *node) lost() []Entry {
	return slices.DeleteFunc(slices.Clone(n.disk.Entries), func(e Entry) bool { return !e.Lost() })
}

// holds reports whether the member has the content of e on its disk, or has applied e.
func (n *node) holds(e Entry) bool {
	start := n.disk.LogStart.Position.Index
	switch {
	case e.Index <= n.applied && !n.rebuilding():
		return true
	case e.Index <= start || e.Index > start+Index(len(n.disk.Entries)):
		return false
	}
	mine := n.disk.Entries[e.Index-start-1]
	return !mine.Lost() && mine.Position() == e.Position()
}

// damage destroys random entries, and sometimes the store, of a member that is down, provided that the other members
// can restore them.
func (w *world) damage(n *node) {
	if w.rng.IntN(3) == 0 {
		w.loseStore(n)
	}
	for _, e := range n.disk.Entries {
		if e.Index > n.applied && w.rng.IntN(3) == 0 && w.mayLose(n, e) {
			n.lose(e.Index)
		}
	}
}

// mayLose reports whether the cluster could recover if n lost e. A committed entry needs a copy on another member. For
// an uncommitted entry, the other members must be undamaged and able to form a quorum without n.
func (w *world) mayLose(n *node, e Entry) bool {
	if int(e.Index) <= len(w.committed) && w.committed[e.Index-1].Position() == e.Position() {
		return w.heldByOther(n, e)
	}
	for _, id := range w.ids {
		if x := w.nodes[id]; x != n && (x.rebuilding() || len(x.lost()) > 0) {
			return false
		}
	}
	return !n.rebuilding() && n.hasThreeVoters()
}

// heldByOther reports whether a member other than n holds an entry.
func (w *world) heldByOther(n *node, e Entry) bool {
	return slices.ContainsFunc(w.ids, func(id MemberID) bool { return w.nodes[id] != n && w.nodes[id].holds(e) })
}

// hasThreeVoters reports whether no entry on the member's disk is lost, and every membership on it has at least three
// voters (in both halves, if it is joint).
func (n *node) hasThreeVoters() bool {
	all := []Membership{n.disk.LogStart.Membership}
	for _, e := range n.disk.Entries {
		if e.Kind == EntryMembership {
			m, err := DecodeMembership(e.Payload)
			if err != nil {
				return false
			}
			all = append(all, m)
		}
	}

	for i, m := range all {
		in, out := m.Voters()
		if i == 0 && len(in) == 0 {
			continue // a log that was never compacted has no membership at its start
		}
		if len(in) < 3 || (m.Joint() && len(out) < 3) {
			return false
		}
	}

	return len(n.lost()) == 0
}

// loseStore destroys the member's store, which the test cluster represents by setting its applied index to 0. It does
// nothing unless the cluster could recover, which requires that:
//   - another member can supply a snapshot, or the member's log was never compacted;
//   - all lost entries in the cluster are committed, because replacing an uncommitted entry takes a leader, and a
//     member without a store cannot lead;
//   - each lost entry still has a copy on another member without this store.
func (w *world) loseStore(n *node) {
	start := n.disk.LogStart.Position.Index
	appliedBefore, canRebuild := n.applied, start == 0
	for _, id := range w.ids {
		x := w.nodes[id]
		if x != n && len(x.lost()) > 0 && !x.lostOnlyCommitted(w) {
			return
		}
		canRebuild = canRebuild || (x != n && !x.rebuilding() && x.applied >= start)
	}

	if !canRebuild || !n.lostOnlyCommitted(w) {
		return
	}

	// Drop the store, and undo that if it held the last copy of a lost entry.
	n.applied = 0
	for _, id := range w.ids {
		for _, e := range w.nodes[id].lost() {
			if !w.heldByOther(w.nodes[id], e) {
				n.applied = appliedBefore
				return
			}
		}
	}
}

// lostOnlyCommitted reports whether all of the member's lost entries are committed.
func (n *node) lostOnlyCommitted(w *world) bool {
	return !slices.ContainsFunc(n.lost(), func(e Entry) bool {
		return int(e.Index) > len(w.committed) || w.committed[e.Index-1].Position() != e.Position()
	})
}
