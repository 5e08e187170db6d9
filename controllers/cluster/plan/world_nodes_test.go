package plan

import "time"

// This file adds node failures to the simulated cluster (see world_test.go). Volumes are local, so the state of a node
// is stored with its volume's claim. The faults take the ordinal n of a Pod, and report whether they were possible.
//
// If spec.replaceAfterNodeLoss is set, the operator replaces a member whose node stays off for that long. Time without
// a quorum must not count, because a general outage says nothing about one node. cutPower and loseTwoNodes tempt the
// operator to count it, and mayGiveUpNode decides whether a replacement was allowed.

// node returns the name of the volume's node. Every volume has a node of its own.
func (c *claimState) node() string { return "of-" + c.uid }

// confirmsStop reports whether Kubernetes would finish deleting a Pod on the volume's node.
func (c *claimState) confirmsStop() bool { return c.outOfService || !(c.isLost() || c.beyondPartition) }

// togglePower powers the node of Pod n off, or on again.
func (w *world) togglePower(n int) bool {
	switch {
	case w.pods[n] == nil || w.serving == nil:
		return false
	case w.claims[n].isLost():
		w.claims[n].nodeLostAt = time.Time{}
	default:
		w.claims[n].nodeLostAt = w.now
		w.claims[n].missedIterations = 0
		w.pods[n].running = false
	}
	return true
}

// cutPower simulates a one-hour power cut in which nothing runs, not even the operator. Afterwards, the node of Pod n
// stays off.
func (w *world) cutPower(n int) bool {
	if w.pods[n] == nil || w.claims[n].isLost() || !w.togglePower(n) {
		return false
	}
	w.now = w.now.Add(time.Hour)
	return true
}

// loseTwoNodes powers off the nodes of Pods n and n+1 for 5 s while the operator is running. That is longer than the
// replaceAfterNodeLoss of 3 s in the random worlds. The node of Pod n then comes back.
func (w *world) loseTwoNodes(n int) bool {
	const iterations = 5
	runs := func(n int) bool { return w.pods[n] != nil && !w.claims[n].isLost() }
	if w.serving == nil || !runs(n) || !runs(n+1) {
		return false
	}

	first := w.claims[n]
	w.togglePower(n)
	w.togglePower(n + 1)
	for range iterations {
		w.tick()
		w.reconcile()
	}
	first.nodeLostAt = time.Time{}
	return true
}

// observeNodes adds to s how long the operator has waited for lost nodes, as package observe does. It also counts that
// time independently, for mayGiveUpNode.
func (w *world) observeNodes(s *snapshot) {
	for n, c := range w.claims {
		if c != nil && c.isLost() {
			if w.serving != nil && w.serving.leader != "" {
				c.missedIterations++
			}
			s.missedIterations[n] = c.missedIterations
		} else {
			s.missedIterations[n] = 0
		}
	}

	w.absences = w.absences.Record(s.seen, w.now, time.Second)
}

// mayGiveUpNode reports whether the operator may replace the named member: it must have observed a quorum without the
// member for as long as the spec requires. One iteration is one second.
func (s *snapshot) mayGiveUpNode(name string) bool {
	missed := time.Duration(s.missedIterations[s.want.Ordinal(name)]) * time.Second
	return s.want.ReplaceAfterNodeLoss > 0 && missed >= s.want.ReplaceAfterNodeLoss
}

// isLost reports whether the volume's node is powered off.
func (c *claimState) isLost() bool { return !c.nodeLostAt.IsZero() }
