package watch

import (
	"strings"
	"testing"
)

// CheckInvariants detects each kind of violation. Every case corrupts a hub that has one synced watcher, and the map
// key is a part of the expected error.
func TestViolationsAreFound(t *testing.T) {
	for want, violate := range map[string]func(h *Hub, w *watcher){
		"in 0 places":    func(h *Hub, w *watcher) { h.pump.synced.remove(w) },
		"in 2 places":    func(h *Hub, w *watcher) { h.pump.addWaiting(w) },
		"behind: true":   func(h *Hub, w *watcher) { h.pump.markBehind(w) },
		"has left":       func(_ *Hub, w *watcher) { w.removed = true },
		"indexed: false": func(_ *Hub, w *watcher) { w.NoPut = true },
		"must skip":      func(_ *Hub, w *watcher) { w.next = 9 },
		"not queued":     func(_ *Hub, w *watcher) { w.replaceWithLarge() },
		"an empty queue": func(_ *Hub, w *watcher) { w.stream.mu.blocked.add(w) },
		"no assignment":  func(h *Hub, w *watcher) { h.pump.waiting = []*watcher{w} },
		"the ring ends":  func(h *Hub, _ *watcher) { h.mu.revision++ },
	} {
		f := newFixture(t, Options{})
		id := f.watch(Request{Key: key(1)})
		f.write(put(1, "a"))
		f.responses()

		violate(f.hub, f.stream.mu.watchers[id])
		if err := f.hub.CheckInvariants(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckInvariants() = %v, want an error that contains %q", err, want)
		}
	}
}
