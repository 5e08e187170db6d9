package plan

import "time"

// node returns the node of a volume. Each has its own.
func (c *claimState) node() string { return "of-" + c.uid }

// confirmsStop reports whether Kubernetes removes a deleted Pod on the node of a volume.
func (c *claimState) confirmsStop() bool { return c.outOfService || !(c.isLost() || c.beyondPartition) }

// togglePower powers the node of a Pod off, or on again.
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

// cutPower lets an hour pass in which nothing runs, not even the operator. The node of one Pod stays off.
func (w *world) cutPower(n int) bool {
	if w.pods[n] == nil || w.claims[n].isLost() || !w.togglePower(n) {
		return false
	}
	w.now = w.now.Add(time.Hour)
	return true
}

// loseTwoNodes powers two nodes off while the operator runs, for longer than any random world waits. One comes back.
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
		w.operate(false)
	}
	first.nodeLostAt = time.Time{}
	return true
}

// observeNodes adds to a snapshot what package observe derives from lost nodes.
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

// mayGiveUpNode reports whether the operator has seen a quorum without a member for as long as the spec says, at one
// iteration a second.
func (s *snapshot) mayGiveUpNode(name string) bool {
	missed := time.Duration(s.missedIterations[s.want.Ordinal(name)]) * time.Second
	return s.want.ReplaceAfterNodeLoss > 0 && missed >= s.want.ReplaceAfterNodeLoss
}
