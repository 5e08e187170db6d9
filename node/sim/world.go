package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// Virtual time is in microseconds since the start of the run.
const (
	millisecond = 1000
	second      = 1000 * millisecond
	// tick is the length of a member's tick: its heartbeat interval.
	tick = 50 * millisecond
)

// event is a scheduled function.
type event struct {
	at int64
	do func()
}

// World is one simulated cluster: its hosts, its network, and the event queue that advances virtual time. All
// randomness comes from the seed.
type World struct {
	seed       uint64
	rng        *rand.Rand
	plan       FaultPlan
	now        int64
	scheduled  int64
	queue      []event // sorted by descending time, so the next event is the last element
	noFaults   bool    // no faults are injected, during bootstrap and in the recovery phase
	healed     bool    // the recovery phase has begun
	finalizing bool    // a command that raises the cluster version was proposed

	hosts   []*host // all hosts ever created; hosts[i] has member ID i+1
	net     network
	checker stateChecker
	clocks  wallClocks
	// emit receives the lines of the trace; it may be nil.
	emit func(string)
	// Faults counts the faults and other notable events that occurred, by name. The tests use it to measure coverage.
	Faults  map[string]int
	leases  map[int64]*heldLease
	watched map[kv.Revision][]byte // the encoded events that watchers have received
	failed  error
}

func newWorld(seed uint64, plan FaultPlan, report func(string)) *World {
	w := &World{
		seed:    seed,
		rng:     rand.New(rand.NewPCG(seed, 0x5eed)),
		plan:    plan,
		emit:    report,
		Faults:  map[string]int{},
		leases:  map[int64]*heldLease{},
		watched: map[kv.Revision][]byte{},
	}
	w.net = network{w: w, links: map[link]*linkState{}}
	w.checker = newStateChecker(w)
	return w
}

// after schedules a function after a delay in microseconds. Functions at the same time run in the order in which they
// were scheduled.
func (w *World) after(delay int64, do func()) {
	w.scheduled++
	e := event{at: w.now + max(delay, 0), do: do}
	i, _ := slices.BinarySearchFunc(w.queue, e, func(other, e event) int { return cmp.Compare(e.at, other.at) })
	w.queue = slices.Insert(w.queue, i, e)
}

// injectAfter schedules a fault. The fault is dropped if the chaos phase is over by then, because nothing would heal it
// afterwards.
func (w *World) injectAfter(delay int64, inject func()) {
	w.after(delay, func() {
		if !w.noFaults {
			inject()
		}
	})
}

// maybeInject schedules a fault at a random time within the next within microseconds, with a probability of perMillion
// in a million.
func (w *World) maybeInject(perMillion int, within int64, inject func()) {
	if !w.noFaults && w.chance(perMillion) {
		w.injectAfter(w.between(0, within), inject)
	}
}

// runUntil processes events until the virtual time end, or until holds returns true. holds may be nil. It returns false
// if the condition never held.
func (w *World) runUntil(end int64, holds func() bool) bool {
	for w.failed == nil && len(w.queue) > 0 {
		next := len(w.queue) - 1
		e := w.queue[next]
		if e.at > end {
			break
		}
		w.queue = slices.Delete(w.queue, next, next+1)

		w.now = e.at
		e.do()
		if holds != nil && holds() {
			return true
		}
	}

	w.now = max(w.now, end)
	return holds == nil || holds()
}

// fail ends the run. Only the first failure is kept.
func (w *World) fail(format string, args ...any) {
	if w.failed == nil {
		w.failed = fmt.Errorf("seed %d at %d.%06ds: %w",
			w.seed, w.now/second, w.now%second, fmt.Errorf(format, args...))
	}
}

// chance returns true with a probability of perMillion in a million.
func (w *World) chance(perMillion int) bool { return w.rng.IntN(1_000_000) < perMillion }

// between returns a random number in [lo, hi].
func (w *World) between(lo, hi int64) int64 { return lo + w.rng.Int64N(hi-lo+1) }

// pick returns a random element of a list that is not empty.
func pick[T any](w *World, from []T) T { return from[w.rng.IntN(len(from))] }

// count increments the coverage counter for a fault or other notable event.
func (w *World) count(name string) { w.Faults[name]++ }

// trace writes a trace line for the given member, or for the whole world if member is 0.
func (w *World) trace(member raft.MemberID, format string, args ...any) {
	if w.emit == nil {
		return
	}
	who := "world"
	if member != 0 {
		who = fmt.Sprintf("m%d", member)
	}
	w.emit(fmt.Sprintf("%5d.%06d  %-5s  %s", w.now/second, w.now%second, who, fmt.Sprintf(format, args...)))
}

// host returns the host of a member.
func (w *World) host(id raft.MemberID) *host { return w.hosts[id-1] }

// runningHosts returns the running hosts, in order.
func (w *World) runningHosts() []*host { return w.selectHosts((*host).up) }

// selectHosts returns the hosts that meet a condition, in order.
func (w *World) selectHosts(meets func(*host) bool) []*host {
	var found []*host
	for _, h := range w.hosts {
		if meets(h) {
			found = append(found, h)
		}
	}
	return found
}

// leader returns the running leader of the highest term, or nil.
func (w *World) leader() *host {
	var best *host
	for _, h := range w.runningHosts() {
		if !h.leads() {
			continue
		}
		if best == nil || h.replica.BasicStatus().Term > best.replica.BasicStatus().Term {
			best = h
		}
	}
	return best
}

// leads reports whether a running host considers itself the leader.
func (h *host) leads() bool { return h.replica.BasicStatus().Role == raft.RoleLeader }
