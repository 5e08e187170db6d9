package watch

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/store/kv"
)

// One revision can have more events, or larger previous versions, than the hub may hold in memory. Above
// limits.revisionBytes, the hub queues a placeholder (a Large) instead of the events, and the stream's reader gets them
// from the store with Stream.ReadLarge. If the revision is compacted in the meantime, the hub keeps a store snapshot
// open for keptTicks. In the requests below, an End of {0} means all keys from Key on.

const (
	largeKeys    = 100
	previousSize = 10_000
	// cachedBytes limits the previous versions that a stream caches, and messageBytes limits one message.
	cachedBytes  = 5 * previousSize
	messageBytes = 20 * previousSize
)

// deleteLargeValues writes largeKeys values of previousSize bytes, calls watch to add watchers, and deletes all values
// in one revision. Together, the deleted values are five times as large as messageBytes.
func deleteLargeValues(t *testing.T, watch func(*fixture)) *fixture {
	f := newFixture(t, Options{StreamBytes: cachedBytes, QueueBytes: messageBytes})
	var puts, deletions []kv.KeyValue
	for i := range largeKeys {
		puts = append(puts, put(i, strings.Repeat("x", previousSize)))
		deletions = append(deletions, del(i))
	}
	f.write(puts...)
	watch(f)
	f.write(deletions...)
	f.runUntilIdle()
	return f
}

// readPrevious takes the next response, which must have events, and reads the previous version of each.
func (f *fixture) readPrevious(s *Stream) (events int) {
	f.Helper()
	r, ok, err := s.take()
	if !ok || err != nil {
		f.Fatalf("take() = %v, %v; want a response with events", ok, err)
	}

	for _, e := range r.Events {
		prev, err := s.Previous(e)
		if err != nil || prev == nil || len(prev.Value) != previousSize || string(prev.Key) != string(e.KV.Key) {
			f.Fatalf("Previous(%s) = %+v, %v; want that key with a %d-byte value", e.KV.Key, prev, err, previousSize)
		}
	}

	return len(r.Events)
}

// However much data a revision deletes, the previous versions take a bounded amount of memory while they wait to be
// sent, and every watcher receives all of them.
func TestPreviousVersionsAreBounded(t *testing.T) {
	var streams []*Stream
	f := deleteLargeValues(t, func(f *fixture) {
		for range 3 {
			s := f.hub.Stream()
			_, err := s.Watch(context.Background(), Request{Key: key(0), End: []byte{0}, PrevKV: true, Fragment: true})
			if err != nil {
				t.Fatal(err)
			}
			wantCreated(t, s)
			streams = append(streams, s)
		}
	})

	// The limit is one stream's cache of previous versions, plus the events themselves, which the streams share.
	maxBytes := int64(cachedBytes + largeKeys*(eventOverhead+len(key(0))+len(streams)*pointerBytes))
	for _, s := range streams {
		if n := f.readPrevious(s); n != largeKeys {
			t.Errorf("%d events, want %d", n, largeKeys)
		}
		if queued := f.hub.Stats().QueuedBytes; queued > maxBytes {
			t.Errorf("%d bytes are queued, want at most %d", queued, maxBytes)
		}
	}

	wantNoOpenViews(t, f.store)
}

// A watcher that does not accept fragments is canceled at a revision that does not fit in one message, and receives
// nothing later. A watcher that matches only a small part of the same revision receives that part.
func TestTooLargeRevisionCancelsWatcher(t *testing.T) {
	var few *Stream
	f := deleteLargeValues(t, func(f *fixture) {
		// Watcher 0 needs all deleted values, which is too much. Watcher 1 needs none, and the watcher of the stream
		// few needs only ten.
		f.watch(Request{Key: key(0), End: []byte{0}, PrevKV: true})
		f.watch(Request{Key: key(0), End: []byte{0}})
		few = f.hub.Stream()
		_, err := few.Watch(context.Background(), Request{Key: key(largeKeys - 10), End: []byte{0}, PrevKV: true})
		if err != nil {
			t.Fatal(err)
		}
	})

	f.write(put(1, "later"))
	canceled := false
	// Read all five responses: two creations, watcher 0's cancellation, and watcher 1's two revisions.
	for range 5 {
		f.runUntilIdle()
		r, ok, err := f.stream.take()
		switch {
		case err != nil:
			t.Fatal(err)
		case ok && r.Canceled:
			canceled = r.ID == 0 && errors.Is(r.Err, ErrTooLarge)
		case len(r.Events) > 0 && r.ID == 0:
			t.Errorf("the watcher with PrevKV got %d events, want none", len(r.Events))
		}
	}

	if !canceled {
		t.Error("the watcher with PrevKV was not canceled with ErrTooLarge")
	}
	if got := f.hub.Stats().Watchers; got != 2 {
		t.Errorf("Watchers = %d, want 2", got)
	}

	wantCreated(t, few)
	if n := f.readPrevious(few); n != 10 {
		t.Errorf("%d events, want 10", n)
	}
}

