package watch

import (
	"container/heap"
	"errors"
	"slices"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// This file delivers events to groups of watchers. A group is a set of watchers that have received all events up to the
// same revision. Watchers that are behind form catch-up groups. The pump, the goroutine that distributes events,
// advances one group at a time, and reads each revision only once for the whole group. Recent revisions come from the
// ring, an in-memory buffer of the latest batches. Older revisions come from the store's history.
//
// For example, a group is at revision 6. Watcher A watches key a, and watcher B watches the range [a, z). Revision 7
// puts a and b:
//
//	step                  A.batch   B.batch
//	process put a         a         a
//	process put b         a         a b
//	flush                 each batch moves to the queue of the watcher's gRPC stream
//	advanceTo(7)          the group is at revision 7
//
// If B's queue is full, B leaves the group, and later reads revision 7 again. If revision 7 is too large to hold in
// memory, B's batch is replaced with a placeholder, a Large, which holds only the position of B's first event and the
// number of B's events.
//
// Each stream has a sender goroutine that empties its queue. For a Large, the sender reads the events from the store.
// It also reads an event's previous version or large value from the store, which is called a lookup.

// limits holds the hub's tuning parameters. The first three bound the work for a group in one iteration of the pump,
// although an iteration always finishes its current revision.
type limits struct {
	events  int // events read from history
	matches int // pairs of an event and a watcher that receives it
	bytes   int
	// lookupGoroutines is the maximum number of goroutines that run lookups for one stream. It includes the stream's
	// sender, which runs lookups even if the limit is 0.
	lookupGoroutines int
	// catchUpGroups is the maximum number of catch-up groups. It applies separately to groups that read old revisions
	// and to groups that read recent ones. A revision is recent if it is in the ring or among the last recentRevisions.
	catchUpGroups   int
	recentRevisions kv.Revision
	// joinDistance is the number of revisions by which a watcher may be ahead of a catch-up group that reads from
	// history, and still join that group instead of starting a new one.
	joinDistance kv.Revision
	// joinBytes is the maximum size of a queued response with several revisions. A single revision may be larger, and
	// the sender can join such responses: see Stream.Extend.
	joinBytes int
	// reservedBytes is how many bytes of events a stream may queue even if all queues together are full.
	reservedBytes int
	// revisionBytes limits the memory for the events of one revision. Beyond it, watchers with further events get a
	// Large. The same limit applies separately to the previous versions.
	revisionBytes int
	// overlap is the maximum number of watchers with a Large for which one event is counted. See limitOverlap.
	overlap int
	// unreadTicks is the number of ticks that a response may stay at the head of its queue before the stream counts as
	// unread.
	unreadTicks int64
}

// defaultLimits returns limits with which an iteration takes a few milliseconds, which is also how long new events may
// wait. The limits affect only timing, not correctness.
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

	// An event is matched only against watchers that will receive it. Other watchers would cost time without ever
	// filling their queues, so backpressure would not stop them. Each member is therefore in exactly one of these:
	//   - the index for its event filters (NoPut, NoDelete), which finds the watchers of a key;
	//   - the heap later, if its next revision is still ahead of the group.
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
	// Only a watcher in an index has a bucket.
	if w.bucket == nil {
		heap.Remove(&g.later, w.slot)
	} else {
		g.indexOf(w).remove(w)
	}
}

// postpone keeps w out of the index until the group reaches w's next revision.
func (g *watcherGroup) postpone(w *watcher) {
	w.bucket = nil
	heap.Push(&g.later, w)
}

// begin prepares the group for the given revision: it moves the postponed members that need it into the index.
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

// match calls f for each member that should receive e. f must not change the group.
func (g *watcherGroup) match(e *kv.Event, f func(*watcher)) {
	g.all.match(e.KV.Key, f)
	if e.Deletion() {
		g.onlyDeletions.match(e.KV.Key, f)
	} else {
		g.onlyPuts.match(e.KV.Key, f)
	}
}

func (g *watcherGroup) empty() bool { return len(g.members.items) == 0 }

// next returns the first revision that the member w may still need.
func (g *watcherGroup) next(w *watcher) kv.Revision { return max(w.next, g.revision+1) }

// hasCaughtUp reports whether w is a member of g, and the group's revision describes w's own progress. That is not the
// case while w waits for the group to reach a later revision.
func (g *watcherGroup) hasCaughtUp(w *watcher) bool {
	return w.group == g && w.next <= g.revision+1 && w.Start <= g.revision
}

// advance delivers the next revisions to g. It reads them from the ring if the ring reaches back far enough, and
// otherwise from history. It reports whether the group's revision has advanced.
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

// fail ends the streams of all members of g after a read error, because events must never be skipped.
func (p *pump) fail(g *watcherGroup, err error) {
	for _, w := range slices.Clone(g.members.items) {
		w.stream.fail(err)
		p.remove(w)
	}
}

// groupRead holds the state of one call to pump.advance.
type groupRead struct {
	hub   *Hub
	pump  *pump
	group *watcherGroup
	moved bool // whether the group's revision has advanced

	revision  kv.Revision // the revision that is being read
	touched   []*watcher  // watchers with events in this revision
	counted   []*watcher  // watchers with a Large that receive the current event
	copied    []*Event    // events of this revision that a watcher needs
	prevBytes int         // estimated size of the previous versions of copied
	heldBytes int         // bytes of copied (without previous versions) and of the watchers' event lists
	number    uint32      // index of the next event within this revision
	events    int         // events, matches and bytes count the work of this iteration
	matches   int
	bytes     int
}

