package watch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/store/kv"
)

// A lookup is a random read of the store, for an event's previous version or large value. Each stream runs the lookups
// for its own queue, several at a time, and starts them before the client asks for the events ("reading ahead").
// client.watch takes the store's current revision and compact revision, followed by the request.

// A watcher with PrevKV that starts 500 revisions behind catches up, although each lookup of a previous version takes 5
// ms and there are 1,000 writes per second. It never delays a watcher that needs no lookups.
func TestWatchersOnSlowDisk(t *testing.T) {
	const (
		behind = 500
		writes = 1000
	)

	synctest.Test(t, func(t *testing.T) {
		s := newStore()
		s.onLookup = func() { <-time.After(5 * time.Millisecond) }
		for range behind {
			s.write(oneBlock, []kv.KeyValue{put(1, "old")})
		}

		h := New(Options{History: s.view, Revision: 1 + behind})
		defer h.Close()
		slow := newClient(h, s)
		slow.watch(t, 1+behind, 0, Request{Key: key(1), Start: 2, PrevKV: true})
		quick := newClient(h, s)
		quick.watch(t, 1+behind, 0, Request{Key: key(1)})

		caughtUp := make(chan error, 1)
		go func() { caughtUp <- slow.receive(t, behind+writes) }()

		for i := range writes {
			<-time.After(time.Millisecond)
			h.Publish(s.write(oneBlock, []kv.KeyValue{put(1, "new")}))
			written := time.Now()
			if err := quick.receive(t, i+1); err != nil || time.Since(written) > 0 {
				t.Errorf("watcher without PrevKV, write %d: delay %v, error %v; want neither",
					i, time.Since(written), err)
				break
			}
		}

		select {
		case err := <-caughtUp:
			if err != nil {
				t.Errorf("watcher with PrevKV: %v", err)
			}
		case <-time.After(100 * time.Millisecond):
			t.Error("the watcher with PrevKV has not caught up 100 ms after the last write")
			slow.stream.Close()
			<-caughtUp
		}
	})
}

// While the sender waits for the client, the stream reads the previous versions for its queue in the background. A
// stream that is closed meanwhile leaks no memory, snapshots or goroutines.
func TestLookupsOverlapWithSending(t *testing.T) {
	const writes = 500

	for _, closeEarly := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore()
			s.onLookup = func() { <-time.After(time.Millisecond) }
			for range writes {
				s.write(oneBlock, []kv.KeyValue{put(1, strings.Repeat("v", 1000))})
			}

			h := New(Options{History: s.view, Revision: 1 + writes})
			defer h.Close()
			c := newClient(h, s)
			c.watch(t, 1+writes, 0, Request{Key: key(1), Start: 2, PrevKV: true})
			synctest.Wait()
			if err := c.receive(t, 1); err != nil {
				t.Fatal(err)
			}

			if !closeEarly {
				// The client is busy for a second, which is enough for all lookups. The rest must then arrive at once.
				<-time.After(time.Second)
				resumed := time.Now()
				if err := c.receive(t, writes); err != nil || time.Since(resumed) > 0 {
					t.Errorf("reading the backlog: delay %v, error %v; want neither", time.Since(resumed), err)
				}
			}

			c.stream.Close()
			<-time.After(time.Second)
			wantNothingQueued(t, h)
			wantNoOpenViews(t, s)
			if got := h.readingAhead.Load(); got != 0 {
				t.Errorf("%d streams are reading ahead after Close, want 0", got)
			}
		})
	}
}

// receive reads and checks responses until the client has received the given total number of events.
func (c *client) receive(t *testing.T, events int) error {
	for c.eventsReceived < events {
		r, err := c.stream.Next(t.Context())
		if err != nil {
			return err
		}
		if err := c.check(r); err != nil {
			return err
		}
	}
	return nil
}

// If two streams need the previous version of the same event, it is read only once.
func TestStreamsShareLookups(t *testing.T) {
	f := newFixture(t, Options{})
	f.write(put(1, "a"))
	clients := []*client{newClient(f.hub, f.store), newClient(f.hub, f.store)}
	for _, c := range clients {
		c.watch(t, 2, 0, Request{Key: key(1), PrevKV: true})
	}

	f.write(put(1, "b"))
	f.runUntilIdle()
	for _, c := range clients {
		c.read(t, 2)
	}

	if n := f.store.lookups(); n != 1 {
		t.Errorf("%d lookups for one event on two streams, want 1", n)
	}
}

// A stream that looked up a previous version only for another stream must stop counting it as cached. Otherwise the
// stream would eventually reach its limit and stop reading ahead.
func TestLookupForAnotherStreamIsForgotten(t *testing.T) {
	f := newFixture(t, Options{})
	for range 3 {
		f.write(put(1, "a"))
	}

	// Both watchers share the same events. Only the first needs previous versions, but the second is read first, and so
	// runs the lookups.
	f.watch(Request{Key: key(1), Start: 2, PrevKV: true})
	plain := newClient(f.hub, f.store)
	plain.watch(t, 4, 0, Request{Key: key(1), Start: 2})
	f.runUntilIdle()

	plain.read(t, 2)
	if kept := plain.stream.cachedBytes.Load(); kept != 0 {
		t.Errorf("cachedBytes after all events were read = %d, want 0", kept)
	}
}

// The values and previous versions of queued events stay readable for keptTicks after a compaction. If the client waits
// longer, the watcher is canceled and receives no later events.
//
// In the expected responses, "0@4" is watcher 0 at revision 4, and "k001=b/3(a/2)" is a put of b at revision 3, whose
// previous version is a from revision 2.
func TestCompactionOfQueuedEvents(t *testing.T) {
	for ticks, want := range map[int]string{
		keptTicks:     "0@4 k001=a/2 k001=b/3(a/2) k001=c/4(b/3)",
		keptTicks + 1: "0@4 canceled compacted 4",
	} {
		f := newFixture(t, Options{})
		for _, value := range []string{"a", "b", "c"} {
			f.write(put(1, value))
		}
		f.watch(Request{Key: key(1), Start: 2, PrevKV: true})
		f.runUntilIdle()

		f.hub.Publish(f.store.compact(4))
		f.tick(ticks)
		f.wantResponses("0@4 created", want)

		f.runUntilIdle()
		wantNothingQueued(t, f.hub)
		wantNoOpenViews(t, f.store)
	}
}
