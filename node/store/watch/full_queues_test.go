package watch

import (
	"context"
	"testing"

	"raftsman.dev/node/store/kv"
)

// fullHub is a hub whose queues are full of large events. The queues belong to many streams that do not read. Each
// stream started behind the others, so they share no events.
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
	if r, ok, err := s.take(); !ok || err != nil || !r.Created {
		f.Fatalf("%+v, %v, %v instead of created", r, ok, err)
	}
	return s
}

// events takes all responses that a stream gets while the other streams do not read. It returns the revisions of their
// events.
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
		for _, e := range r.Events {
			all = append(all, e.KV.ModRevision)
		}
	}

	f.Fatal("the stream does not end")
	return nil
}

// Streams that do not read hold at most the budget of all queues together, whatever their number. Closing them releases
// everything.
func TestUnreadStreamsAreBounded(t *testing.T) {
	f := newFullHub(t)
	for range 3 {
		for _, s := range f.unread {
			if queued := f.hub.Stats().QueuedBytes; queued > fullBytes+largeValue+2*eventOverhead {
				t.Fatalf("%d bytes are queued, want at most %d and one event", queued, fullBytes)
			}
			if len(s.mu.items) > 0 && s.mu.sending == nil {
				_, _, _ = s.take() // it is being sent, and the client does not read it
			}
		}
		f.write(put(1, string(make([]byte, largeValue))))
		f.runUntilIdle()
	}

	if f.hub.pump.rejected.Len() == 0 {
		t.Error("no watcher waits for room")
	}

	for _, s := range f.unread {
		s.Close()
	}

	f.runUntilIdle()
	if s := f.hub.Stats(); s.QueuedBytes != 0 || s.Watchers != 0 || s.Behind != 0 || f.hub.pump.rejected.Len() != 0 {
		t.Errorf("after the end: %+v, %d wait for room", s, f.hub.pump.rejected.Len())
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

	for range 200 { // more than the reserve holds at a time
		f.write(put(2, string(make([]byte, 1000))))
	}

	if got := f.events(reader); len(got) != 200 || got[0] != 53 || got[199] != 252 {
		t.Errorf("received %d revisions %v, want 53 to 252", len(got), got)
	}
}

// Large events wait for room. Watchers that wait for the same event receive it together, and all receive everything, in
// order.
func TestLargeEventsWaitForRoom(t *testing.T) {
	f := newFullHub(t)
	var readers []*Stream
	for range 20 {
		readers = append(readers, f.open(Request{Key: key(2)}))
	}

	for range 3 {
		f.write(put(2, string(make([]byte, largeValue))))
	}

	for _, s := range readers {
		if got := f.events(s); len(got) != 0 {
			t.Fatalf("received revisions %v although the queues are full", got)
		}
	}

	for _, s := range f.unread {
		s.Close()
	}

	f.runUntilIdle()
	if queued := f.hub.Stats().QueuedBytes; queued != 3*(largeValue+eventOverhead+int64(len(key(2)))) {
		t.Errorf("%d bytes are queued, want those of three events", queued)
	}

	for _, s := range readers {
		if got := f.events(s); len(got) != 3 || got[0] != 3 || got[1] != 4 || got[2] != 5 {
			t.Errorf("received revisions %v, want 3, 4 and 5", got)
		}
	}
}

// The pump sleeps while watchers wait for room, and is woken when there is room.
func TestPumpWakesWhenRoomIsFree(t *testing.T) {
	f := newFullHub(t)
	wasNotified := func() bool {
		select {
		case <-f.hub.notify:
			return true
		default:
			return false
		}
	}

	wasNotified()
	if f.hub.pump.turn() || wasNotified() {
		t.Fatal("the pump has something to do although the queues are full")
	}

	reader := f.unread[0] // the first stream: it has a response
	if _, ok, err := reader.take(); !ok || err != nil || wasNotified() {
		t.Fatalf("%v, %v, or woken by an answer that is only being sent", ok, err)
	}
	if _, ok, err := reader.take(); ok || err != nil || !wasNotified() {
		t.Fatalf("%v, %v, or not woken though an answer was sent", ok, err)
	}

	f.runUntilIdle()
	if waiting := f.hub.pump.rejected.Len(); waiting != 0 {
		t.Errorf("%d still wait, want none: all wait for the same revision", waiting)
	}
}
