package watch

import (
	"cmp"
	"slices"
	"time"

	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/kv"
)

// pump delivers events to the watchers. Only the hub's goroutine uses it.
type pump struct {
	hub              *Hub
	compacted        kv.Revision // the store's compact revision at the start of the iteration
	synced           *watcherGroup
	catchUpGroups    []*watcherGroup // an empty one stays until it is next in the rotation
	rotation         int
	waiting          []*watcher    // watchers without a group
	assignNeeded     bool          // assignGroups has to run: waiting has changed, or a catch-up group has ended
	progressRequests set[*Stream]  // streams with an open progress request
	progressWatchers set[*watcher] // watchers with Request.Progress
	ticks            int64         // Hub.ticks at the last iteration
	needsRoom        bool          // since the last tick, the full queues have slowed a stream that is read
}

func (p *pump) run() {
	for {
		if p.iterate() {
			wake(p.hub.notify)
		}
		select {
		case <-p.hub.done:
			return
		case <-p.hub.notify:
		}
	}
}

// iterate does a bounded amount of work, the newest events first. It reports whether it made progress: if not, there
// is nothing to do until the pump is woken.
func (p *pump) iterate() bool {
	p.hub.mu.Lock()
	commands := p.hub.mu.commands
	now := p.hub.mu.tick
	published := p.hub.mu.revision
	p.compacted = p.hub.mu.compacted
	p.hub.mu.commands = nil
	p.hub.mu.tick = time.Time{}
	p.hub.mu.Unlock()

	synced := p.synced
	if synced.empty() {
		synced.revision = max(synced.revision, published) // no watcher needs the revisions in between
	}

	for _, command := range commands {
		command(p)
	}

	moved := p.advance(synced) || len(commands) > 0
	p.assignGroups()
	moved = p.advanceCatchUpGroup() || moved
	p.answerProgress()
	if !now.IsZero() {
		p.notifyIdle(now)
	}
	if ticks := p.hub.ticks.Load(); ticks != p.ticks {
		p.ticks = ticks
		p.endUnread()
	}
	p.releaseHistory()

	if p.hub.watchers.Load() <= maxCheckedWatchers {
		invariants.Check(p.hub.CheckInvariants)
	}
	return moved
}

// startWatcher adds a new watcher. It cancels a watcher whose start revision was compacted when it was created, even if
// the hub still has the events.
func (p *pump) startWatcher(w *watcher) {
	compacted := w.compactedAtStart
	switch {
	case w.Start > 0 && w.Start < compacted:
		p.cancel(w, Response{CompactRevision: compacted})
		return
	case w.next > p.synced.revision:
		p.synced.add(w)
	default:
		p.markBehind(w)
		p.addWaiting(w)
	}
	if w.Progress {
		p.progressWatchers.add(w)
	}
}

// addWaiting adds a watcher to those that wait for a group.
func (p *pump) addWaiting(w *watcher) {
	if !w.removed {
		p.waiting = append(p.waiting, w)
		p.assignNeeded = true
	}
}

// endUnread ends streams that are not read, if others need their room. It begins with the longest queue, and stops when
// half of the room is free.
func (p *pump) endUnread() {
	if !p.needsRoom {
		return
	}
	p.needsRoom = false

	h := p.hub
	streams := h.streams()
	unread := map[*Stream]int{}
	for _, s := range streams {
		unread[s] = s.unreadBytes()
	}
	slices.SortStableFunc(streams, func(a, b *Stream) int { return cmp.Compare(unread[b], unread[a]) })

	for _, s := range streams {
		enough := h.hasRoom() && h.queued.Load() <= h.opts.QueueBytes/2
		if enough || unread[s] <= h.limits.reservedBytes {
			return
		}
		s.fail(ErrUnread)
	}
}

// remove takes a watcher out of the pump's state. A second call does nothing. pump.waiting may still hold it;
// assignGroups skips it.
func (p *pump) remove(w *watcher) {
	if w.removed {
		return
	}

	w.removed = true
	if w.group != nil {
		w.group.remove(w)
	}

	p.progressWatchers.remove(w)
	p.markCaughtUp(w)
	w.stream.minProgress = 0 // an open progress request may have waited for this watcher
	p.hub.watchers.Add(-1)
}

// cancel ends a watcher that can no longer be served. The response says why.
func (p *pump) cancel(w *watcher, response Response) {
	response.Revision = p.hub.revision()
	w.stream.cancel(w, response)
	p.remove(w)
}

func (p *pump) markBehind(w *watcher) {
	if !w.behind {
		w.behind = true
		w.stream.behind++
		p.hub.behind.Add(1)
	}
}

func (p *pump) markCaughtUp(w *watcher) {
	if w.behind {
		w.behind = false
		w.stream.behind--
		p.hub.behind.Add(-1)
	}
}

