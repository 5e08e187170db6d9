package raft

import (
	"flag"
	"fmt"
	"testing"

	"raftsman.dev/hack/seeds"
)

// A longer run: go test ./node/raft -run TestChaos -args -chaos.from=1000 -chaos.seeds=20000
var (
	chaosFrom  = flag.Uint64("chaos.from", 0, "first seed of TestChaos")
	chaosSeeds = flag.Uint64("chaos.seeds", uint64(seeds.Count(300)), "number of seeds of TestChaos")
)

// TestChaos runs seeded clusters with message loss, duplication, reordering, partitions, crashes that lose unsynced
// data, membership changes, transfers, reads and compactions. Then it removes all faults and checks that the cluster
// converges. The world checks election safety, leader completeness, log matching, state machine safety and linearizable
// read indexes all the time.
func TestChaos(t *testing.T) {
	var damaged, repaired damageCount
	for seed := *chaosFrom; seed < *chaosFrom+*chaosSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := chaos(t, seed)
			damaged.add(w.damaged)
			repaired.add(w.repaired)
		})
	}

	t.Logf("damaged: %+v; restored: %+v", damaged, repaired)
	if *chaosSeeds >= 200 && (repaired.entries < 100 || repaired.stores < 10) {
		t.Errorf("too little damage: of %+v damaged, %+v were restored by peers", damaged, repaired)
	}
}

func chaos(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed, 3+int(seed%3))
	if seed%2 == 0 {
		w.keepEntries = 8
	}

	for id := len(w.ids) + 1; id <= 7; id++ {
		w.add(MemberID(id), Restored{})
	}

	for step := range 3000 {
		w.chaosStep(step)
		if step%100 == 0 {
			w.checkLogMatching()
		}
	}

	w.heal()
	w.settle(200)
	w.checkConverged()
	return w
}

// chaosStep does one random action. The rate of faults changes every 150 steps: without faults the cluster works, with
// some it is disturbed now and then, and with many it hardly ever has a quorum.
func (w *world) chaosStep(step int) {
	if step%150 == 0 {
		w.faultRate = []int{0, 1, 2, 10}[w.rng.IntN(4)]
		if w.faultRate == 0 {
			w.heal()
		}
	}

	n := w.nodes[w.ids[w.rng.IntN(len(w.ids))]]
	if w.rng.IntN(1000) < 6*w.faultRate {
		w.fault(n)
		return
	}

	dice := w.rng.IntN(100)
	switch {
	case !n.up:
		if dice < 20 {
			w.start(n.id)
		}
	case dice < 52:
		for range 1 + w.rng.IntN(4) {
			w.deliverRandom()
		}
	case dice < 67:
		w.syncRandom()
	case dice < 69:
		if len(w.streams) > 0 {
			w.endStream(w.rng.IntN(len(w.streams)), w.rng.IntN(3) > 0)
		}
	case dice < 74:
		n.core.Tick()
		w.drain(n)
	case dice < 78:
		for _, id := range w.ids {
			if m := w.nodes[id]; m.up {
				m.core.Tick()
				w.drain(m)
			}
		}
	case dice < 92:
		w.propose(n, fmt.Sprintf("%d:%d", n.id, step))
	case dice < 98:
		w.read(n)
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
	w.deliver(w.rng.IntN(reach))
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

// request requests a membership change, a transfer, or nothing.
func (w *world) request(n *node) {
	switch w.rng.IntN(8) {
	case 0, 1:
		w.randomChange()
	case 2:
		if l := w.leader(); l != nil {
			n = l
		}
		w.nextRef++
		w.input(n, func(core *Core) { core.Transfer(w.nextRef, 0) })
	}
}

// fault injects a fault, or removes the faults of one member.
func (w *world) fault(n *node) {
	other := w.ids[w.rng.IntN(len(w.ids))]
	dice := w.rng.IntN(100)
	switch {
	case dice < 25: // duplicate a message
		if len(w.inflight) > 0 {
			w.inflight = append(w.inflight, w.inflight[w.rng.IntN(len(w.inflight))])
		}
	case dice < 55: // lose one
		if len(w.inflight) > 0 {
			i := w.rng.IntN(len(w.inflight))
			w.inflight = append(w.inflight[:i], w.inflight[i+1:]...)
		}
	case dice < 65:
		w.powerFails(n)
	case dice < 72:
		w.isolate(n.id, true)
	case dice < 76: // one direction of one link
		w.cut[[2]MemberID{n.id, other}] = true
	case dice < 80:
		n.hung = !n.hung
	case dice < 83:
		if n.up {
			w.input(n, func(core *Core) { core.Unreachable(other) })
		}
	case dice < 86: // true or false
		if n.up {
			w.input(n, func(core *Core) { core.PeerStopped(other) })
		}
	default:
		n.hung = false
		w.isolate(n.id, false)
	}
}

// powerFails stops a member. Some of the batches that its disk had not acknowledged may have been written, and the last
// one in part. Its store may have lost applied entries that were not flushed.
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

	if n.applied > n.disk.LogStart.Position.Index {
		n.applied -= Index(w.rng.IntN(int(n.applied-n.disk.LogStart.Position.Index) + 1))
	}

	w.crash(n.id)
	if w.rng.IntN(3) == 0 {
		w.damage(n)
	}
}

// heal removes all network faults, lets all disks answer and starts all members.
func (w *world) heal() {
	clear(w.cut)
	w.connect()
	for _, id := range w.ids {
		w.nodes[id].hung = false
		if !w.nodes[id].up {
			w.start(id)
		}
	}
}

// randomChange requests additions, promotions and removals at once from the leader.
func (w *world) randomChange() {
	n := w.leader()
	if n == nil {
		return
	}

	in := n.core.Membership()
	var c Change
	for _, id := range w.ids {
		m, ok := in.Find(id)
		dice := w.rng.IntN(6)
		switch {
		case !ok && dice == 0 && w.nodes[id].core.BasicStatus().Last == 0:
			c.AddLearners = append(c.AddLearners, Member{ID: id, Name: fmt.Sprint("m", id)})
		case ok && m.Suffrage == SuffrageLearner && dice < 4:
			c.Promote = append(c.Promote, id)
		case ok && m.Suffrage == SuffrageVoter && dice == 0 && len(in.Members) > 3:
			c.Remove = append(c.Remove, id)
		}
	}

	w.change(n, c)
}

// checkConverged checks that there is one leader, and that all its members hold and have applied the same log.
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
			w.t.Fatalf("member %v applied %d of %d:\n%s", x.ID, got, len(w.committed), w.dump())
		}
	}
}

func (w *world) dump() string {
	s := ""
	for _, id := range w.ids {
		n := w.nodes[id]
		s += fmt.Sprintf("%v up=%v boot=%d applied=%d %+v\n", id, n.up, n.boot, n.applied, n.core.Status())
	}
	return s
}
