package runner

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

// This file detects a stuck applier. At every tick, the main loop checks whether the applier goroutine has made
// progress, and publishes the result in Status.Applier.

// ApplierStatus reports how long the applier has been working on its current iteration. Durations are counted in ticks,
// so that a pause of the whole process does not count.
type ApplierStatus struct {
	// Busy is the time since the iteration started or last applied an entry. It is 0 between iterations.
	Busy time.Duration
	// Stalled is the most recent part of Busy, during which the store has neither written anything nor waited for disk
	// space.
	Stalled time.Duration
	// Replaying is true while the store has not yet applied all entries that were in the log at startup.
	Replaying bool
}

// applierWatch measures the applier's iterations.
type applierWatch struct {
	edges atomic.Uint64 // incremented when an iteration starts and ends, so it is odd during one

	// Only the main loop uses these fields. lastAtStart is the last log index at startup, and the others are the values
	// seen at the previous tick.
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
	// The applier is idle, is in a new iteration, or has applied an entry since the previous tick.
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

// watched runs one applier iteration, and records its start and end for watchApplier and Config.OnApply.
func watched[T any](r *Runner, iterate func() (T, error)) (T, error) {
	if r.cfg.OnApply != nil {
		r.cfg.OnApply(true)
		defer r.cfg.OnApply(false)
	}

	r.applierWatch.edges.Add(1)
	defer r.applierWatch.edges.Add(1)
	return iterate()
}
