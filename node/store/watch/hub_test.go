package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

// These tests drive a Hub step by step. The hub distributes events in bounded iterations, which a goroutine (the pump)
// normally runs, and the tests run with Hub.Step. Each stream has a queue of responses for its client.
//
// The fake store starts at revision 1, so the first write has revision 2. Expected responses are written as
// "watcherID@revision events": see describe. The ID -1 denotes a progress response for the whole stream.

// oneBlock makes store.write put all events into one block.
func oneBlock() bool { return false }

// fixture is a hub with one stream, on a fake store. The hub has no goroutine: the test runs its iterations.
type fixture struct {
	*testing.T
	hub    *Hub
	store  *store
	stream *Stream
}

func newFixture(t *testing.T, o Options) *fixture {
	f := &fixture{T: t, store: newStore()}
	o.History, o.Revision = f.store.view, 1
	f.hub = NewStepped(o)
	f.stream = f.hub.Stream()
	return f
}

func (f *fixture) runUntilIdle() {
	f.Helper()
	for range 10_000 {
		if !f.hub.Step() {
			return
		}
	}
	f.Fatal("the pump still has work after 10,000 iterations")
}

func (f *fixture) write(changes ...kv.KeyValue) { f.hub.Publish(f.store.write(oneBlock, changes)) }

func (f *fixture) watch(r Request) int64 {
	f.Helper()
	id, err := f.stream.Watch(context.Background(), r)
	if err != nil {
		f.Fatal(err)
	}
	return id
}

// next takes the next response, which must already be queued.
func (f *fixture) next() Response {
	f.Helper()
	r, ok, err := f.stream.take()
	if !ok || err != nil {
		f.Fatalf("take() = %v, %v; want a response", ok, err)
	}
	return r
}

// responses runs the hub and reads the stream until both are idle. It returns the responses as formatted by describe.
func (f *fixture) responses() []string {
	f.Helper()
	f.runUntilIdle()
	var lines []string
	for range 10_000 {
		r, ok, err := f.stream.take()
		if err != nil {
			return append(lines, "ended: "+err.Error())
		}
		if !ok {
			return lines
		}
		lines = append(lines, describe(r))
		f.runUntilIdle()
	}

	f.Fatal("the stream still has responses after 10,000 reads")
	return nil
}

// describe formats r as "watcherID@revision", followed by its flags and events. For example, "0@4 k001=b/4(a/2)" is a
// response to watcher 0 at revision 4, in which k001 was set to "b" at revision 4, replacing "a" from revision 2.
func describe(r Response) string {
	line := fmt.Sprintf("%d@%d", r.ID, r.Revision)
	if r.Created {
		line += " created"
	}
	if r.Canceled {
		line += " canceled"
	}
	if r.CompactRevision != 0 {
		line += fmt.Sprintf(" compacted %d", r.CompactRevision)
	}

	if r.Err != nil {
		line += " " + r.Err.Error()
	}

	for _, e := range r.Events {
		line += fmt.Sprintf(" %s=%s/%d", e.KV.Key, e.KV.Value, e.KV.ModRevision)
		if r.Request.PrevKV && e.Prev != nil {
			line += fmt.Sprintf("(%s/%d)", e.Prev.Value, e.Prev.ModRevision)
		}
	}

	return line
}

func (f *fixture) wantResponses(want ...string) {
	f.Helper()
	if got := f.responses(); !slices.Equal(got, want) {
		f.Errorf("responses:\ngot   %q\nwant  %q", got, want)
	}
}

// wantUnordered is like wantResponses, but ignores the order: the order among watchers of the same event is not
// defined.
func (f *fixture) wantUnordered(want ...string) {
	f.Helper()
	got := f.responses()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		f.Errorf("sorted responses:\ngot   %q\nwant  %q", got, want)
	}
}

// wantCreated takes the next response from s, which must report that a watcher was created.
func wantCreated(t *testing.T, s *Stream) {
	t.Helper()
	if r, ok, err := s.take(); !ok || err != nil || !r.Created {
		t.Fatalf("take() = %+v, %v, %v; want a Created response", r, ok, err)
	}
}

func wantNothingQueued(t *testing.T, h *Hub) {
	t.Helper()
	if got := h.Stats().QueuedBytes; got != 0 {
		t.Errorf("QueuedBytes = %d, want 0", got)
	}
}

func wantBehind(t *testing.T, h *Hub, want int) {
	t.Helper()
	if got := h.Stats().Behind; got != want {
		t.Errorf("%d watchers are behind, want %d", got, want)
	}
}

