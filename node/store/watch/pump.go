package watch

import (
	"cmp"
	"slices"
	"time"

	"raftsman.dev/node/invariants"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// pump is the state of the hub's goroutine, which distributes events to the watchers' queues. No other goroutine
// accesses it.
//
// The pump serves watchers in groups, so that it reads each event once for many watchers. A group's revision is the
// last revision that it has delivered, and a watcher's next is the first revision that it still needs. The synced group
// receives the newest events. A catch-up group reads older revisions, and is merged into the synced group once it has
// caught up. For example, with the synced group at revision 900 and a catch-up group at 500:
//
//	a new watcher's next   the watcher
//	901 or more            joins the synced group
//	510                    joins the catch-up group, which will soon be there
//	400                    needs a new catch-up group at 399, and waits if there are too many groups
//
// Older revisions come from the ring, which holds the most recent batches of events in memory, or else from the store.
type pump struct {
	hub              *Hub
	compacted        kv.Revision // the store's compact revision at the start of the iteration
	synced           *watcherGroup
	catchUpGroups    []*watcherGroup // an empty group is removed on its next turn in the rotation
	rotation         int             // selects the catch-up group that advances next
	waiting          []*watcher      // watchers without a group
	assignNeeded     bool            // assignGroups has to run: waiting has changed, or a catch-up group has ended
	progressRequests set[*Stream]    // streams with an open progress request
	progressWatchers set[*watcher]   // watchers with Request.Progress
	ticks            int64           // Hub.ticks at the last iteration; endUnread runs when it has changed
	needsRoom        bool            // since the last tick, full queues have slowed down a client that is reading
}

func (p *pump) run() {
	for {
		if p.iterate() {
			// There may be more to do, so make the select below return at once.
			wait.Wake(p.hub.notify)
		}
		select {
		case <-p.hub.done:
			return
		case <-p.hub.notify:
		}
	}
}

// iterate does a bounded amount of work, starting with the newest events. It reports whether it made progress. If it
// did not, there is nothing to do until the pump is woken.
func (p *pump) iterate() bool {
	p.hub.mu.Lock()
	commands := p.hub.mu.commands
	now := p.hub.mu.tick // zero unless a tick has occurred since the last iteration
	published := p.hub.mu.revision
	p.compacted = p.hub.mu.compacted
	p.hub.mu.commands = nil
	p.hub.mu.tick = time.Time{}
	p.hub.mu.Unlock()

	synced := p.synced
	if synced.empty() {
		synced.revision = max(synced.revision, published) // no watcher needs the revisions in between
	}

	for _, command := range commands { // requests from the streams, such as starting a watcher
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

// startWatcher adds the new watcher w. If w's start revision was already compacted when w was created, it cancels w,
// even if the hub still has the events.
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

// addWaiting puts w on the list of watchers that wait for a group.
func (p *pump) addWaiting(w *watcher) {
	if !w.removed {
		p.waiting = append(p.waiting, w)
		p.assignNeeded = true
	}
}

// endUnread ends streams whose clients have stopped reading, if other streams need the memory. It starts with the
// longest queue, and stops when half of Options.QueueBytes is free.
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
		if enough || unread[s] <= h.limits.reservedBytes { // every stream may queue reservedBytes
			return
		}
		s.fail(ErrUnread)
	}
}

// remove removes w from the pump's state. It is idempotent. w may remain in pump.waiting, where assignGroups skips it.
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

// cancel ends a watcher that can no longer be served, and sends it response, which gives the reason.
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

// joinCatchUpGroup adds w to a catch-up group that will soon reach w's next revision, or creates a group at that
// revision. If the events that w needs are gone, it cancels w instead. It returns false only if w must keep waiting,
// because the number of groups is at its limit.
func (p *pump) joinCatchUpGroup(w *watcher) bool {
	ringStart := p.hub.ringStart()
	inRing := w.next-1 >= ringStart
	// Compacted events can still be delivered from the ring, or from history that the hub has kept readable.
	compacted := w.next < p.compacted
	if compacted && !inRing && w.next < p.hub.oldestReadable() {
		p.cancel(w, Response{CompactRevision: p.compacted})
		return true
	}

	// There are two kinds of group, recent and old, and the limit applies to each kind separately. Watchers of old
	// revisions therefore cannot starve a watcher that is only slightly behind. A revision is recent if it is in the
	// ring, or within recentRevisions of the synced group.
	recent := min(ringStart, p.synced.revision-p.hub.limits.recentRevisions)
	watcherIsRecent := w.next-1 >= recent
	groupsOfSameKind := 0
	for _, g := range p.catchUpGroups {
		// w can join a group that has not passed it yet, if that group will arrive soon: it reads from memory, or is
		// near.
		readsRing := g.revision >= ringStart
		near := w.next-g.revision <= p.hub.limits.joinDistance
		if g.revision < w.next && (readsRing || near) {
			g.add(w)
			return true
		}
		if groupIsRecent := g.revision >= recent; groupIsRecent == watcherIsRecent {
			groupsOfSameKind++
		}
	}

	if groupsOfSameKind >= p.hub.limits.catchUpGroups {
		return false
	}

	g := &watcherGroup{revision: w.next - 1}
	g.add(w)
	p.catchUpGroups = append(p.catchUpGroups, g)
	return true
}

// ringStart returns the revision after which the ring holds all events.
func (h *Hub) ringStart() kv.Revision {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.mu.ring.spans) == 0 {
		return h.mu.revision
	}
	return h.mu.ring.spans[0].before
}

// collectWaiting moves into g the waiting watchers whose next revision g will soon reach.
func (p *pump) collectWaiting(g *watcherGroup) {
	if p.assignNeeded || len(p.waiting) == 0 {
		return // an unsorted list cannot be searched; assignGroups sorts it before the next call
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

// advanceCatchUpGroup advances one catch-up group, chosen round-robin, and reports whether it made progress. A group
// that has reached the synced group is merged into it, and an empty group is removed.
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
		// A progress response promises that all earlier events were sent, so none of the stream's watchers may be
		// behind. s.minProgress is the revision that the synced group must reach before an answer is worth trying.
		if s.behind == 0 && s.minProgress <= p.synced.revision && s.answerProgress(p.synced) {
			p.progressRequests.remove(s)
		}
	}
}

// notifyIdle sends a progress notification to each watcher that has been idle for Options.ProgressInterval. If a
// notification is due but cannot be sent yet, the next tick tries again.
func (p *pump) notifyIdle(now time.Time) {
	synced := p.synced
	for _, w := range p.progressWatchers.items {
		if w.progressDue == 0 { // the watcher is new or has just received an event
			p.restartProgressInterval(w, now)
			continue
		}
		if now.UnixNano() < w.progressDue || !synced.hasCaughtUp(w) {
			continue
		}
		if queued := w.stream.queueProgress(w, synced.revision); queued {
			p.restartProgressInterval(w, now)
		}
	}
}

// restartProgressInterval makes w's next progress notification due one interval after now, plus up to 10% jitter.
func (p *pump) restartProgressInterval(w *watcher, now time.Time) {
	interval := int64(p.hub.opts.ProgressInterval)
	w.progressDue = now.UnixNano() + interval
	if p.hub.opts.Rand != nil {
		w.progressDue += p.hub.opts.Rand.Int64N(interval/10 + 1)
	}
}