// assignGroups finds groups for the waiting watchers, lowest next revision first, so that later watchers can join the
// same catch-up group.
func (p *pump) assignGroups() {
	if !p.assignNeeded {
		return
	}

	p.assignNeeded = false
	waiting := p.waiting
	slices.SortStableFunc(waiting, func(a, b *watcher) int { return cmp.Compare(a.next, b.next) })
	p.waiting = nil

	for _, w := range waiting {
		switch {
		case w.removed:
		case w.next > p.synced.revision:
			p.markCaughtUp(w)
			p.synced.add(w)
		default:
			if !p.joinCatchUpGroup(w) {
				p.waiting = append(p.waiting, w)
			}
		}
	}
}

// joinCatchUpGroup adds a watcher to a catch-up group that reaches its next revision soon, or to a new one that starts
// there. It returns false if there are enough of them already. A watcher whose next events are compacted is canceled,
// unless the hub still has them.
func (p *pump) joinCatchUpGroup(w *watcher) bool {
	ringStart := p.hub.ringStart()
	inRing := w.next-1 >= ringStart
	if w.next < p.compacted && !inRing && w.next < p.hub.oldestReadable() {
		p.cancel(w, Response{CompactRevision: p.compacted})
		return true
	}

	// Groups that will catch up soon are counted on their own, so that watchers of old revisions cannot keep them out.
	recent := min(ringStart, p.synced.revision-p.hub.limits.recentRevisions)
	count := 0
	for _, g := range p.catchUpGroups {
		readsRing := g.revision >= ringStart
		near := w.next-g.revision <= p.hub.limits.joinDistance
		if g.revision < w.next && (readsRing || near) {
			g.add(w)
			return true
		}
		if (g.revision >= recent) == (w.next-1 >= recent) {
			count++
		}
	}

	if count >= p.hub.limits.catchUpGroups {
		return false
	}

	g := &watcherGroup{revision: w.next - 1}
	g.add(w)
	p.catchUpGroups = append(p.catchUpGroups, g)
	return true
}

// ringStart is the revision after which the ring is complete.
func (h *Hub) ringStart() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.mu.ring.spans) == 0 {
		return h.mu.revision
	}
	return h.mu.ring.spans[0].before
}

// collectWaiting adds to a catch-up group the waiting watchers whose next revision it reaches soon.
func (p *pump) collectWaiting(g *watcherGroup) {
	if p.assignNeeded || len(p.waiting) == 0 {
		return // waiting is not sorted now: assignGroups runs before the next iteration of a catch-up group
	}

	compareNext := func(w *watcher, r kv.Revision) int { return cmp.Compare(w.next, r) }
	from, _ := slices.BinarySearchFunc(p.waiting, g.revision+1, compareNext)
	to, _ := slices.BinarySearchFunc(p.waiting, g.revision+p.hub.limits.joinDistance+1, compareNext)
	for _, w := range p.waiting[from:to] {
		if !w.removed {
			g.add(w)
		}
	}

	p.waiting = slices.Delete(p.waiting, from, to)
}

// advanceCatchUpGroup advances one of the catch-up groups, in rotation. A catch-up group that has reached the synced
// group is merged into it, and a catch-up group without members is removed.
func (p *pump) advanceCatchUpGroup() bool {
	if len(p.catchUpGroups) == 0 {
		return false
	}

	p.rotation++
	i := p.rotation % len(p.catchUpGroups)
	g := p.catchUpGroups[i]
	p.collectWaiting(g)
	moved := p.advance(g)
	caughtUp := g.revision >= p.synced.revision
	if !caughtUp && !g.empty() {
		return moved
	}

	p.catchUpGroups = slices.Delete(p.catchUpGroups, i, i+1)
	p.assignNeeded = len(p.waiting) > 0
	for _, w := range g.members.items {
		w.next = g.next(w) // g may have overtaken the synced group, which must not repeat the revisions in between
		p.markCaughtUp(w)
		p.synced.add(w)
	}

	return true
}

// answerProgress responds to the progress requests that can be answered now.
func (p *pump) answerProgress() {
	for _, s := range slices.Clone(p.progressRequests.items) {
		if s.behind == 0 && s.minProgress <= p.synced.revision && s.answerProgress(p.synced) {
			p.progressRequests.remove(s)
		}
	}
}

// notifyIdle sends progress notifications to the watchers that have been idle for the interval.
func (p *pump) notifyIdle(now time.Time) {
	synced := p.synced
	for _, w := range p.progressWatchers.items {
		switch {
		case w.progressDue == 0:
		case now.UnixNano() < w.progressDue || !synced.hasCaughtUp(w) || !w.stream.queueProgress(w, synced.revision):
			continue
		}
		w.progressDue = now.UnixNano() + int64(p.hub.opts.ProgressInterval)
		if p.hub.opts.Rand != nil {
			w.progressDue += p.hub.opts.Rand.Int64N(int64(p.hub.opts.ProgressInterval)/10 + 1)
		}
	}
}
