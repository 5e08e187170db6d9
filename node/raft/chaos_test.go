package raft

import (
	"fmt"
	"maps"
	"slices"
	"testing"
)

// This file is the random workload and fault injector behind TestChaos (see rules_test.go). It drives a world, which is
// an in-memory cluster of cores (see world_test.go). There are two oracles. The world checks every step against the
// Raft safety rules, and at the end of a run checkConverged checks that the cluster works again once all faults are
// gone.
//
// Actions are selected by a random roll in [0, 100), so the gap between two thresholds is an action's share in percent.
// The shares are not critical: TestChaos fails if they no longer exercise every rule.

// Chaos runs one seed of TestChaos. It returns coverage counters: how often the run exercised each safety rule and each
// documented departure from the thesis, and how many damaged entries and stores were repaired.
func Chaos(t *testing.T, seed uint64) (reached map[string]int) {
	// The seed selects the number of voters and how far the logs are compacted (0: never).
	w := newWorld(t, seed, []int{3, 4, 5, 3, 5, 3, 1}[seed%7])
	w.keepEntries = []Index{0, 2, 8, 8}[seed%4]

	// Empty members fill the world up to seven. randomChange can add them to the cluster.
	for id := len(w.ids) + 1; id <= 7; id++ {
		w.add(MemberID(id), Restored{})
	}

	// The chaos phase.
	w.batching = seed%3 != 0
	for step := range 3000 {
		w.chaosStep(step)
	}

	// The recovery phase: 200 ticks without faults.
	w.batching = false
	w.heal()
	w.settle(200)
	w.checkConverged()

	reached = w.rules.Reached()
	reached["lost entry restored"] = w.repaired.entries
	reached["lost store restored"] = w.repaired.stores
	return reached
}

// chaosStep performs one random action. The fault rate changes every 150 steps, so that a run includes healthy phases,
// phases with occasional faults, and phases that hardly ever have a quorum. In each phase, half of the faults are of
// one kind, because repeating a fault reaches states that a random mix does not.
func (w *world) chaosStep(step int) {
	if step%150 == 0 {
		w.faultRate = []int{0, 1, 2, 5, 10}[w.rng.IntN(5)]
		w.commonFault = w.rng.IntN(100)
		if w.faultRate == 0 || w.rng.IntN(3) == 0 {
			w.heal()
		}
	}

	n := w.nodes[w.ids[w.rng.IntN(len(w.ids))]]
	// Up to 6% of the steps are faults. They hit the leader more often than the other members.
	if w.rng.IntN(1000) < 6*w.faultRate {
		if l := w.leader(); l != nil && w.rng.IntN(3) == 0 {
			n = l
		}
		w.fault(n, []int{w.commonFault, w.rng.IntN(100)}[w.rng.IntN(2)])
		return
	}

	roll := w.rng.IntN(100)
	switch {
	case !n.up:
		if roll < 20 {
			w.start(n.id)
		}
	case roll < 52:
		for range 1 + w.rng.IntN(4) {
			w.deliverRandom()
		}
	case roll < 67:
		w.syncRandom()
	case roll < 69:
		if len(w.streams) > 0 {
			stream := w.rng.IntN(len(w.streams))
			arrives := w.rng.IntN(3) > 0
			w.endStream(stream, arrives)
		}
	case roll < 74: // one member's clock advances
		n.core.Tick()
		w.drain(n)
	case roll < 78: // all clocks advance
		for _, id := range w.ids {
			if m := w.nodes[id]; m.up {
				m.core.Tick()
				w.drain(m)
			}
		}
	case roll < 92:
		w.propose(n, fmt.Sprintf("%d:%d", n.id, step))
	case roll < 95:
		n.reads++
		w.readWithRef(n, uint64(n.id)<<32|n.reads) // each incarnation uses the same refs again, as a real member does
	case roll < 98:
		w.deliverAgain()
	default:
		w.request(n)
	}
}

// deliverRandom delivers a random message, in most cases one of the oldest.
func (w *world) deliverRandom() {
	if len(w.inflight) == 0 {
		return
	}
	reach := len(w.inflight)
	if w.rng.IntN(10) > 0 {
		reach = min(reach, 1+w.rng.IntN(8))
	}

	i := w.rng.IntN(reach)
	of := kind(w.inflight[i].Body)
	w.delivered[of] = append(w.delivered[of], w.inflight[i])
	w.deliver(i)
}

