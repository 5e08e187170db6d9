package watch

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"raftsman.dev/node/store/kv"
)

// All streams' queues share a memory limit, Options.QueueBytes. These tests check that clients that stop reading can
// neither exceed that limit nor block other clients. While the queues are full, each stream can still queue a few small
// events in its own reserve of 16 KiB. A larger event is queued as a placeholder (a Large), and read from the store
// when it is sent.

// fullHub is a hub whose shared queue memory is filled with one large event, of key 1 at revision 2. The queues belong
// to many streams whose clients do not read. Each stream caught up separately, so the first ten have their own copy of
// the event, which fills the memory. The other streams have placeholders.
type fullHub struct {
	*fixture
	unread []*Stream
}

const (
	largeValue  = 100 << 10
	fullBytes   = 10 * largeValue
	unreadCount = 60
)

func newFullHub(t *testing.T) *fullHub {
	f := &fullHub{fixture: newFixture(t, Options{QueueBytes: fullBytes})}
	f.write(put(1, string(make([]byte, largeValue))))
	for range unreadCount {
		s := f.open(Request{Key: key(1), Start: 2})
		f.runUntilIdle()
		f.unread = append(f.unread, s)
	}
	return f
}

// open opens a stream with one watcher and takes the created response.
func (f *fullHub) open(r Request) *Stream {
	f.Helper()
	s := f.hub.Stream()
	if _, err := s.Watch(context.Background(), r); err != nil {
		f.Fatal(err)
	}
	wantCreated(f.T, s)
	return s
}

// events reads s until it has no more responses, and returns the revision of each received event. No other stream is
// read.
func (f *fullHub) events(s *Stream) (all []kv.Revision) {
	f.Helper()
	for range 1000 {
		f.runUntilIdle()
		r, ok, err := s.take()
		if err != nil {
			f.Fatal(err)
		}
		if !ok {
			return all
		}
		if r.Large != nil {
			if err := (&client{stream: s}).readLarge(&r); err != nil {
				f.Fatal(err)
			}
		}
		for _, e := range r.Events {
			all = append(all, e.KV.ModRevision)
		}
	}

	f.Fatal("the stream still has responses after 1,000 reads")
	return nil
}

// Any number of streams that are not read together hold no more than Options.QueueBytes. Closing them releases all
// memory.
func TestUnreadStreamsAreBounded(t *testing.T) {
	f := newFullHub(t)
	// In each round, check the limit and write another large event. The queues may exceed the limit by one event, and
	// by a placeholder for each stream and round.
	for range 3 {
		for _, s := range f.unread {
			if queued := f.hub.Stats().QueuedBytes; queued > fullBytes+largeValue+3*unreadCount*eventOverhead {
				t.Fatalf("%d bytes are queued, want at most %d and one event", queued, fullBytes)
			}
			if len(s.mu.items) > 0 && s.mu.sending.Revision == 0 {
				_, _, _ = s.take() // it is being sent, and the client does not read it
			}
		}
		f.write(put(1, string(make([]byte, largeValue))))
		f.runUntilIdle()
	}

	if f.hub.hasRoom() {
		t.Error("hasRoom() = true, want the queues to be full")
	}

	for _, s := range f.unread {
		s.Close()
	}

	f.runUntilIdle()
	wantNothingQueued(t, f.hub)
	wantBehind(t, f.hub, 0)
	if got := f.hub.Stats().Watchers; got != 0 {
		t.Errorf("Watchers after closing all streams = %d, want 0", got)
	}
}

// A client that reads receives each small event at once, although other streams have filled the queues.
func TestSmallEventsPassFullQueues(t *testing.T) {
	f := newFullHub(t)
	reader := f.open(Request{Key: key(2)})
	for i := range 50 {
		f.write(put(2, "small"))
		want := kv.Revision(3 + i)
		if got := f.events(reader); len(got) != 1 || got[0] != want {
			t.Fatalf("received revisions %v, want %d", got, want)
		}
	}

	// The revisions so far are 1 to 52.
	for range 200 { // more than fits in the stream's reserve at once
		f.write(put(2, string(make([]byte, 1000))))
	}

	if got := f.events(reader); len(got) != 200 || got[0] != 53 || got[199] != 252 {
		t.Errorf("received %d revisions %v, want 53 to 252", len(got), got)
	}
}

// Large events do not wait for the clients of other streams either.
func TestLargeEventsPassFullQueues(t *testing.T) {
	f := newFullHub(t)
	reader := f.open(Request{Key: key(2)})
	for range 3 {
		f.write(put(2, string(make([]byte, largeValue))))
	}

	if got := f.events(reader); !slices.Equal(got, []kv.Revision{3, 4, 5}) {
		t.Errorf("received revisions %v, want 3, 4 and 5", got)
	}
}

// tick advances the hub's clock by the given number of seconds.
func (f *fixture) tick(seconds int) {
	for range seconds {
		f.hub.Tick(time.Unix(1+f.hub.ticks.Load(), 0))
		f.runUntilIdle()
	}
}

// Streams that are not read stay open until a client that is reading needs their memory. The hub then ends only as many
// of them as necessary.
func TestUnreadStreamsEndOnlyForOthers(t *testing.T) {
	f := newFullHub(t)
	reader := f.open(Request{Key: key(2)})
	countEnded := func() (n int) {
		for _, s := range f.unread {
			if errors.Is(s.mu.err, ErrUnread) {
				n++
			}
		}
		return n
	}

	// Small events fit in the reader's reserve, so no stream ends, however long the others stay unread.
	f.tick(100)
	f.write(put(1, string(make([]byte, largeValue))), put(2, "small"))
	f.events(reader)
	f.tick(100)
	if n := countEnded(); n != 0 {
		t.Fatalf("%d streams have ended while the reader only got small events, want 0", n)
	}

	// A large event for the reader does not fit. The hub ends unread streams until half of the memory is free. Each of
	// the ten copies is slightly more than a tenth of the memory, so this takes six streams.
	f.write(put(2, string(make([]byte, largeValue))))
	f.tick(1)
	if n := countEnded(); n != 6 {
		t.Errorf("%d streams have ended, want 6; stats: %+v", n, f.hub.Stats())
	}
	if !f.hub.hasRoom() {
		t.Error("the queues are still full after unread streams were ended")
	}
	if got := f.events(reader); len(got) != 1 {
		t.Errorf("the reader received revisions %v, want one", got)
	}
}
