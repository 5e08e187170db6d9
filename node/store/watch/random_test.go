package watch

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/kv"
)

// world is a deterministic simulation of a hub, a fake store and several clients. The test decides at random when the
// hub runs an iteration, when a batch is published, and when a client reads. Each client checks every response against
// the fake store's complete list of events (see client.check), so the actions below need no checks of their own.
//
// The hub's "pump" distributes events to the streams' queues, one iteration for each call of Hub.Step. It serves
// watchers in groups: the synced group is at the newest revision, and catch-up groups hold watchers that are behind. A
// client's live map holds the watchers that it expects to exist.
type world struct {
	t           *testing.T
	rng         *rand.Rand
	hub         *Hub
	store       *store
	unpublished []kv.Changes // changes in the store that are not published yet
	published   kv.Revision
	compacted   kv.Revision // the published compact revision
	clients     []*client
	keys        int
	now         time.Time
	iterations  int            // counted by runUntilIdle
	coverage    map[string]int // how often each situation occurred
}

// newWorld creates a world with random, very small limits, so that a few hundred steps fill the queues, make watchers
// fall behind, and produce revisions that count as too large.
func newWorld(t *testing.T, seed uint64) *world {
	rng := rand.New(rand.NewPCG(seed, 0))
	w := &world{
		t:         t,
		rng:       rng,
		store:     newStore(),
		published: 1,
		keys:      2 + rng.IntN(30),
		now:       time.Unix(1e9, 0),
		coverage:  map[string]int{},
	}

	w.hub = NewStepped(Options{
		History:          w.store.view,
		Revision:         1,
		RingBytes:        1 + rng.IntN(4000),
		StreamBytes:      1 + rng.IntN(4000),
		QueueBytes:       1 + rng.Int64N(4000),
		ProgressInterval: time.Minute,
		Rand:             rand.New(rand.NewPCG(seed, 1)),
	})
	if rng.IntN(2) == 0 { // smaller than one revision
		w.hub.opts.StreamBytes, w.hub.opts.QueueBytes = 1+rng.IntN(20), 1+rng.Int64N(60)
		w.hub.opts.MessageBytes = w.hub.opts.QueueBytes
	}

	w.hub.limits = limits{
		matches:         50,
		recentRevisions: 3,
		events:          1 + rng.IntN(20),
		bytes:           1 + rng.IntN(1000),
		catchUpGroups:   1 + rng.IntN(3),
		joinDistance:    kv.Revision(rng.IntN(20)),
		reservedBytes:   rng.IntN(600),
		revisionBytes:   rng.IntN(3000),
		unreadTicks:     3,
		overlap:         rng.IntN(3),
		joinBytes:       rng.IntN(1500),
	}

	for range 1 + rng.IntN(5) {
		w.clients = append(w.clients, newClient(w.hub, w.store))
	}
	return w
}

// write adds a batch of up to four revisions with up to five changes each to the store, without publishing it.
func (w *world) write() {
	var revisions [][]kv.KeyValue
	for range 1 + w.rng.IntN(4) {
		var changes []kv.KeyValue
		for _, i := range w.rng.Perm(w.keys)[:1+w.rng.IntN(min(5, w.keys))] {
			c := put(i, "value"[:w.rng.IntN(6)])
			if w.rng.IntN(4) == 0 {
				c = del(i)
			}
			changes = append(changes, c)
		}
		revisions = append(revisions, changes)
	}
	// The function argument decides after each event whether the store starts a new block of events.
	w.unpublished = append(w.unpublished, w.store.write(func() bool { return w.rng.IntN(3) == 0 }, revisions...))
}

func (w *world) publish() {
	if len(w.unpublished) == 0 {
		return
	}
	c := w.unpublished[0]
	w.unpublished = w.unpublished[1:]
	w.hub.Publish(c)
	w.published, w.compacted = c.Revision, c.Compacted
}

func (w *world) publishAll() {
	for len(w.unpublished) > 0 {
		w.publish()
	}
}

// compactSome compacts at a random revision, at most the newest.
func (w *world) compactSome() {
	revision, compacted := w.store.revisions()
	if revision > compacted {
		w.unpublished = append(w.unpublished,
			w.store.compact(compacted+1+kv.Revision(w.rng.Int64N(int64(revision-compacted)))))
	}
}