func wantNoOpenViews(t *testing.T, s *store) {
	t.Helper()
	if got := s.openViews(); got != 0 {
		t.Errorf("%d store snapshots are open, want 0", got)
	}
}

// As in etcd, automatic watch IDs count up from 0 and skip the IDs that are in use. Requesting an ID that is in use
// fails, and so does canceling a watcher twice. Neither failure queues a response.
func TestWatchIDsMatchEtcd(t *testing.T) {
	f := newFixture(t, Options{})
	for _, want := range []int64{0, 1} {
		if id := f.watch(Request{Key: key(1)}); id != want {
			t.Errorf("automatic ID = %d, want %d", id, want)
		}
	}

	if id := f.watch(Request{Key: key(1), ID: 2}); id != 2 {
		t.Errorf("explicit ID = %d, want 2", id)
	}
	if id := f.watch(Request{Key: key(1)}); id != 3 {
		t.Errorf("automatic ID while 0, 1 and 2 are in use = %d, want 3", id)
	}
	if _, err := f.stream.Watch(context.Background(), Request{Key: key(1), ID: 2}); !errors.Is(err, ErrDuplicate) {
		t.Errorf("Watch with an ID in use: error = %v, want ErrDuplicate", err)
	}

	if ok, err := f.stream.Cancel(context.Background(), 2); !ok || err != nil {
		t.Errorf("Cancel = %v, %v; want true, nil", ok, err)
	}
	if ok, err := f.stream.Cancel(context.Background(), 2); ok || err != nil {
		t.Errorf("second Cancel = %v, %v; want false, nil", ok, err)
	}

	f.wantResponses("0@1 created", "1@1 created", "2@1 created", "3@1 created", "2@1 canceled")
}

// Watch returns an error for an invalid request, and queues no response. The caller reports the error with Reject,
// whose response has etcd's form: it has the ID -1, and is both created and canceled.
func TestInvalidRequestsAreRejected(t *testing.T) {
	f := newFixture(t, Options{})
	for _, r := range []Request{{Key: key(2), End: key(1)}, {Key: key(2), End: key(2)}} {
		if _, err := f.stream.Watch(context.Background(), r); !errors.Is(err, ErrEmptyRange) {
			t.Errorf("Watch of [%q, %q): error = %v, want ErrEmptyRange", r.Key, r.End, err)
		}
	}

	_, err := f.stream.Watch(context.Background(), Request{Key: key(2), Start: -1})
	if !errors.Is(err, kv.ErrCompacted) {
		t.Errorf("Watch with a negative Start: error = %v, want ErrCompacted", err)
	}

	if err := f.stream.Reject(context.Background(), ErrEmptyRange); err != nil {
		t.Errorf("Reject: error = %v, want nil", err)
	}
	f.wantResponses("-1@1 created canceled watcher range is empty")
}

// Each watcher receives the events of a revision that pass its filters in one response. A deletion is written with an
// empty value.
func TestOneResponsePerRevision(t *testing.T) {
	f := newFixture(t, Options{})
	// The range from "\x00" to "\x00" means all keys. Watcher 1 ignores puts, and watcher 2 ignores deletions.
	f.watch(Request{Key: []byte{0}, End: []byte{0}, PrevKV: true})
	f.watch(Request{Key: []byte{0}, End: []byte{0}, PrevKV: true, NoPut: true})
	f.watch(Request{Key: key(0), End: key(9), NoDelete: true})
	f.wantUnordered("0@1 created", "1@1 created", "2@1 created")

	f.write(put(1, "a"), put(2, "b"))
	f.wantUnordered("0@2 k001=a/2 k002=b/2", "2@2 k001=a/2 k002=b/2")

	f.write(del(1))
	f.wantUnordered("0@3 k001=/3(a/2)", "1@3 k001=/3(a/2)")

	f.write(put(1, "c"), del(2))
	f.wantUnordered("0@4 k001=c/4 k002=/4(b/2)", "1@4 k002=/4(b/2)", "2@4 k001=c/4")
}

// Unread revisions of a watcher are joined into one response, but an event never moves ahead of a progress response.
func TestRevisionsAreNotMergedAcrossProgress(t *testing.T) {
	f := newFixture(t, Options{})
	f.watch(Request{Key: key(1)})
	f.write(put(1, "a"))
	f.write(put(1, "b"))
	f.runUntilIdle()
	f.stream.Progress()
	f.runUntilIdle()
	f.write(put(1, "c"))
	f.wantResponses("0@1 created", "0@3 k001=a/2 k001=b/3", "-1@3", "0@4 k001=c/4")
}

