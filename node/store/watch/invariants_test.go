package watch

import (
	"strings"
	"testing"
)

// Hub.CheckInvariants detects a violation of each invariant that its doc comment lists.
//
// The pump, which distributes events, serves watchers in groups. Every case starts with one watcher in the synced
// group, which is the group at the newest revision, and then corrupts the hub's state.
func TestViolationsAreFound(t *testing.T) {
	for _, test := range []struct {
		invariant string
		violate   func(h *Hub, w *watcher)
		wantError string
	}{
		{
			invariant: "a watcher is in a group, waits for a group, or is blocked",
			violate:   func(h *Hub, w *watcher) { h.pump.synced.remove(w) },
			wantError: "in 0 places",
		},
		{
			invariant: "a group member does not also wait for a group",
			violate:   func(h *Hub, w *watcher) { h.pump.addWaiting(w) },
			wantError: "in 2 places",
		},
		{
			invariant: "a member of the synced group does not count as behind",
			violate:   func(h *Hub, w *watcher) { h.pump.markBehind(w) },
			wantError: "behind: true",
		},
		{
			invariant: "a removed watcher is not in a group",
			violate:   func(_ *Hub, w *watcher) { w.removed = true },
			wantError: "has left the group",
		},
		{
			invariant: "a group member that is due for events is in the group's key index",
			// A group has one index for each event filter. With a new filter, the watcher is in the wrong index.
			violate:   func(_ *Hub, w *watcher) { w.NoPut = true },
			wantError: "indexed: false",
		},
		{
			invariant: "a watcher that starts after the group's next revision is not in the key index",
			violate:   func(h *Hub, w *watcher) { w.next = h.pump.synced.revision + 2 },
			wantError: "must skip the revisions",
		},
		{
			invariant: "a group member has queued all events that it has collected",
			// The watcher now holds a placeholder for the events of a large revision.
			violate:   func(_ *Hub, w *watcher) { w.replaceWithLarge() },
			wantError: "holds events that are not queued",
		},
		{
			invariant: "a blocked watcher has a queued response, whose delivery will resume it",
			violate:   func(_ *Hub, w *watcher) { w.stream.mu.blocked.add(w) },
			wantError: "blocked by an empty queue",
		},
		{
			invariant: "a waiting watcher will be assigned to a group",
			// Unlike addWaiting, this does not schedule an assignment.
			violate:   func(h *Hub, w *watcher) { h.pump.waiting = []*watcher{w} },
			wantError: "no assignment will follow",
		},
		{
			invariant: "the ring buffer of recent events ends at the published revision",
			// This publishes a revision without adding its events to the ring.
			violate:   func(h *Hub, _ *watcher) { h.mu.revision++ },
			wantError: "the ring ends at revision",
		},
	} {
		t.Run(test.invariant, func(t *testing.T) {
			f, w := newSyncedWatcher(t)
			test.violate(f.hub, w)
			if err := f.hub.CheckInvariants(); err == nil || !strings.Contains(err.Error(), test.wantError) {
				t.Errorf("CheckInvariants() = %v, want an error that contains %q", err, test.wantError)
			}
		})
	}
}

// newSyncedWatcher returns a consistent hub and its only watcher. The ring holds one event, and the client has read all
// responses, so the stream's queue is empty.
func newSyncedWatcher(t *testing.T) (*fixture, *watcher) {
	f := newFixture(t, Options{})
	id := f.watch(Request{Key: key(1)})
	f.write(put(1, "a"))
	f.responses()

	if err := f.hub.CheckInvariants(); err != nil {
		t.Fatalf("CheckInvariants() before the violation = %v, want nil", err)
	}
	return f, f.stream.mu.watchers[id]
}