// deliverAgain delivers a very late duplicate of a message. It picks the message type first, because rare types such as
// votes would otherwise hardly ever be chosen.
func (w *world) deliverAgain() {
	kinds := slices.Sorted(maps.Keys(w.delivered))
	if len(kinds) == 0 {
		return
	}

	past := w.delivered[kinds[w.rng.IntN(len(kinds))]]
	age := w.rng.IntN(min(len(past), 50))
	w.inflight = append(w.inflight, past[len(past)-1-age])
	w.deliver(len(w.inflight) - 1)
}

// syncRandom lets one of the disks with queued batches acknowledge some or all of them.
func (w *world) syncRandom() {
	var busy []*node
	for _, id := range w.ids {
		if n := w.nodes[id]; n.up && !n.hung && len(n.queue) > 0 {
			busy = append(busy, n)
		}
	}
	if len(busy) > 0 {
		n := busy[w.rng.IntN(len(busy))]
		w.sync(n, 1+w.rng.IntN(len(n.queue)))
	}
}

// request issues a membership change or a leadership transfer, or asks n to confirm assignments.
func (w *world) request(n *node) {
	switch w.rng.IntN(5) {
	case 0, 1:
		w.randomChange()
	case 2:
		if l := w.leader(); l != nil {
			n = l
		}
		w.nextRef++
		w.input(n, func(core *Core) { core.Transfer(w.nextRef, 0) })
	default:
		w.pollAssignments(n)
	}
}

// fault injects a fault on n, or heals n. The action is selected by roll, a number in [0, 100).
func (w *world) fault(n *node, roll int) {
	other := w.ids[w.rng.IntN(len(w.ids))]
	// report passes an input to n, unless n is down.
	report := func(pass func(*Core)) {
		if n.up {
			w.input(n, pass)
		}
	}

	switch {
	case roll < 5: // duplicate a message
		if len(w.inflight) > 0 {
			w.inflight = append(w.inflight, w.inflight[w.rng.IntN(len(w.inflight))])
		}
	case roll < 20: // drop a message
		if len(w.inflight) > 0 {
			i := w.rng.IntN(len(w.inflight))
			w.inflight = slices.Delete(w.inflight, i, i+1)
		}
	case roll < 35:
		w.powerFails(n)
	case roll < 42: // as above, but the other members notice at once
		w.powerFails(n)
		w.reportStopped(n)
	case roll < 48:
		w.isolate(n.id, true)
	case roll < 58: // the others elect a new leader at once, while n keeps accepting entries that they never receive
		w.isolate(n.id, true)
		w.reportStopped(n)
		n.hung = w.rng.IntN(3) == 0
		for range w.rng.IntN(30) {
			report(func(core *Core) { core.Propose([]Proposal{{Payload: []byte("cut off")}}) })
		}
	case roll < 62: // cut one direction of one link
		w.cut[[2]MemberID{n.id, other}] = true
	case roll < 68: // the disk stops completing writes, or resumes
		n.hung = !n.hung
	case roll < 73: // the member's clock jumps ahead
		for range 2 * w.tuning.ElectionTicks {
			report((*Core).Tick)
		}
	case roll < 76:
		report(func(core *Core) { core.Unreachable(other) })
	case roll < 79: // the report may be false
		report(func(core *Core) { core.PeerStopped(other) })
	case roll < 83:
		report(func(core *Core) { core.ReportDelay(w.rng.IntN(2 * w.tuning.ElectionTicks)) })
	case roll < 86:
		report(func(core *Core) { core.ReportSpace(Space{Out: w.rng.IntN(2) == 0}) })
	case roll < 93: // heal the member's links
		w.isolate(n.id, false)
	default: // heal its links and its disk
		n.hung = false
		w.isolate(n.id, false)
	}
}

// reportStopped tells all other members that the given member's process has exited, even if it has not.
func (w *world) reportStopped(stopped *node) {
	for _, id := range w.ids {
		if n := w.nodes[id]; n.up && n != stopped {
			w.input(n, func(core *Core) { core.PeerStopped(stopped.id) })
		}
	}

	// All other members campaign now. Drop some vote requests, because two members can both pass the pre-vote only if
	// they miss each other's requests.
	w.inflight = slices.DeleteFunc(w.inflight, func(m Message) bool {
		_, isRequest := m.Body.(VoteRequest)
		return isRequest && w.rng.IntN(3) == 0
	})
}