// A client may give a watcher the ID -1. Its events must not be mistaken for a progress notification.
func TestProgressFollowsEventsOfWatcherMinusOne(t *testing.T) {
	f := newFixture(t, Options{})
	f.watch(Request{Key: key(1), ID: -1})
	f.write(put(1, "a"))
	f.write(put(2, "b"))
	f.runUntilIdle()
	f.stream.Progress()
	f.runUntilIdle()
	f.wantResponses("-1@1 created", "-1@2 k001=a/2", "-1@3")
}

// Watchers with compacted, past, current and future start revisions each begin at the right event. The ID of each
// watcher is 10 plus its start revision.
func TestStartRevisions(t *testing.T) {
	f := newFixture(t, Options{})
	for _, v := range []string{"a", "b", "c"} { // revisions 2 to 4
		f.write(put(1, v))
	}

	f.hub.Publish(f.store.compact(3))
	for _, start := range []kv.Revision{2, 3, 4, 5, 6, 0} {
		f.watch(Request{Key: key(1), ID: 10 + int64(start), Start: start, PrevKV: true})
	}

	// The progress request stays open until the store reaches the start revision of watcher 16.
	f.stream.Progress()
	f.wantUnordered(
		"10@4 created",
		"12@4 created", "12@4 canceled compacted 3",
		"13@4 created", "13@4 k001=b/3 k001=c/4(b/3)", // the version before "b" is compacted
		"14@4 created", "14@4 k001=c/4(b/3)",
		"15@4 created",
		"16@4 created")

	f.write(put(1, "d"))
	f.wantUnordered("10@5 k001=d/5(c/4)", "13@5 k001=d/5(c/4)", "14@5 k001=d/5(c/4)", "15@5 k001=d/5(c/4)")

	// At revision 6, watcher 16 starts too. All five remaining watchers get the event, and the progress response
	// follows.
	f.write(put(1, "e"))
	if received := f.responses(); len(received) != 6 || received[5] != "-1@6" {
		t.Errorf("got %q, want five events and then the progress that waited for the last watcher", received)
	}
}

// After the store has installed a snapshot, a watcher continues from history. A watcher with a future start revision
// receives nothing early.
func TestStoreSwitch(t *testing.T) {
	f := newFixture(t, Options{})
	f.watch(Request{Key: key(1)})
	f.watch(Request{Key: key(1), Start: 6, Progress: true})
	f.write(put(1, "a"))
	f.wantResponses("0@1 created", "1@1 created", "0@2 k001=a/2")

	// A snapshot brings revisions 3 and 4, whose events are never published. Watcher 0 receives them all the same.
	// Watcher 1 has not started yet, so neither a request nor a long idle time may produce a progress response.
	for _, v := range []string{"b", "c"} {
		f.store.write(oneBlock, []kv.KeyValue{put(1, v)})
	}
	f.hub.Publish(kv.Changes{Revision: 4, Switched: true})
	f.stream.Progress()
	f.hub.Tick(time.Unix(1, 0))
	f.runUntilIdle()
	f.hub.Tick(time.Unix(1e6, 0))
	f.wantResponses("0@4 k001=b/3 k001=c/4")

	// A second snapshot brings revisions 5 to 7, compacted at 6. Watcher 0 has lost revision 5, and is canceled.
	// Watcher 1 starts, and the progress request is finally answered.
	f.store.write(oneBlock, []kv.KeyValue{put(1, "d")}, []kv.KeyValue{put(1, "e")}, []kv.KeyValue{put(2, "x")})
	f.store.compact(6)
	f.hub.Publish(kv.Changes{Revision: 7, Compacted: 6, Switched: true})
	f.wantResponses("0@7 canceled compacted 6", "1@6 k001=e/6", "-1@7")
}

// A watcher with Request.Progress (here watcher 0) is notified after it has been idle for Options.ProgressInterval.
func TestProgressOnlyWhenIdle(t *testing.T) {
	f := newFixture(t, Options{ProgressInterval: time.Minute})
	f.watch(Request{Key: key(1), Progress: true})
	f.watch(Request{Key: key(2)})

	now := time.Unix(1e9, 0)
	tickAfter := func(d time.Duration) {
		now = now.Add(d)
		f.hub.Tick(now)
		f.runUntilIdle()
	}

	// The first tick starts the interval. Nothing is sent before it ends.
	tickAfter(0)
	f.wantResponses("0@1 created", "1@1 created")
	tickAfter(59 * time.Second)
	f.wantResponses()

	// When the interval ends, the stream has an unread event of watcher 1. The notification waits for the next tick.
	f.write(put(2, "a"))
	tickAfter(time.Second)
	f.wantResponses("1@2 k002=a/2")
	tickAfter(time.Second)
	f.wantResponses("0@2")

	// An event for watcher 0 just before the end of the next interval restarts the interval at the following tick.
	tickAfter(59 * time.Second)
	f.write(put(1, "b"))
	f.wantResponses("0@3 k001=b/3")
	tickAfter(time.Second)
	f.wantResponses()
	tickAfter(59 * time.Second)
	f.wantResponses()

	// That interval ends. While the client does not read its notification, no second one is queued.
	tickAfter(time.Second)
	tickAfter(time.Hour)
	tickAfter(time.Hour)
	f.wantResponses("0@3")
}