// deleteManyKeys creates the watchers, and then deletes so many keys in revision 3 that the hub queues a placeholder (a
// Large) instead of the events.
func deleteManyKeys(t *testing.T, watchers ...Request) *fixture {
	f := newFixture(t, Options{})
	f.hub.limits.revisionBytes = 5 * eventOverhead
	var puts, deletions []kv.KeyValue
	for i := range largeKeys {
		puts = append(puts, put(i, "v"))
		deletions = append(deletions, del(i))
	}

	f.write(puts...)
	for _, r := range watchers {
		f.watch(r)
	}
	f.responses()
	f.write(deletions...)
	f.runUntilIdle()
	return f
}

// The previous versions of the deleted keys are twice as large as limits.revisionBytes. Only the watcher that requests
// them gets a placeholder, and the other watcher gets the events themselves.
func TestRevisionIsLargeOnlyWithPrevKV(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.limits.revisionBytes = 5 * previousSize
	var puts, deletions []kv.KeyValue
	for i := range 10 {
		puts = append(puts, put(i, strings.Repeat("x", previousSize)))
		deletions = append(deletions, del(i))
	}

	f.write(puts...)
	f.watch(Request{Key: key(0), End: key(10), PrevKV: true})
	f.watch(Request{Key: key(0), End: key(10)})
	f.responses()
	f.write(deletions...)
	f.runUntilIdle()

	for range 2 {
		if r := f.next(); (r.Large != nil) != r.Request.PrevKV {
			t.Errorf("watcher with PrevKV = %v: Large = %v, want a Large only with PrevKV", r.Request.PrevKV, r.Large)
		}
	}
}

// The events of a large revision are not queued. The watcher of one key receives its event as usual.
func TestLargeRevisionIsNotQueued(t *testing.T) {
	f := deleteManyKeys(t, Request{Key: key(10), End: key(90)}, Request{Key: key(95)})
	// The queue holds one placeholder and one event, each of about eventOverhead bytes, instead of 81 events.
	if queued := f.hub.Stats().QueuedBytes; queued > 3*eventOverhead {
		t.Errorf("QueuedBytes = %d, want at most %d", queued, 3*eventOverhead)
	}

	large := f.next()
	next := 10
	err := f.stream.ReadLarge(&large, func(e *kv.Event, _ *kv.KeyValue) error {
		if string(e.KV.Key) != string(key(next)) {
			t.Errorf("event of %s, want %s", e.KV.Key, key(next))
		}
		next++
		return nil
	})
	if err != nil {
		t.Errorf("ReadLarge: error = %v, want nil", err)
	}
	if next != 90 {
		t.Errorf("the events end before key %d, want 90", next)
	}

	if one := f.next(); len(one.Events) != 1 || one.ID != 1 {
		t.Errorf("next response = %s, want one event for watcher 1", describe(one))
	}
}

// If a large revision is still queued long after it was compacted, the watcher is canceled and receives no later
// events. A client that does not read thus cannot keep a snapshot open.
func TestLargeRevisionIsCompactedInTheQueue(t *testing.T) {
	f := deleteManyKeys(t, Request{Key: key(0), End: []byte{0}, Fragment: true})
	f.write(put(1, "later"))
	f.runUntilIdle()
	f.hub.Publish(f.store.compact(4))
	f.tick(keptTicks + 1)
	wantNoOpenViews(t, f.store)

	r := f.next()
	err := f.stream.ReadLarge(&r, func(*kv.Event, *kv.KeyValue) error { return errors.New("an event") })
	if !errors.Is(err, ErrCanceled) || !r.Canceled || r.CompactRevision != 4 {
		t.Errorf("got %s (error %v), want ErrCanceled with the compact revision 4", describe(r), err)
	}

	f.wantResponses()
	if got := f.hub.Stats().Watchers; got != 0 {
		t.Errorf("Watchers = %d, want 0", got)
	}
	wantNothingQueued(t, f.hub)
	wantNoOpenViews(t, f.store)
}

