package watch

import (
	"math"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
)

// A watcher that keeps up must not notice a compaction, although some of its events are read from the store a moment
// after they were published:
//
//	revision 7    deletes 600 keys    the watcher's queue gets a Large
//	revision 8    a put
//	compact 8                         GC purges revision 7 before the sender has read it
//
// So Publish takes a snapshot at each compaction, before GC runs. A snapshot keeps disk space from being freed. It is
// closed as soon as no watcher can need it, and otherwise at one of these bounds.
const (
	keptTicks    = 10
	maxKeptViews = 64
)

// keptView is a snapshot with the history that one compaction has made unreadable. Its readers share it.
type keptView struct {
	History
	compaction kv.Revision
	tick       int64 // Hub.ticks when it was opened
	refs       atomic.Int32
}

// Close closes the snapshot after its last reader.
func (v *keptView) Close() error {
	if v.refs.Add(-1) > 0 {
		return nil
	}
	return v.History.Close()
}

// keepHistory keeps the history that a batch compacts, if any. It must precede the update of Hub.mu.compacted.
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

	h.closeKept(0)
	wake(h.notify)
}

// KeepsHistory reports whether the hub keeps compacted history on the disk.
func (h *Hub) KeepsHistory() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.mu.kept) > 0
}

// closeKept closes the snapshots of the compactions up to a revision, and those beyond the bounds.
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
		_ = v.Close() // its readers have seen their own errors
	}
}

// releaseHistory closes the snapshots that no watcher can need.
func (p *pump) releaseHistory() {
	h := p.hub
	switch {
	case h.watchers.Load() == 0:
		h.closeKept(math.MaxInt64)
	case h.behind.Load() == 0 && h.inStore.Load() == 0:
		// A watcher that was admitted during this iteration may need what was compacted after the iteration began.
		h.closeKept(min(p.synced.revision, p.compacted))
	default:
		h.closeKept(0)
	}
}

// history opens the snapshot that reaches back furthest towards a revision. If that revision is compacted, the snapshot
// may end at the compaction.
func (h *Hub) history(from kv.Revision) History {
	// The store shows a compaction before Publish keeps a snapshot for it. This view is opened first: if that snapshot
	// is still missing below, GC had not run yet.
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

// oldestReadable returns the revision before which Hub.history has no events.
func (h *Hub) oldestReadable() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.mu.kept) > 0 {
		return h.mu.kept[0].Compacted()
	}
	return h.mu.compacted
}