// A client may request progress repeatedly, as a waiting Kubernetes API server does ten times a second. It must receive
// responses even if the store is always ahead of the watchers, so each response answers the oldest open request.
func TestRepeatedProgressRequests(t *testing.T) {
	const (
		storeLead = 5 // revisions by which the store stays ahead of the watcher
		rounds    = 40
		// A request is answered after about storeLead rounds. Twice that leaves a margin.
		maxLag = 2 * storeLead
	)

	f := newFixture(t, Options{})
	f.hub.limits.bytes = 1 // one revision per iteration
	f.watch(Request{Key: key(1)})
	f.wantResponses("0@1 created")
	for range storeLead {
		f.write(put(2, "a"))
	}

	// In each round, both the store and the watcher advance by one revision. The writes are to another key, so all
	// responses are progress responses.
	progress := kv.Revision(0)
	for i := range rounds {
		f.write(put(2, "a"))
		f.stream.Progress()
		f.hub.Step()
		for {
			r, ok, err := f.stream.take()
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				break
			}
			progress = r.Revision
		}

		if watcherAt := f.hub.pump.synced.revision; i >= maxLag && progress < watcherAt-maxLag {
			t.Fatalf("round %d: progress = %d with the watcher at %d, want at least %d",
				i, progress, watcherAt, watcherAt-maxLag)
		}
	}

	f.runUntilIdle()
	const lastRevision = 1 + storeLead + rounds
	if r, ok, _ := f.stream.take(); !ok || r.ID != -1 || r.Revision != lastRevision {
		t.Errorf("last response = %+v (ok: %v), want stream progress at revision %d", r, ok, lastRevision)
	}
}

// A progress request on a stream without watchers is dropped. With a watcher, two open requests share one response.
func TestNoProgressWithoutWatchers(t *testing.T) {
	f := newFixture(t, Options{})
	f.stream.Progress()
	f.wantResponses()
	f.watch(Request{Key: key(1)})
	f.stream.Progress()
	f.stream.Progress()
	f.wantResponses("0@1 created", "-1@1")
}

// A slow stream queues at most Options.StreamBytes. When its client resumes, it receives all missed events from
// history.
func TestSlowStreamReadsHistory(t *testing.T) {
	const value = 1000 // bytes
	f := newFixture(t, Options{StreamBytes: 10 * value, RingBytes: 5 * value})
	f.watch(Request{Key: key(1)})

	// Write revisions 2 to 301 while the client does not read. The hub's buffer of recent events (the ring) keeps only
	// the last few.
	for range 300 {
		f.write(put(1, string(make([]byte, value))))
		f.runUntilIdle()
		if f.stream.mu.bytes > 10*value {
			t.Fatalf("%d bytes are queued, want at most %d", f.stream.mu.bytes, 10*value)
		}
	}

	wantBehind(t, f.hub, 1)
	if got := f.hub.Stats().RingBytes; got == 0 || got > 5*value {
		t.Errorf("RingBytes = %d, want 1 to %d", got, 5*value)
	}

	// The client resumes, and must receive each revision once, in order.
	next := kv.Revision(2)
	for range 1000 {
		r, ok, err := f.stream.take()
		if err != nil || !ok {
			break
		}
		for _, e := range r.Events {
			if e.KV.ModRevision != next {
				t.Fatalf("revision %d, want %d", e.KV.ModRevision, next)
			}
			next++
		}
		f.runUntilIdle()
	}

	if next != 302 {
		t.Errorf("last received revision = %d, want 301", next-1)
	}
	if got := f.hub.Stats().Events; got != 300 {
		t.Errorf("Events = %d, want 300", got)
	}
	wantBehind(t, f.hub, 0)
	wantNothingQueued(t, f.hub)
}

