package watch

import (
	"errors"
	"fmt"
)

// maxCheckedWatchers is the number of watchers up to which a build with invariant checks runs them after each
// iteration. A check visits every watcher, so tests with 100,000 watchers would take too long.
const maxCheckedWatchers = 256

// CheckInvariants returns an error if one of the following invariants is violated. It must be called between two
// iterations of the pump (the goroutine that distributes events), on that goroutine.
//
// The pump serves watchers in groups, whose members have all received the events up to the same revision. The synced
// group is at the newest revision. A watcher that is behind waits for a catch-up group, which reads older events from
// the store, or from the ring, a buffer of the latest events. Within a group, an index finds the watchers of each key.
// A watcher that starts at a later revision than its group is postponed: it stays in the heap g.later, outside the
// index, until the group gets there.
//
// The invariants are:
//
//  1. A started watcher is in exactly one place: in a group, waiting for a group, or blocked by its stream's full
//     queue. If it were in none, it would never receive another event. If it were in two, it would receive events
//     twice.
//  2. A started watcher counts as behind unless it is in the synced group. The hub uses that count to decide whether to
//     keep compacted history.
//  3. A group member is either in the index or postponed. If it must not receive the group's next revision, it is
//     postponed, because a watcher in the index receives every matching event, whatever its revision.
//  4. No group member holds collected events that are not queued yet, because a group stops only at the end of a
//     revision.
//  5. A blocked watcher will eventually resume: its stream either has a response for the client to take, or has already
//     notified the pump.
//  6. A waiting watcher will eventually get a group: pump.assignGroups is either due, or will run when a catch-up group
//     ends.
//  7. The ring is empty, or ends at the published revision. Otherwise the next batch would leave a gap in it.
func (h *Hub) CheckInvariants() error {
	p := &h.pump
	places := map[*watcher]int{}

	for _, g := range append([]*watcherGroup{p.synced}, p.catchUpGroups...) {
		for _, w := range g.members.items {
			places[w]++
			if err := g.checkMember(w); err != nil {
				return fmt.Errorf("watcher %d in the group at revision %d: %w", w.ID, g.revision, err)
			}
		}
	}

	for _, w := range p.waiting {
		places[w]++
	}
	if len(p.waiting) > 0 && !p.assignNeeded && len(p.catchUpGroups) == 0 {
		return fmt.Errorf("%d watchers wait for a group, but no assignment will follow", len(p.waiting))
	}

	for _, s := range h.streams() {
		if err := s.checkWatchers(places); err != nil {
			return err
		}
	}
	return h.checkRing()
}

func (g *watcherGroup) checkMember(w *watcher) error {
	// w.slot is the watcher's position in g.later if it is postponed, and otherwise in its bucket of the index.
	postponed := w.slot < len(g.later) && g.later[w.slot] == w
	indexed := g.indexOf(w).contains(w)

	switch {
	case w.removed || w.group != g:
		return errors.New("it has left the group")
	case indexed == postponed:
		return fmt.Errorf("indexed: %v, postponed: %v", indexed, postponed)
	case indexed && w.next > g.revision+1:
		return fmt.Errorf("it is indexed, but must skip the revisions below %d", w.next)
	case len(w.batch) > 0 || w.large != nil:
		return errors.New("it holds events that are not queued")
	}
	return nil
}

func (x *index) contains(w *watcher) bool {
	var b *bucket
	if w.single {
		b = x.keys[w.key]
	} else if n := x.ranges.find(w.key, w.end); n != nil {
		b = &n.bucket
	}
	return b != nil && w.slot < len(b.watchers) && b.watchers[w.slot] == w
}

// checkWatchers checks the stream's watchers. places counts how often each watcher was found in a group or on the
// waiting list.
func (s *Stream) checkWatchers(places map[*watcher]int) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, w := range s.mu.blocked.items {
		places[w]++
		if len(s.mu.items) == 0 && !s.mu.resumeRequested {
			return fmt.Errorf("watcher %d is blocked by an empty queue", w.ID)
		}
	}

	s.hub.mu.Lock()
	hasCommands := len(s.hub.mu.commands) > 0
	s.hub.mu.Unlock()

	for _, w := range s.mu.watchers {
		// A new watcher is in no place until the pump has processed the command that starts it.
		awaitsStart := hasCommands && places[w] == 0 && !w.behind
		synced := w.group == s.hub.pump.synced

		switch {
		case w.ended || awaitsStart:
		case places[w] != 1:
			return fmt.Errorf("watcher %d is in %d places", w.ID, places[w])
		case w.behind == synced:
			return fmt.Errorf("watcher %d: behind: %v, in the synced group: %v", w.ID, w.behind, synced)
		}
	}
	return nil
}

func (h *Hub) checkRing() error {
	h.mu.Lock()
	defer h.mu.Unlock()

	spans := h.mu.ring.spans
	if n := len(spans); n > 0 && spans[n-1].last != h.mu.revision {
		return fmt.Errorf("the ring ends at revision %d, but %d is published", spans[n-1].last, h.mu.revision)
	}
	return nil
}