// installSnapshot simulates the installation of a snapshot: the store jumps to a later state, and the batches in
// between are never published.
func (w *world) installSnapshot() {
	w.publishAll()
	for range w.rng.IntN(4) {
		w.write()
	}

	if w.rng.IntN(2) == 0 {
		w.compactSome()
	}

	w.unpublished = nil
	revision, compacted := w.store.revisions()
	w.unpublished = append(w.unpublished, kv.Changes{Revision: revision, Compacted: compacted, Switched: true})
	w.publish()
	w.coverage["switches"]++
}

func (w *world) client() *client { return w.clients[w.rng.IntN(len(w.clients))] }

func (w *world) watch() {
	c := w.client()
	// Watch would block, and with it the whole simulation, if maxControls control responses (created or canceled) were
	// unread.
	if c.stream.mu.controls >= maxControls-1 {
		c.read(w.t, 1000)
	}
	r := randomRequest(w.rng, w.keys, w.published)
	if id := 1000 + w.rng.Int64N(1e9); w.rng.IntN(4) == 0 && c.live[id] == nil {
		r.ID = id
	}
	c.watch(w.t, w.published, w.compacted, r)
	w.coverage["watches"]++
}

func (w *world) cancel() {
	c := w.client()
	if len(c.live) == 0 || c.stream.mu.controls >= maxControls-1 {
		return
	}

	ids := slices.Sorted(maps.Keys(c.live)) // sorted, so that a seed always picks the same one
	id := ids[w.rng.IntN(len(ids))]
	x := c.live[id]
	if x.canceled {
		return
	}

	ok, err := c.stream.Cancel(context.Background(), id)
	if err != nil {
		w.t.Fatal(err)
	}

	x.canceled = ok // otherwise it was compacted, and its cancellation is queued
}

func (w *world) reopen() {
	i := w.rng.IntN(len(w.clients))
	w.clients[i].stream.Close()
	w.clients[i] = newClient(w.hub, w.store)
}

// replaceEnded replaces the clients whose streams the hub has ended because they were not read. client.read opens the
// new stream.
func (w *world) replaceEnded() {
	for _, c := range w.clients {
		if c.stream.mu.err != nil {
			c.read(w.t, 1)
			w.coverage["unread streams"]++
		}
	}
}

// step performs one random action.
func (w *world) step() {
	n := w.rng.IntN(100)
	switch {
	case n < 19:
		w.write()
	case n < 20: // more than the pump handles in one iteration, so that a catch-up group may overtake the synced group
		for range w.rng.IntN(20) {
			w.write()
		}
		w.publishAll()
	case n < 40:
		w.publish()
	case n < 65:
		w.hub.Step()
		if err := w.hub.CheckInvariants(); err != nil {
			w.t.Fatal(err)
		}
		w.replaceEnded()
	case n < 80:
		w.client().read(w.t, 1+w.rng.IntN(8))
	case n < 88:
		w.watch()
	case n < 91:
		w.cancel()
	case n < 94:
		w.client().requestProgress(w.published)
	case n < 97:
		w.now = w.now.Add(time.Duration(w.rng.IntN(60)) * time.Second)
		w.hub.Tick(w.now)
	case n < 98:
		w.compactSome()
	case n < 99 && w.rng.IntN(4) == 0:
		w.installSnapshot()
	case w.rng.IntN(8) == 0:
		w.reopen()
	}
}

// checkQueuedBytes checks the size of all queues together, and counts how often they are full. The queues may exceed
// Options.QueueBytes in two ways:
//
//   - The pump always finishes its current revision, and queues it for every watcher.
//   - Each stream may queue a small reserve (limits.reservedBytes) even while the queues are full. It may hold two such
//     reserves: one in its queue, and one that is being sent.
func (w *world) checkQueuedBytes() {
	// The size of the largest revision that world.write generates, including previous versions.
	const revision = int64(5 * (eventOverhead + 2*len("k000value")))
	references := w.coverage["watches"] * eventOverhead // each watcher's reference to that revision
	// A reserve holds at least one item, of eventOverhead bytes. The hub charges pointerBytes on top of each item.
	reserve := max(w.hub.limits.reservedBytes, eventOverhead) * (eventOverhead + pointerBytes) / eventOverhead
	maxBytes := w.hub.opts.QueueBytes + revision + int64(references+2*reserve*len(w.clients))
	if queued := w.hub.Stats().QueuedBytes; queued > maxBytes {
		w.t.Fatalf("%d bytes are queued, want at most %d", queued, maxBytes)
	}
	if !w.hub.hasRoom() {
		w.coverage["steps with full queues"]++
	}
}