// A response larger than every budget is still delivered.
func TestResponseLargerThanLimits(t *testing.T) {
	f := newFixture(t, Options{StreamBytes: 10, QueueBytes: 10, RingBytes: 10})
	f.watch(Request{Key: key(1)})
	f.watch(Request{Key: key(1)})
	f.write(put(1, "much more than fits"))
	f.write(put(1, "and again"))
	f.wantUnordered("0@1 created", "1@1 created", "0@2 k001=much more than fits/2", "1@2 k001=much more than fits/2",
		"0@3 k001=and again/3", "1@3 k001=and again/3")
}

// Without watchers, the hub does not decode published events. An invalid block therefore goes unnoticed.
func TestNoDecodingWithoutWatchers(t *testing.T) {
	f := newFixture(t, Options{})
	f.hub.Publish(kv.Changes{Revision: 2, Blocks: [][]byte{{0xff, 0xff}}})
	f.runUntilIdle()
	f.watch(Request{Key: key(1)})
	f.wantResponses("0@2 created")
}

// A read error ends only the streams that need the unreadable events.
func TestReadErrorEndsStream(t *testing.T) {
	broken := errors.New("broken disk")
	f := newFixture(t, Options{})
	f.write(put(1, "a"))
	other := f.hub.Stream()
	if _, err := other.Watch(context.Background(), Request{Key: key(1)}); err != nil {
		t.Fatal(err)
	}

	// Drop the events that the hub has in memory (its ring), so that a watcher of revision 2 reads the broken store.
	f.runUntilIdle()
	f.hub.mu.ring.clear()
	f.store.fail(broken)
	f.watch(Request{Key: key(1), Start: 2})
	f.wantResponses("ended: broken disk")
	if _, err := f.stream.Watch(context.Background(), Request{Key: key(1)}); !errors.Is(err, broken) {
		t.Errorf("Watch on the failed stream: error = %v, want %v", err, broken)
	}

	// The other stream needed no history, and carries on.
	f.store.fail(nil)
	f.write(put(1, "b"))
	f.runUntilIdle()
	for _, want := range []string{"0@2 created", "0@3 k001=b/3"} {
		if r, ok, err := other.take(); !ok || err != nil || describe(r) != want {
			t.Errorf("take() on the other stream = %v, %v, %v; want %s", r, ok, err, want)
		}
	}

	if s := f.hub.Stats(); s.Watchers != 1 || s.Streams != 1 {
		t.Errorf("got %d watchers and %d streams, want 1 of each", s.Watchers, s.Streams)
	}
	wantNoOpenViews(t, f.store)

	// A corrupt block in the ring has the same effect.
	f.hub.Publish(kv.Changes{Revision: 4, Blocks: [][]byte{{0xff, 0xff}}})
	f.runUntilIdle()
	if _, _, err := other.take(); !errors.Is(err, kv.ErrCorrupt) {
		t.Errorf("take() after a corrupt block: error = %v, want ErrCorrupt", err)
	}
}

// A client that sends requests without reading has to wait. The queue of responses stays bounded.
func TestRequestsWaitForUnreadResponses(t *testing.T) {
	f := newFixture(t, Options{})
	for range maxControls { // fills the queue with created responses
		f.watch(Request{Key: key(1)})
	}

	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := f.stream.Watch(ctx, Request{Key: key(1)}); !errors.Is(err, context.Canceled) {
		t.Errorf("Watch with a full queue: error = %v, want it to block and return context.Canceled", err)
	}

	// Further calls block, and all of them succeed once the client reads.
	const callers = 3
	errs := make(chan error, callers)
	for range callers {
		go func() {
			_, err := f.stream.Watch(context.Background(), Request{Key: key(1)})
			errs <- err
		}()
	}

	for range maxControls + callers {
		if _, err := f.stream.Next(context.Background()); err != nil {
			t.Fatal(err)
		}
	}

	for range callers {
		if err := <-errs; err != nil {
			t.Errorf("blocked Watch after the client has read: error = %v, want nil", err)
		}
	}
}

// Events that are being sent to a client count as queued until the next response is taken.
func TestEventsCountUntilSent(t *testing.T) {
	f := newFixture(t, Options{})
	f.watch(Request{Key: key(1)})
	f.wantResponses("0@1 created")
	f.write(put(1, "value"))
	f.runUntilIdle()
	f.next()
	if f.hub.queued.Load() == 0 {
		t.Fatal("QueuedBytes = 0 while an event is being sent, want more")
	}
	if _, ok, err := f.stream.take(); ok || err != nil {
		t.Fatalf("take() on an empty queue = %v, %v; want false, nil", ok, err)
	}
	wantNothingQueued(t, f.hub)

	// Closing the stream releases the event that is being sent too.
	f.write(put(1, "value"))
	f.runUntilIdle()
	f.next()
	f.stream.Close()
	wantNothingQueued(t, f.hub)
}
