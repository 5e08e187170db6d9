package runner

import (
	"sync/atomic"
	"time"

	"raftsman.dev/node/raft"
)

// ApplierStatus says how long the applier has been working on its current turn. Times are counted in ticks, so a pause
// of the whole process does not count.
type ApplierStatus struct {
	// Busy is the time since the turn began or last applied an entry; 0 between turns.
	Busy time.Duration
	// Stalled is the last part of Busy, in which the store has written nothing and has not waited for disk space.
	Stalled time.Duration
	// Replaying says that the store lacks entries that were in the log when the member started.
	Replaying bool
}

// applierWatch measures the applier's turns.
type applierWatch struct {
	edges atomic.Uint64 // beginnings and ends of turns: odd during a turn

	// Only the main loop uses these.
	lastAtStart raft.Index
	seenEdges   uint64
	seenApplied uint64
	seenWork    uint64
	// awaited was the commit index at awaitedSince. Both move on once it is applied.
	awaited      raft.Index
	awaitedSince time.Time
	lagging      bool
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
	r.watchLag(raft.Index(applied), time.Now())
}

// maxLag is how long a committed entry may wait for the applier before the applier counts as lagging. Every write and
// every linearizable read on this member waits as long.
const maxLag = 100 * time.Millisecond

// watchLag calls Config.OnLag when the applier begins or ceases to lag.
func (r *Runner) watchLag(applied raft.Index, now time.Time) {
	w := &r.applierWatch
	waited := now.Sub(w.awaitedSince)
	done := applied >= w.awaited
	if done {
		w.awaited, w.awaitedSince = r.state.Commit, now
	}

	// The lag ends only with an entry that was applied in time.
	lagging := applied < w.awaited && (waited > maxLag || (w.lagging && !done))
	if lagging != w.lagging && r.cfg.OnLag != nil {
		r.cfg.OnLag(lagging)
	}
	w.lagging = lagging
}

// watched runs one turn of the applier.
func watched[T any](w *applierWatch, turn func() (T, error)) (T, error) {
	w.edges.Add(1)
	defer w.edges.Add(1)
	return turn()
}