// full reports whether the iteration has reached one of its limits.
func (r *groupRead) full() bool {
	l := &r.hub.limits
	return r.events >= l.events || r.matches > l.matches || r.bytes >= l.bytes
}

// spans delivers events from the ring. Each span holds the encoded events of one batch. The caller has already limited
// their size, so only limits.matches can end the iteration early.
func (r *groupRead) spans(spans []span) error {
	for _, s := range spans {
		for _, b := range s.blocks {
			full := false
			err := mvcc.EachEvent(b, func(e kv.Event) bool {
				startsRevision := e.KV.ModRevision > r.revision // an iteration ends only between revisions
				full = startsRevision && r.matches > r.hub.limits.matches
				return !full && r.process(&e, b)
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

// history delivers events from the store, at most up to the published revision. Later revisions arrive through the
// ring.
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
		return r.process(&e, nil)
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

// process adds e to the batch of each member that watches it. The first event of a new revision first flushes the
// batches of the previous revision. process reports whether reading should continue, which is pointless once the group
// is empty. ringBlock is the block of the ring that holds e, or nil.
func (r *groupRead) process(e *kv.Event, ringBlock []byte) bool {
	revision := e.KV.ModRevision
	// A span or a block of history can begin with revisions that the group has already received.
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
	// e is valid only during this call. It is copied when the first watcher needs it, and all watchers share the copy.
	// Most batches have only one event, so the watchers also share one slice for that case. Its capacity is 1, so
	// appending a second event gives the watcher a slice of its own.
	var shared *Event
	var singleEvent []*Event

	r.group.match(e, func(w *watcher) {
		r.matches++
		if r.countLarge(w) {
			return
		}
		if shared == nil {
			shared = keepEvent(e, ringBlock)
			singleEvent = []*Event{shared}
			r.heldBytes += shared.size
		}

		// Have the sender look up the previous version. As in etcd, a watcher that starts at the compact revision gets
		// no version from before that revision.
		if w.PrevKV && hasPrevious(e) && revision > w.compactedAtStart {
			shared.addLookup().previous = true
		}
		r.addToBatch(w, singleEvent)
	})
	if shared != nil {
		r.copied = append(r.copied, shared)
		r.prevBytes += shared.expectedBytes() - shared.size // expectedBytes includes the previous version
	}

	r.limitOverlap()
	r.number++
	return !r.group.empty()
}

// addToBatch adds the only element of singleEvent to the events that w receives in the current revision.
func (r *groupRead) addToBatch(w *watcher, singleEvent []*Event) {
	if len(w.batch) == 0 {
		r.touched = append(r.touched, w)
		w.first = r.number // needed if the batch is later replaced with a Large
		w.batch = singleEvent
	} else {
		w.batch = append(w.batch, singleEvent[0])
	}
	r.heldBytes += pointerBytes
}

// pointerBytes is the size of an element of watcher.batch.
const pointerBytes = 8

// countLarge reports whether w gets a Large for this revision. It replaces w's batch with a Large once the revision
// exceeds limits.revisionBytes. For a watcher with a Large, it counts the current event, and the caller must not add
// the event to the batch.
//
// A watcher's first event is always kept, so a watcher of a single key never has to read the store.
func (r *groupRead) countLarge(w *watcher) bool {
	limit := r.hub.limits.revisionBytes
	tooLarge := r.heldBytes > limit || (w.PrevKV && r.prevBytes > limit)
	if len(w.batch) > 0 && tooLarge {
		w.replaceWithLarge()
	}
	if w.large == nil {
		return false
	}

	w.large.events++
	r.counted = append(r.counted, w)
	return true
}

// limitOverlap runs after each event, and bounds the cost of counting events for watchers with a Large.
//
// The count is only an optimization: the sender can stop reading the revision once it has found that many events.
// However, counting 20,000 events for each of 20,000 watchers would take 400 million steps. If more than limits.overlap
// watchers have counted the current event, the surplus watchers therefore give up their count. They leave the index
// until the next revision, and their senders read to the end of the revision.
func (r *groupRead) limitOverlap() {
	for _, w := range r.counted[min(len(r.counted), r.hub.limits.overlap):] {
		w.large.events = uncounted
		r.group.indexOf(w).remove(w)
		r.group.postpone(w)
	}
	r.counted = r.counted[:0]
}

// flush queues the collected events of the current revision. A watcher whose queue is full leaves the group, and later
// resumes at this revision.
func (r *groupRead) flush() {
	// Events are reference-counted, and their memory is charged to the hub while they have a reference. Check for room
	// before this revision is charged, so that a revision of any size passes if nothing else is queued.
	room := r.hub.hasRoom()
	// Hold a reference during the loop. A fast sender could otherwise drop an event's last reference before the next
	// watcher has queued the event.
	r.hub.retain(r.copied)
	for _, w := range r.touched {
		if w.stream.offer(w, r.revision, room) {
			w.progressDue = 0 // the events make a scheduled progress notification unnecessary
		} else {
			// Waiting for this client would delay the whole group. The watcher keeps only its position, and reads the
			// events again later, so a slow client needs no memory beyond its queue.
			r.group.remove(w)
			w.next = r.revision // until now, the group's revision tracked the watcher's position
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

// advanceTo moves the group to the given revision. All events up to that revision must have been processed.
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