// A watcher that keeps up receives a large revision, no matter how soon the revision is compacted. The subtests differ
// in where the revision is when the compaction happens.
func TestCompactionSparesWatcherThatKeptUp(t *testing.T) {
	const keys = 600
	var puts, deletions []kv.KeyValue
	for i := range keys {
		puts = append(puts, put(i, "v"))
		deletions = append(deletions, del(i))
	}

	for _, when := range []string{"queued", "in the ring", "only in the store", "compaction not published"} {
		t.Run(when, func(t *testing.T) {
			f := newFixture(t, Options{})
			f.write(puts...)
			c := newClient(f.hub, f.store)
			c.watch(t, 2, 0, Request{Key: key(0), End: []byte{0}, PrevKV: true})
			f.runUntilIdle()

			// Delete all keys in revision 3. A batch that is published without its blocks of events must be read from
			// the store. Otherwise it stays in the ring, the hub's memory of recent batches, until runUntilIdle queues
			// it.
			changes := f.store.write(oneBlock, deletions)
			if when == "only in the store" {
				changes.Blocks = nil
			}
			f.hub.Publish(changes)
			if when == "queued" {
				f.runUntilIdle()
			}
			// Write revision 4, and compact the deletions away.
			f.write(put(1, "later"))
			compaction := f.store.compact(4)
			if when != "compaction not published" {
				f.hub.Publish(compaction)
			}

			f.runUntilIdle()
			c.read(t, 10)
			f.runUntilIdle()
			if c.eventsReceived != keys+1 {
				t.Errorf("received %d events, want %d", c.eventsReceived, keys+1)
			}
			wantNoOpenViews(t, f.store)
		})
	}
}

// All watchers wait while the hub distributes one round of events, so the work of a round must not be the product of
// watchers and events. Here n watchers with different ranges each cover all n written keys.
func TestWorkOfIterationIsBounded(t *testing.T) {
	const n = 3000
	var puts []kv.KeyValue
	for i := range n {
		puts = append(puts, put(i, "v"))
	}

	for name, test := range map[string]struct {
		request     Request
		perRevision int
	}{
		"one revision":   {Request{}, n},
		"many revisions": {Request{}, 1},
		"filtered":       {Request{NoPut: true}, n},
		"future start":   {Request{Start: 1e9}, n},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, Options{})
			for i := range n {
				f.stream = f.hub.Stream()
				test.request.End = append([]byte("z"), key(i)...)
				f.watch(test.request)
			}
			f.runUntilIdle()
			f.hub.Publish(f.store.write(oneBlock, slices.Collect(slices.Chunk(puts, test.perRevision))...))

			// Run one round directly, to get at its count of matched (event, watcher) pairs.
			r := groupRead{hub: f.hub, pump: &f.hub.pump, group: f.hub.pump.synced}
			if err := r.spans(f.hub.mu.ring.spans); err != nil {
				t.Fatal(err)
			}
			if !r.moved {
				t.Error("the group did not advance")
			}
			if r.matches > n*n/10 {
				t.Errorf("%d matches for %d watchers and events, want at most %d", r.matches, n, n*n/10)
			}
		})
	}
}

// The hub normally keeps a snapshot open for a queued revision that was compacted. It must not do so while disk space
// is low, because the snapshot prevents the compaction from freeing space.
func TestNoHistoryIsKeptOnFullDisk(t *testing.T) {
	for _, low := range []bool{false, true} {
		f := deleteManyKeys(t, Request{Key: key(0), End: []byte{0}})
		f.hub.opts.LowOnSpace = func() bool { return low }
		f.hub.Publish(f.store.compact(3))
		f.runUntilIdle()

		if keeps := f.hub.KeepsHistory(); keeps == low {
			t.Errorf("with LowOnSpace = %v: KeepsHistory() = %v, want %v", low, keeps, !low)
		}
	}
}
