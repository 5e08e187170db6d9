package watch

import (
	"math"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
)

// A compaction must not cancel a watcher that keeps up. However, some events are read from the store a moment after
// they were published, for example when the queue holds only a placeholder (a Large) for a big revision:
//
//	revision 7    deletes 600 keys    the watcher's queue gets a Large
//	revision 8    a put
//	compact 8                         GC purges revision 7 before the sender has read it
//
// Publish therefore opens a snapshot of the store at each compaction, before garbage collection (GC) runs. Because an
// open snapshot prevents disk space from being freed, it is closed as soon as no watcher can need it. At the latest, it
// is closed after keptTicks calls of Hub.Tick (about one per second), or when there are more than maxKeptViews.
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
// updated.
func (h *Hub) keepHistory(c kv.Changes) {
	before := h.compacted()
	if c.Compacted <= before || c.Switched {
		return
	}
	if h.opts.LowOnSpace != nil && h.opts.LowOnSpace() {
		return
	}

	v := &keptView{History: h.opts.History(), compaction: c.Compacted, tick: h.ticks.Load()}
	v.Uncompact(before)
	v.refs.Store(1)

	h.mu.Lock()
	h.mu.kept = append(h.mu.kept, v)
	h.mu.Unlock()

	// Close the snapshots that exceed the limits.
	h.closeKept(0)
	wake(h.notify)
}

// KeepsHistory reports whether the hub holds snapshots that keep compacted history on disk.
func (h *Hub) KeepsHistory() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.mu.kept) > 0
}

// closeKept closes the snapshots for compactions at or below upTo, and any snapshots that exceed keptTicks or
// maxKeptViews. If the hub is closed, it closes all of them.
func (h *Hub) closeKept(upTo kv.Revision) {
	h.mu.Lock()
	var unused []*keptView
	for i, v := range h.mu.kept {
		withinBounds := h.ticks.Load()-v.tick <= keptTicks && len(h.mu.kept)-i <= maxKeptViews
		if v.compaction > upTo && withinBounds && !h.mu.closed {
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

// releaseHistory closes the snapshots that no watcher can need.
func (p *pump) releaseHistory() {
	h := p.hub
	switch {
	case h.watchers.Load() == 0:
		h.closeKept(math.MaxInt64)
	case h.behind.Load() == 0 && h.inStore.Load() == 0:
		// A watcher that was created during this iteration may need revisions that were compacted after the iteration
		// began, so the snapshots of those compactions stay open.
		h.closeKept(min(p.synced.revision, p.compacted))
	default:
		// Some watcher may still need any of them. Close only those that exceed the limits.
		h.closeKept(0)
	}
}

// history returns a snapshot for reading from the revision from, or from as close to it as possible. If from is
// compacted, the result may be a kept snapshot, which has no revisions written after that compaction.
func (h *Hub) history(from kv.Revision) History {
	// A compaction happens in three steps: it becomes visible in the store, Publish keeps a snapshot, and then GC runs.
	// To be safe at every step, open a new view first, and look for a kept snapshot second. If there is none yet, GC
	// cannot have run before the view was opened, so the view still has the events, and Uncompact reveals them.
	view := h.opts.History()

	h.mu.Lock()
	published := h.mu.compacted
	var kept *keptView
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
