package watch

import (
	"container/heap"
	"errors"
	"slices"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// limits bound one iteration of a group (which always ends at the end of a revision), the number of catch-up groups,
// and the reserve of a stream.
type limits struct {
	events  int // read from history
	matches int // of an event and a watcher
	bytes   int
	// readers is the largest number of goroutines for the lookups of one sender, which itself is always one.
	readers int
	// catchUpGroups is how many groups may read old revisions at the same time, and separately how many may read recent
	// ones: those in the ring, and the last recentRevisions.
	catchUpGroups   int
	recentRevisions kv.Revision
	// joinDistance is how many revisions a watcher may be ahead of a catch-up group that reads from history to join it
	// instead of starting its own.
	joinDistance kv.Revision
	// joinBytes is the maximum size of a queued response with several revisions. A single revision may be larger, and
	// the sender can join such responses: see Stream.Extend.
	joinBytes int
	// reservedBytes is how many bytes of events a stream may queue even if all queues together are full.
	reservedBytes int
	// revisionBytes is how many bytes the events of one revision may take before the watchers of further events get a
	// Large. Their previous versions may take as much again.
	revisionBytes int
	// overlap is for how many watchers with a Large one event is counted.
	overlap int
	// unreadTicks is how long a response may be the first of its queue before the stream counts as unread.
	unreadTicks int64
}

// With these limits an iteration takes a few milliseconds, and new events wait that long. Other values only change the
// timing.
func defaultLimits() limits {
	return limits{
		events:          4096,
		matches:         16 << 10,
		bytes:           1 << 20,
		catchUpGroups:   4,
		recentRevisions: 1024,
		joinDistance:    4096,
		joinBytes:       64 << 10,
		reservedBytes:   16 << 10,
		revisionBytes:   4 << 20,
		overlap:         32,
		unreadTicks:     3,
	}
}

// watcherGroup is a group of watchers that have received everything up to the same revision.
type watcherGroup struct {
	revision kv.Revision // all members have received everything up to this revision
	members  set[*watcher]

	// An event is only matched with watchers that receive it. Others would cost time without ever filling their queues.
	// So each member is in the index for its filters, or in later until the group reaches its next revision.
	all, onlyPuts, onlyDeletions, nothing index
	later                                 laterWatchers
}

func (g *watcherGroup) add(w *watcher) {
	w.group = g
	g.members.add(w)
	if w.next > g.revision+1 {
		g.postpone(w)
	} else {
		g.indexOf(w).add(w)
	}
}

func (g *watcherGroup) remove(w *watcher) {
	w.group = nil
	g.members.remove(w)
	if w.bucket == nil {
		heap.Remove(&g.later, w.slot)
	} else {
		g.indexOf(w).remove(w)
	}
}

// postpone keeps a member out of the index until its next revision.
func (g *watcherGroup) postpone(w *watcher) {
	w.bucket = nil
	heap.Push(&g.later, w)
}

// begin adds the postponed members to the index that need a revision.
func (g *watcherGroup) begin(revision kv.Revision) {
	for len(g.later) > 0 && g.later[0].next <= revision {
		w := heap.Pop(&g.later).(*watcher)
		g.indexOf(w).add(w)
	}
}

func (g *watcherGroup) indexOf(w *watcher) *index {
	switch {
	case w.NoPut && w.NoDelete:
		return &g.nothing
	case w.NoPut:
		return &g.onlyDeletions
	case w.NoDelete:
		return &g.onlyPuts
	}
	return &g.all
}

// match calls f for each member that receives an event. f must not change the group.
func (g *watcherGroup) match(e *kv.Event, f func(*watcher)) {
	g.all.match(e.KV.Key, f)
	if e.Deletion() {
		g.onlyDeletions.match(e.KV.Key, f)
	} else {
		g.onlyPuts.match(e.KV.Key, f)
	}
}

func (g *watcherGroup) empty() bool { return len(g.members.items) == 0 }

// next is the first revision that a member may still need.
func (g *watcherGroup) next(w *watcher) kv.Revision { return max(w.next, g.revision+1) }

// hasCaughtUp reports whether a watcher is in this group, has received everything up to the group's revision, and has
// reached its start revision.
func (g *watcherGroup) hasCaughtUp(w *watcher) bool {
	return w.group == g && w.next <= g.revision+1 && w.Start <= g.revision
}

// advance delivers the next revisions to a group, from the ring if it reaches back far enough, otherwise from history.
// It reports whether the group has moved.
func (p *pump) advance(g *watcherGroup) bool {
	p.hub.mu.Lock()
	published := p.hub.mu.revision
	spans := p.hub.mu.ring.after(g.revision, p.hub.limits.bytes)
	p.hub.mu.Unlock()
	if g.revision >= published {
		return false
	}
	if g.empty() {
		g.revision = published
		return true
	}

	r := groupRead{hub: p.hub, pump: p, group: g}
	var err error
	if len(spans) > 0 {
		err = r.spans(spans)
	} else {
		err = r.history(published)
	}
	if err != nil {
		p.fail(g, err)
		g.revision = published
		return true
	}

	return r.moved
}

// fail ends the streams of all members: the next events cannot be read, and no event may be skipped.
func (p *pump) fail(g *watcherGroup, err error) {
	for _, w := range slices.Clone(g.members.items) {
		w.stream.fail(err)
		p.remove(w)
	}
}

// groupRead is one iteration of a group.
type groupRead struct {
	hub   *Hub
	pump  *pump
	group *watcherGroup
	moved bool

	revision  kv.Revision // being read
	touched   []*watcher  // watchers with events in this revision
	counted   []*watcher  // watchers with a Large that receive the current event
	copied    []*Event    // events of this revision that a watcher needs
	prevBytes int         // estimate for the previous versions of copied
	heldBytes int         // bytes of copied, without previous versions, and of the watchers' lists
	number    uint32      // of the next event within this revision
	events    int         // read in this iteration, like the next two
	matches   int
	bytes     int
}

// full reports whether the iteration has reached one of its limits.
func (r *groupRead) full() bool {
	l := &r.hub.limits
	return r.events >= l.events || r.matches > l.matches || r.bytes >= l.bytes
}

// spans reads from the ring. The caller has limited their bytes to one iteration, so only matches can end it early.
func (r *groupRead) spans(spans []span) error {
	for _, s := range spans {
		for _, b := range s.blocks {
			full := false
			err := mvcc.EachEvent(b, func(e kv.Event) bool {
				full = e.KV.ModRevision > r.revision && r.matches > r.hub.limits.matches
				return !full && r.process(&e)
			})
			if err != nil {
				r.discard()
				return err
			}
			if full {
				r.advanceTo(r.revision)
				return nil
			}
		}
		r.advanceTo(s.last)
	}
	return nil
}

// history reads from the store up to the newest published revision. Later revisions arrive through the ring.
func (r *groupRead) history(published kv.Revision) (err error) {
	g := r.group
	view := r.hub.history(g.revision + 1)
	defer func() { err = errors.Join(err, view.Close()) }()

	end := min(published, view.Revision())

	// With the group at 3 and the store compacted at 6, the events of 4 and 5 are gone. Watchers that need them are
	// canceled before the group moves on. Afterwards the gap would not show, and their clients would keep stale keys.
	if compacted := view.Compacted(); g.revision+1 < compacted {
		r.pump.cancelCompacted(g, compacted)
		r.advanceTo(compacted - 1)
	}
	if end <= g.revision || g.empty() {
		return nil
	}

	err = view.BareEvents(g.revision+1, func(e kv.Event) bool {
		revision := e.KV.ModRevision
		switch {
		case revision > end:
			return false
		case revision > r.revision && r.full():
			// An iteration ends only between revisions. A group's position is a revision, so after a stop within a
			// transaction its remaining events would be skipped.
			end = r.revision
			return false
		}
		return r.process(&e)
	})
	if err != nil {
		r.discard()
		return err
	}

	r.advanceTo(end)
	return nil
}

// cancelCompacted cancels the members whose next revision is compacted.
func (p *pump) cancelCompacted(g *watcherGroup, compacted kv.Revision) {
	for _, w := range slices.Clone(g.members.items) {
		if g.next(w) < compacted {
			p.cancel(w, Response{CompactRevision: max(compacted, p.compacted)})
		}
	}
}

// process processes one event and reports whether to continue: it stops when the group has no members left. The members
// receive the events of a revision together, when the next revision begins or the reading ends.
func (r *groupRead) process(e *kv.Event) bool {
	revision := e.KV.ModRevision
	if revision <= r.group.revision {
		return true
	}
	if revision != r.revision {
		r.flush()
		r.revision = revision
		r.number = 0
		r.group.begin(revision)
	}

	r.events++
	r.bytes += len(e.KV.Key) + len(e.KV.Value)
	var shared *Event
	var alone []*Event // the list of all watchers whose first event this is; it is full, so an append copies it

	r.group.match(e, func(w *watcher) {
		r.matches++
		if r.countLarge(w) {
			return
		}
		if shared == nil {
			shared = copyEvent(e)
			alone = []*Event{shared}
			r.heldBytes += shared.size
		}

		// As in etcd, a watcher that starts at the compact revision gets no version from before it.
		if w.PrevKV && hasPrevious(e) && revision > w.compactedAtStart {
			shared.addLookup().previous = true
		}

		if len(w.batch) == 0 {
			r.touched = append(r.touched, w)
			w.first = r.number
			w.batch = alone
		} else {
			w.batch = append(w.batch, shared)
		}
		r.heldBytes += pointerBytes
	})
	if shared != nil {
		r.copied = append(r.copied, shared)
		r.prevBytes += shared.expectedBytes() - shared.size
	}

	r.limitOverlap()
	r.number++
	return !r.group.empty()
}

// pointerBytes is the size of an element of watcher.batch.
const pointerBytes = 8

// countLarge counts an event for a watcher instead of keeping it, if the revision is too large. It reports whether it
// did. A watcher's first event is always kept, so the watcher of one key need not read the store.
func (r *groupRead) countLarge(w *watcher) bool {
	limit := r.hub.limits.revisionBytes
	tooLarge := r.heldBytes > limit || (w.PrevKV && r.prevBytes > limit)
	if len(w.batch) > 0 && tooLarge {
		w.leaveToSender()
	}
	if w.large == nil {
		return false
	}

	w.large.events++
	r.counted = append(r.counted, w)
	return true
}

// limitOverlap follows each event. Counting lets the sender of a small range stop long before the end of a revision.
// But for 20,000 watchers of the same 20,000 events it would take 400 million steps. So all but a few of them leave the
// index until the next revision, and the work grows with the sum of watchers and events, not with their product.
func (r *groupRead) limitOverlap() {
	for _, w := range r.counted[min(len(r.counted), r.hub.limits.overlap):] {
		w.large.events = uncounted
		r.group.indexOf(w).remove(w)
		r.group.postpone(w)
	}
	r.counted = r.counted[:0]
}

// flush queues the events of the revision for each watcher. A watcher without room leaves the group and resumes later
// at this revision.
func (r *groupRead) flush() {
	room := r.hub.hasRoom() // checked without this revision: a revision of any size passes when nothing else is queued
	r.hub.retain(r.copied)
	for _, w := range r.touched {
		if w.stream.offer(w, r.revision, room) {
			w.progressDue = 0
		} else {
			// Waiting for this client would delay the whole group. The watcher keeps only its position, and reads the
			// events again later, so a slow client needs no memory beyond its queue.
			r.group.remove(w)
			w.next = r.revision // the group has kept its position so far
			r.pump.markBehind(w)
		}
		w.batch, w.large = nil, nil
	}

	r.hub.release(r.copied)
	clear(r.copied) // so that they can be freed before the iteration ends
	r.touched = r.touched[:0]
	r.copied = r.copied[:0]
	r.prevBytes = 0
	r.heldBytes = 0
}

// advanceTo moves the group to a revision up to which everything has been read.
func (r *groupRead) advanceTo(revision kv.Revision) {
	r.flush()
	if revision > r.group.revision {
		r.group.revision, r.moved = revision, true
	}
}

// discard discards the events of a revision that could not be read completely.
func (r *groupRead) discard() {
	for _, w := range r.touched {
		w.batch, w.large = nil, nil
	}
}
