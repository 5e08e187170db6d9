package watch

import (
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/store/kv"
)

// These tests check how watchers that are behind catch up. The hub serves watchers in groups that are at the same
// revision. The synced group follows the newest events. A watcher with an old start revision gets a catch-up group,
// which is merged into the synced group when it reaches it. A group reads from the ring, an in-memory buffer of the
// latest revisions, if that reaches back far enough, and otherwise from the store's history.
//
// Hub.Step runs one iteration, which advances the synced group and one catch-up group. Hub.limits bounds the work of an
// iteration, and the number of catch-up groups. That number applies separately to old and to recent revisions.

// oldRevisions is the length of the history in the tests of a recent watcher. It is far more than a catch-up group can
// read in fewIterations, if it reads one revision in each.
const (
	oldRevisions  = 1000
	fewIterations = 20
)

// wantRecentWatcherServed opens a stream that watches the last two revisions of key 1, and checks that both events are
// queued within fewIterations.
func (f *fixture) wantRecentWatcherServed() {
	f.Helper()
	recent := f.hub.Stream()
	if _, err := recent.Watch(f.Context(), Request{Key: key(1), Start: f.hub.revision() - 1}); err != nil {
		f.Fatal(err)
	}
	for range fewIterations {
		f.hub.Step()
	}

	if n := len(recent.mu.items); n != 2 {
		f.Errorf("%d responses are queued for the recent watcher, want 2: its creation, and its events", n)
	}
}

// A watcher whose events are all in the ring does not wait for watchers that read the whole history.
func TestRingReadersDoNotWaitForHistory(t *testing.T) {
	f := newFixture(t, Options{RingBytes: 3000}) // about 30 revisions
	f.watch(Request{Key: key(2)})                // without a watcher the ring is empty
	for range oldRevisions {
		f.write(put(1, "a"))
	}
	f.runUntilIdle()

	// A watcher of the whole history occupies the only catch-up group for old revisions.
	f.hub.limits = limits{
		events:        1, // one revision per iteration, from the history
		bytes:         1, // and from the ring
		catchUpGroups: 1,
		joinBytes:     5 * eventOverhead, // the recent watcher's two events fit in one response
	}
	f.watch(Request{Key: key(1), Start: 2})
	f.hub.Step()

	f.wantRecentWatcherServed()
	wantBehind(t, f.hub, 1)
}

// A watcher that is a few revisions behind does not wait for watchers of old revisions even if the ring is empty, as it
// is after a large deletion. The old watchers' iterations also end early if each event matches many watchers.
func TestRecentWatcherWithoutRing(t *testing.T) {
	const oldWatchers = 20
	f := newFixture(t, Options{RingBytes: 1})
	for range oldRevisions {
		f.write(put(1, "a"))
	}

	// Watchers of the whole history occupy the only catch-up group for old revisions.
	f.hub.limits.catchUpGroups = 1
	f.hub.limits.matches = oldWatchers / 2 // one revision exceeds this, and ends the iteration
	f.hub.limits.joinDistance = 10         // the recent watcher is too far ahead to join their group
	f.hub.limits.recentRevisions = 10      // but counts as recent, and may start its own
	for range oldWatchers {
		f.watch(Request{Key: key(1), Start: 2})
	}
	f.hub.Step()

	f.wantRecentWatcherServed()
	wantBehind(t, f.hub, oldWatchers)
}

// The ring is empty while there are no watchers. A watcher that needs events from that time reads them from history.
func TestRingIsEmptyWithoutWatchers(t *testing.T) {
	f := newFixture(t, Options{})
	writeAndCheckRing := func(wantFilled bool) {
		t.Helper()
		f.write(put(1, "a"))
		f.hub.Step()
		if s := f.hub.Stats(); (s.RingBytes > 0) != wantFilled {
			t.Errorf("with %d watchers: RingBytes = %d, want non-zero: %v", s.Watchers, s.RingBytes, wantFilled)
		}
	}

	writeAndCheckRing(false)
	f.watch(Request{Key: key(1), Start: 2})
	writeAndCheckRing(true)
	f.runUntilIdle()
	if received := strings.Count(strings.Join(f.responses(), " "), "=a/"); received != 2 {
		t.Errorf("received %d revisions, want 2", received)
	}

	f.stream.Close()
	f.hub.Step()
	writeAndCheckRing(false)
}

