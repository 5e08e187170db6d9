package runner

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

// ApplierStatus says how long the applier has been working on its current iteration. Times are counted in ticks, so a
// pause of the whole process does not count.
type ApplierStatus struct {
	// Busy is the time since the iteration began or last applied an entry; 0 between iterations.
	Busy time.Duration
	// Stalled is the last part of Busy, in which the store has written nothing and has not waited for disk space.
	Stalled time.Duration
	// Replaying says that the store lacks entries that were in the log when the member started.
	Replaying bool
}

// applierWatch measures the applier's iterations.
type applierWatch struct {
	edges atomic.Uint64 // beginnings and ends of iterations: odd during an iteration

	// Only the main loop uses these.
	lastAtStart raft.Index
	seenEdges   uint64
	seenApplied uint64
	seenWork    uint64
}

// watchApplier updates the ApplierStatus. The main loop calls it at every tick.
func (r *Runner) watchApplier() {
	w, s := &r.applierWatch, &r.state.Applier
	edges := w.edges.Load()
	applied := r.disk.Store.Applied().Index
	work := r.disk.Store.Work()

	s.Busy += r.cfg.TickInterval
	s.Stalled += r.cfg.TickInterval
	s.Replaying = raft.Index(applied) < w.lastAtStart
	if edges%2 == 0 || edges != w.seenEdges || applied != w.seenApplied {
		s.Busy, s.Stalled = 0, 0
	}
	if work != w.seenWork {
		s.Stalled = 0
	}

	w.seenEdges = edges
	w.seenApplied = applied
	w.seenWork = work
}

// watched runs one iteration of the applier.
func watched[T any](r *Runner, iterate func() (T, error)) (T, error) {
	if r.cfg.OnApply != nil {
		r.cfg.OnApply(true)
		defer r.cfg.OnApply(false)
	}

	r.applierWatch.edges.Add(1)
	defer r.applierWatch.edges.Add(1)
	return iterate()
}
