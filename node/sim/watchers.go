package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/store/watch"
)

// watchers holds a process's watch hub, and simulated clients that watch all keys. Every revision has at least one
// event, so each client must receive consecutive revisions. It must also receive the same events as every other client
// on any member.
type watchers struct {
	hub     *watch.Hub
	rng     *rand.Rand // separate from World.rng, so that watchers do not change a seed's faults
	clients [3]watchClient
}

// watchClient is a watch stream with at most one watcher.
type watchClient struct {
	stream *watch.Stream
	next   kv.Revision // the next expected revision, or 0 if there is no watcher
}

// openWatchers creates a hub whose buffers hold only a few events, so that watchers fall behind and must read from the
// store's history.
func (h *host) openWatchers() {
	rng := rand.New(rand.NewPCG(h.w.seed, uint64(h.w.now)))
	hub := watch.NewStepped(watch.Options{
		History:     func() watch.History { return h.store.View() },
		Revision:    h.store.Revision(),
		Compacted:   h.store.Compacted(),
		RingBytes:   1 + rng.IntN(2<<10),
		StreamBytes: 1 + rng.IntN(8<<10),
	})

	h.watchers = &watchers{hub: hub, rng: rng}
	for i := range h.watchers.clients {
		h.watchers.clients[i].stream = hub.Stream()
	}
}

func (h *host) closeWatchers() {
	if h.watchers != nil {
		h.watchers.hub.Close()
		h.watchers = nil
	}
}

// stepWatchers runs one iteration of the hub, and lets a random client read its events. Watching is disabled while the
// store may return errors or altered rows.
func (h *host) stepWatchers() {
	if h.storeCorrupt || h.alteration.occurred || h.diskFault.kind != "" {
		h.closeWatchers()
		return
	}
	if h.watchers == nil {
		h.openWatchers()
	}

	all := h.watchers
	if all.hub.Step() {
		h.failOnError("watch groups", all.hub.CheckInvariants())
	}
	h.failOnError("watch", h.readEvents(&all.clients[all.rng.IntN(len(all.clients))]))
}

// readEvents reads and checks the client's queued responses. If the client has no watcher, it first creates one at a
// random revision, which may be compacted or in the future.
func (h *host) readEvents(c *watchClient) error {
	noWait, cancel := context.WithCancel(context.Background())
	cancel()

	if c.next == 0 {
		c.next = max(2, h.store.Revision()+5-kv.Revision(h.watchers.rng.IntN(40))) // revision 1 is the empty store
		if _, err := c.stream.Watch(noWait, watch.Request{End: []byte{0}, Start: c.next}); err != nil {
			return err
		}
	}

	for {
		r, err := c.stream.Next(noWait)
		switch {
		case errors.Is(err, context.Canceled):
			return nil
		case err != nil:
			return err
		case r.Canceled && c.next >= h.store.Compacted():
			return fmt.Errorf("a watcher is canceled, although revision %d is not compacted: %+v", c.next, r)
		case r.Canceled:
			h.w.count("watcher compacted")
			c.next = 0
		}

		if err := h.w.checkEvents(c, r.Events); err != nil {
			return err
		}
	}
}

// checkEvents checks the events of one response, revision by revision.
func (w *World) checkEvents(c *watchClient, events []*watch.Event) error {
	for len(events) > 0 {
		var encoded []byte
		for len(events) > 0 && events[0].KV.ModRevision == c.next {
			encoded = mvcc.AppendEvent(encoded, 0, &events[0].Event)
			events = events[1:]
		}
		if encoded == nil {
			return fmt.Errorf("a watcher receives revision %d instead of %d", events[0].KV.ModRevision, c.next)
		}
		if other, ok := w.watched[c.next]; ok && !bytes.Equal(other, encoded) {
			return fmt.Errorf("watchers receive both %q and %q for revision %d", other, encoded, c.next)
		}

		w.count("revision watched")
		w.watched[c.next] = encoded
		c.next++
	}
	return nil
}

// checkWatchersCatchUp checks that all watchers reach the store's current revision while no writes occur.
func (h *host) checkWatchersCatchUp() {
	revision := h.store.Revision()
	behind := func(c watchClient) bool { return c.next <= revision }

	// The limit is generous. It only turns a watcher that is stuck into a failure.
	for range 1000 + 100*revision {
		if h.watchers == nil || !slices.ContainsFunc(h.watchers.clients[:], behind) {
			return
		}
		h.stepWatchers()
	}
	h.w.fail("a watcher of member %d does not reach revision %d", h.id, revision)
}