// A catch-up group picks up the waiting watchers that it reaches. They do not each read the whole history.
func TestCatchUpGroupCollectsWatchers(t *testing.T) {
	const (
		revisions             = 400
		watchers              = 39
		spacing               = 10 // between the start revisions of two watchers
		revisionsPerIteration = 4
		maxIterations         = 2 * revisions / revisionsPerIteration // twice as many as one pass over the history
	)

	f := newFixture(t, Options{RingBytes: 1})
	f.hub.limits = limits{
		events:  revisionsPerIteration,
		matches: 1000,    // never reached
		bytes:   1 << 20, // never reached
		// The first watcher gets the only group. The others are too far ahead to join it at once, and have to wait.
		catchUpGroups: 1,
		joinDistance:  revisionsPerIteration,
	}
	for range revisions {
		f.write(put(1, "a"))
	}

	wantEvents := 0
	for i := range watchers {
		f.watch(Request{Key: key(1), Start: kv.Revision(2 + spacing*i)})
		wantEvents += revisions - spacing*i
	}

	for iterations := 1; f.hub.Step(); iterations++ {
		if iterations > maxIterations {
			t.Fatalf("%d watchers are still behind after %d iterations, want all to catch up in %d",
				f.hub.Stats().Behind, iterations, maxIterations)
		}
	}

	received := f.responses()
	for i := range watchers {
		if want := fmt.Sprintf("%d@%d created", i, revisions+1); received[i] != want {
			t.Errorf("response %d = %q, want %q", i, received[i], want)
		}
	}
	if got := strings.Count(strings.Join(received[watchers:], " "), "=a/"); got != wantEvents {
		t.Errorf("%d events, want %d", got, wantEvents)
	}
}

// A catch-up group may overtake the synced group if the synced group has read less of the ring in the meantime. Its
// watcher then joins a group that is behind it, and must not receive the revisions in between a second time.
func TestCatchUpGroupOvertakesSyncedGroup(t *testing.T) {
	t.Run("the groups are merged", func(t *testing.T) { testOvertaking(t, 1<<20) })

	// The queue has room for 12 of the 18 events. The watcher drops out of its group just ahead of the synced group.
	t.Run("the watcher's queue is full", func(t *testing.T) { testOvertaking(t, 2500) })
}

func testOvertaking(t *testing.T, streamBytes int) {
	const lastRevision = 19

	// A revision takes about 100 bytes in the ring, and counts as 5 bytes (key and value) when it is read from history.
	// The ring thus loses the first revisions, and one iteration reads either one revision from the ring or the whole
	// history.
	f := newFixture(t, Options{RingBytes: 1500, StreamBytes: streamBytes})
	f.hub.limits.events = 100
	f.hub.limits.bytes = 95
	f.hub.limits.catchUpGroups = 1

	// Bring the synced group to revision 11. It needs a watcher, or it would skip ahead without reading.
	if _, err := f.hub.Stream().Watch(t.Context(), Request{Key: key(2)}); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		f.write(put(1, "a"))
	}
	f.runUntilIdle()

	// Add a watcher of the whole history, and write up to lastRevision. In the next iteration, the synced group only
	// gets to revision 12, and the new watcher's group overtakes it.
	f.watch(Request{Key: key(1), Start: 2})
	wantCreated(t, f.stream)
	for range 8 {
		f.write(put(1, "b"))
	}
	f.hub.Step()

	// Alternate between the client and the hub until both are idle. Each revision must arrive once, in order.
	next, responses := kv.Revision(2), 0
	for range 100 {
		r, ok, err := f.stream.take()
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range r.Events {
			if e.KV.ModRevision != next {
				t.Fatalf("revision %d, want %d", e.KV.ModRevision, next)
			}
			next++
		}

		if ok {
			responses++
		}
		if synced := f.hub.pump.synced.revision; responses == 1 && synced >= next {
			t.Fatalf("after one response, the synced group is at %d, want it overtaken and below %d", synced, next)
		}
		if !f.hub.Step() && !ok {
			break
		}
	}

	if next-1 != lastRevision {
		t.Errorf("last received revision = %d, want %d", next-1, lastRevision)
	}
	wantBehind(t, f.hub, 0)
}
