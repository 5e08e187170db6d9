package watch

import (
	"math"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// A compaction must not cancel a watcher that keeps up. However, even such a watcher may have to read events from the
// store. For a big revision, its queue holds only a placeholder (a Large), and the goroutine that sends to the client
// reads the events a moment later:
//
//	revision 7    deletes 600 keys    the watcher's queue gets a Large
//	revision 8    a put
//	compact 8                         GC purges revision 7 before the sender has read it
//
// At each compaction, the store calls Hub.Publish before garbage collection (GC) runs. Publish therefore opens a
// snapshot of the store, called a kept view. A compaction only raises the oldest readable revision, and GC removes the
// data later. History.Uncompact lowers that revision again within one snapshot, so a snapshot from before GC can still
// read everything.
//
// An open snapshot prevents disk space from being freed, so it is closed as soon as no watcher can need it. At the
// latest, it is closed after keptTicks calls of Hub.Tick (about one per second), or when there are more than
// maxKeptViews.
const (
	keptTicks    = 10
	maxKeptViews = 64
)

// keptView is a reference-counted snapshot that preserves the history which one compaction removes.
type keptView struct {
	History
	compaction kv.Revision
	tick       int64 // Hub.ticks when it was opened
	refs       atomic.Int32
}

// Close drops one reference, and closes the snapshot if it was the last.
func (v *keptView) Close() error {
	if v.refs.Add(-1) > 0 {
		return nil
	}
	return v.History.Close()
}

// keepHistory opens a snapshot if the batch c contains a compaction. It must be called before Hub.mu.compacted is
// updated. It keeps nothing if disk space is low, or if the store was replaced by another member's state (c.Switched),
// in which case the old history is already gone.
func (h *Hub) keepHistory(c kv.Changes) {
	before := h.compacted()
	if c.Compacted <= before || c.Switched {
		return
	}
	if h.opts.LowOnSpace != nil && h.opts.LowOnSpace() {
		return
	}

	v := &keptView{History: h.opts.History(), compaction: c.Compacted, tick: h.ticks.Load()}
	// The snapshot already reflects the compaction, but GC has not run yet. Uncompact makes the revisions from the
	// previous compaction onward readable again.
	v.Uncompact(before)
	v.refs.Store(1)

	h.mu.Lock()
	h.mu.kept = append(h.mu.kept, v)
	h.mu.Unlock()

	h.closeKept(onlyExpired)
	wait.Wake(h.notify)
}

// KeepsHistory reports whether the hub holds snapshots that keep compacted history on disk.
func (h *Hub) KeepsHistory() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.mu.kept) > 0
}

// onlyExpired makes closeKept close only the snapshots that exceed the limits, because no compaction is at or below it.
const onlyExpired kv.Revision = 0

// closeKept closes the snapshots for compactions at or below upTo, and any snapshots that exceed keptTicks or
// maxKeptViews. If the hub is closed, it closes all of them.
func (h *Hub) closeKept(upTo kv.Revision) {
	h.mu.Lock()
	// The list is sorted from oldest to newest, so the snapshots to close are a prefix of it.
	var unused []*keptView
	for i, v := range h.mu.kept {
		stillNeeded := v.compaction > upTo && !h.mu.closed
		tooOld := h.ticks.Load()-v.tick > keptTicks
		tooMany := len(h.mu.kept)-i > maxKeptViews
		if stillNeeded && !tooOld && !tooMany {
			break
		}
		unused = append(unused, v)
	}
	h.mu.kept = slices.Delete(h.mu.kept, 0, len(unused))
	h.mu.Unlock()

	for _, v := range unused {
		_ = v.Close() // reads have already reported their own errors
	}
}

// releaseHistory closes the snapshots that no watcher can need. It runs in each iteration of the pump, the goroutine
// that distributes events to the watchers' queues.
func (p *pump) releaseHistory() {
	h := p.hub
	switch {
	case h.watchers.Load() == 0:
		h.closeKept(math.MaxInt64)
	case h.behind.Load() == 0 && h.inStore.Load() == 0:
		// No watcher is catching up (behind), and no queued item has to be read from the store (inStore). The snapshot
		// of a compaction at revision 8 must still stay open in two cases:
		//
		//   - The pump has only distributed the events up to 6 (p.synced.revision), and still has to read 7.
		//   - The compaction happened after this iteration began, so p.compacted is still below 8. A watcher that was
		//     created just before it is not counted as behind yet.
		h.closeKept(min(p.synced.revision, p.compacted))
	default:
		h.closeKept(onlyExpired) // some watcher may still need any of them
	}
}

// history returns a snapshot for reading events from the revision from onward. If that revision is no longer readable,
// the snapshot starts as early as possible. The result may be a kept snapshot, which ends at the time of its compaction
// and so lacks the newest revisions. The caller must close it.
func (h *Hub) history(from kv.Revision) History {
	// A compaction happens in three steps: it becomes visible in the store, Publish keeps a snapshot, and then GC runs.
	// To be safe at every step, open a new view first, and look for a kept snapshot second. If there is none yet, GC
	// cannot have run before the view was opened, so the view still has the events, and Uncompact reveals them.
	view := h.opts.History()

	h.mu.Lock()
	published := h.mu.compacted
	var kept *keptView
	// Each kept snapshot holds the history before its compaction. With compactions at 8 and 20, revision 5 needs the
	// first snapshot, revision 12 the second, and revision 25 neither.
	if i := slices.IndexFunc(h.mu.kept, func(v *keptView) bool { return from < v.compaction }); i >= 0 {
		kept = h.mu.kept[i]
		kept.refs.Add(1)
	}
	h.mu.Unlock()

	if kept != nil {
		_ = view.Close() // nothing was read from it
		return kept
	}
	view.Uncompact(published)
	return view
}

// compacted returns the published compact revision.
func (h *Hub) compacted() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.compacted
}

// oldestReadable returns the oldest revision whose events Hub.history can still read.
func (h *Hub) oldestReadable() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.mu.kept) > 0 {
		return h.mu.kept[0].Compacted()
	}
	return h.mu.compacted
}