// runUntilIdle runs the hub and the clients until nothing is left to do. It fails after a bounded number of iterations.
// Like pump.run, it stops calling the pump until the pump is woken, so that a missing wake-up is detected. In the loop,
// more means that the pump should run again, and read that some client has just received a response.
func (w *world) runUntilIdle() {
	w.publishAll()
	for more, read := true, true; more || read; {
		w.iterations++
		if w.iterations > 1_000_000 {
			w.t.Fatal("the hub still has work after 1,000,000 iterations")
		}
		if more {
			more = w.hub.Step()
		}

		read = false
		for _, c := range w.clients {
			read = c.read(w.t, 1+w.rng.IntN(20)) > 0 || read
		}

		select {
		case <-w.hub.notify:
			more = true
		default:
		}
	}
}

// checkEnd checks that every watcher has received all its events, that progress requests are answered, and that closed
// streams leave nothing behind.
func (w *world) checkEnd() {
	w.runUntilIdle()
	for _, c := range w.clients {
		c.requestProgress(w.published)
	}

	w.runUntilIdle()
	for i, c := range w.clients {
		// A progress request stays open while one of the stream's watchers has a start revision in the future.
		future := false
		for id, x := range c.live {
			future = future || x.request.Start > w.published
			if expected := x.expected(w.store.allEvents(), w.published); len(expected) > 0 || !x.createdSeen {
				w.t.Errorf("watcher %d of stream %d %+v, at %d, misses %d events up to %d",
					id, i, x.request, x.next, len(expected), w.published)
			}
		}

		if waits := c.stream.mu.progressRequested; waits != future {
			w.t.Errorf("stream %d: progress request still open = %v, want %v (only with a future start)",
				i, waits, future)
		}
		if len(c.live) > 0 && !future && c.lastProgress < c.requestedAt {
			w.t.Errorf("stream %d: last progress = %d, want at least %d", i, c.lastProgress, c.requestedAt)
		}

		w.coverage["events"] += c.eventsReceived
		w.coverage["compacted"] += c.canceledCompacted
		w.coverage["canceled at a large revision"] += c.canceledTooLarge
		w.coverage["deferred previous versions"] += c.deferred
	}

	wantBehind(w.t, w.hub, 0)
	wantNothingQueued(w.t, w.hub)
	wantNoOpenViews(w.t, w.store)
	if got := w.hub.Stats().RingBytes; got > w.hub.opts.RingBytes {
		w.t.Errorf("RingBytes = %d, want at most %d", got, w.hub.opts.RingBytes)
	}

	// Close all streams, and check that the hub forgets them.
	for _, c := range w.clients {
		c.closeErr = ErrClosed
		c.stream.Close()
	}

	w.runUntilIdle()
	p := &w.hub.pump
	stats := w.hub.Stats()
	for what, n := range map[string]int{
		"watchers":               stats.Watchers,
		"streams":                stats.Streams,
		"synced watchers":        len(p.synced.members.items),
		"postponed watchers":     len(p.synced.later),
		"indexed keys":           len(p.synced.all.keys),
		"catch-up groups":        len(p.catchUpGroups),
		"watchers with Progress": len(p.progressWatchers.items),
		"open progress requests": len(p.progressRequests.items),
	} {
		if n != 0 {
			w.t.Errorf("%d %s remain after all streams were closed, want 0", n, what)
		}
	}
	if p.synced.all.ranges != nil {
		w.t.Error("the range index is not empty after all streams were closed")
	}
}

// Each watcher receives exactly the events that match its request, in order and without duplicates, unless it is
// canceled because its next revision is compacted or too large. Progress never covers undelivered events.
func TestWatchersAgainstModel(t *testing.T) {
	t.Parallel()
	worlds := seeds.Count(300)

	total := map[string]int{}
	for seed := range uint64(worlds) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			w := newWorld(t, seed)
			for range 600 {
				w.step()
				w.checkQueuedBytes()
			}
			w.checkEnd()
			for what, n := range w.coverage {
				total[what] += n
			}
		})
	}

	// The test proves little unless the random steps have reached the interesting situations often enough.
	t.Logf("in %d worlds: %v", worlds, total)
	for _, what := range []string{
		"events", "compacted", "switches", "watches", "steps with full queues", "canceled at a large revision",
		"deferred previous versions",
	} {
		if total[what] < worlds/4 {
			t.Errorf("coverage: %d %s, want at least %d", total[what], what, worlds/4)
		}
	}
}