// powerFails simulates a power failure on n. A random prefix of its unacknowledged batches reaches the disk, the last
// of them only partially. The store may lose applied entries that were not flushed. Half of the power failures also
// damage entries or the store (see world.damage).
func (w *world) powerFails(n *node) {
	if !n.up {
		return
	}

	for range w.rng.IntN(len(n.queue) + 1) {
		n.write(n.queue[0].batch)
		n.queue = n.queue[1:]
	}

	if len(n.queue) > 0 {
		torn := n.queue[0].batch
		torn.Entries = torn.Entries[:w.rng.IntN(len(torn.Entries)+1)]
		torn.Repairs = nil
		n.write(torn)
	}

	// The store falls back to any index since the log's start.
	if n.applied > n.disk.LogStart.Position.Index {
		n.applied -= Index(w.rng.IntN(int(n.applied-n.disk.LogStart.Position.Index) + 1))
	}

	w.crash(n.id)
	if w.rng.IntN(2) == 0 {
		w.damage(n)
	}
}

// heal removes all faults of the network and the disks, and starts all members.
func (w *world) heal() {
	clear(w.cut)
	w.connect()
	for _, id := range w.ids {
		n := w.nodes[id]
		n.hung = false
		if !n.up {
			w.start(id)
		}
		w.input(n, func(core *Core) { core.ReportDelay(0) })
		w.input(n, func(core *Core) { core.ReportSpace(Space{}) })
	}
}

// randomChange asks the leader for a random combination of additions, assignments, promotions and removals.
func (w *world) randomChange() {
	n := w.leader()
	if n == nil {
		return
	}

	in := n.core.Membership()
	var c Change
	for _, id := range w.ids {
		m, ok := in.Find(id)
		roll := w.rng.IntN(6)
		switch {
		// Only a member with an empty log is added. Those with an even ID are added in advance, so they need an
		// assignment, which gives the ID to a data directory, before they can be promoted.
		case !ok && roll == 0 && w.nodes[id].core.BasicStatus().Last == 0:
			c.AddLearners = append(c.AddLearners, Member{ID: id, Name: fmt.Sprint("m", id), Unassigned: id%2 == 0})
		case m.Unassigned, m.Assignee != 0 && roll == 5: // the leader must reject a second assignment
			// The assignee is a made-up directory ID that differs from all member IDs.
			c.Assignments = append(c.Assignments, Assignment{ID: id, Assignee: 100*id + MemberID(roll)})
		case ok && m.Suffrage == SuffrageLearner && roll < 4:
			c.Promote = append(c.Promote, id)
		case ok && m.Suffrage == SuffrageVoter && roll == 0 && len(in.Members) > 3:
			c.Remove = append(c.Remove, id)
		}
	}

	w.change(n, c)
}

// pollAssignments asks n to confirm each assignment in its membership, as the assignee would.
func (w *world) pollAssignments(n *node) {
	for _, x := range n.core.Membership().Members {
		if n.core.Answer(x.Assignee, Question{Report: ReportAssigned}).Verdict == VerdictYes {
			w.rules.ConfirmedAssignment(n.id, x.ID, x.Assignee)
		}
	}
}

// checkConverged checks that the healed cluster has a leader, commits writes and grants reads, and that all members
// have applied the whole log.
func (w *world) checkConverged() {
	l := w.leader()
	if l == nil {
		w.t.Fatalf("no leader after healing:\n%s", w.dump())
	}

	in := l.core.Membership()
	if in.Joint() {
		w.t.Fatalf("still joint after healing: %v", in)
	}

	before := len(w.committed)
	w.propose(l, "after healing")
	ref := w.read(w.nodes[in.Members[0].ID])
	w.settle(5)
	if len(w.committed) <= before {
		w.t.Fatalf("nothing is committed after healing:\n%s", w.dump())
	}
	if _, ok := w.granted[ref]; !ok {
		w.t.Fatalf("read %d is not granted after healing (refused: %v):\n%s", ref, w.refused[ref], w.dump())
	}

	for _, x := range in.Members {
		if got := w.nodes[x.ID].applied; got != Index(len(w.committed)) {
			w.t.Fatalf("member %v: applied index = %d, want %d:\n%s", x.ID, got, len(w.committed), w.dump())
		}
	}
}

// dump formats the state of all members for a failure message.
func (w *world) dump() string {
	s := ""
	for _, id := range w.ids {
		n := w.nodes[id]
		s += fmt.Sprintf("%v up=%v incarnation=%d applied=%d %+v\n",
			id, n.up, n.incarnation, n.applied, n.core.Status())
	}
	return s
}
