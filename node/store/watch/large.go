package watch

import (
	"errors"
	"fmt"

	"raftsman.dev/node/store/kv"
)

// ErrCanceled is returned by Stream.ReadLarge if it has canceled the watcher.
var ErrCanceled = errors.New("the watcher was canceled")

// Large is a placeholder in a stream's queue for one watcher's events in one revision.
//
// Normally the hub, which distributes the store's events to all watchers, copies events into the queue of each client
// stream. It queues a Large instead if the revision is too large or the queues are full. For example, one DeleteRange
// of a million keys is one revision with a million events. When the stream's sender reaches the placeholder, it calls
// Stream.ReadLarge, which reads the events from the store one at a time.
type Large struct {
	first  uint32 // index of the watcher's first event within the revision
	events int    // how many events the watcher receives, or uncounted
}

// uncounted is the value of Large.events if the number is unknown. The sender then reads to the end of the revision.
const uncounted = -1

// replaceWithLarge replaces the events collected for w in the current revision with a Large.
func (w *watcher) replaceWithLarge() {
	w.large = &Large{first: w.first, events: len(w.batch)}
	w.batch = nil
}

// wireOverhead is about how many bytes an event takes in a message besides its keys and values.
const wireOverhead = 16

// ReadLarge calls f for each event that r.Large stands for, in order. prev is the key's version before the event, as
// Stream.Previous would return it. f must not retain its arguments. f may block on the client, and an error from f is
// returned. ReadLarge may be called repeatedly for r until the next call to Next.
//
// ReadLarge cancels the watcher and returns ErrCanceled in two cases:
//
//   - The revision is compacted, and the hub no longer keeps a snapshot of it. This is detected before the first call
//     to f.
//   - The watcher does not accept fragments, and the events take more than Options.MessageBytes.
//
// In both cases r is overwritten with the cancellation response, which the caller must send instead of the events. Any
// other error means that the store cannot be read.
func (s *Stream) ReadLarge(r *Response, f func(e *kv.Event, prev *kv.KeyValue) error) error {
	// A compaction does not end the read at once, because the hub keeps a snapshot of the store from before it for a
	// while. history returns such a snapshot if necessary. The previous versions are in the preceding revision, so ask
	// for that revision too, unless the watcher starts after it.
	view := s.hub.history(max(r.Revision-1, r.Request.Start))
	if r.Revision < view.Compacted() {
		compacted := max(view.Compacted(), s.hub.compacted())
		s.abandon(r, Response{CompactRevision: compacted})
		return errors.Join(ErrCanceled, view.Close())
	}

	err := r.readLarge(view, s.hub.opts.MessageBytes, f)
	if errors.Is(err, ErrTooLarge) {
		s.abandon(r, Response{Err: ErrTooLarge})
		err = ErrCanceled
	}
	return errors.Join(err, view.Close())
}

// errComplete ends the reading of a revision after the watcher's last event.
var errComplete = errors.New("all events are read")

// readLarge reads the events of r.Large from view. It returns ErrTooLarge if the watcher does not accept fragments and
// the events exceed maxBytes.
func (r *Response) readLarge(view History, maxBytes int64, f func(*kv.Event, *kv.KeyValue) error) error {
	w := r.watcher
	wanted := r.Large.events // may be uncounted, which delivered never equals
	delivered := 0
	bytes := int64(0)

	err := view.RevisionEvents(r.Revision, r.Large.first, func(e kv.Event) (err error) {
		if !w.covers(e.KV.Key) || !w.passesFilters(&e) {
			return nil
		}

		event := Event{Event: e}
		if w.PrevKV && hasPrevious(&e) {
			if event.Prev, err = previousIn(view, &e); err != nil {
				return err
			}
		}

		bytes += int64(wireOverhead + len(e.KV.Key) + len(e.KV.Value) + event.prevBytes())
		// Fragment means that the client accepts a revision in several messages. A single event is always delivered.
		if !w.Fragment && delivered > 0 && bytes > maxBytes {
			return ErrTooLarge
		}
		if err := f(&event.Event, event.Prev); err != nil {
			return err
		}

		delivered++
		if delivered == wanted {
			return errComplete
		}
		return nil
	})

	switch {
	case errors.Is(err, errComplete):
		return nil
	case err == nil && delivered < wanted:
		return fmt.Errorf("the history lacks %d events of revision %d: %w", wanted-delivered, r.Revision, kv.ErrCorrupt)
	}
	return err
}

// covers reports whether a key is in the watcher's range.
func (w *watcher) covers(key []byte) bool {
	if w.single {
		return string(key) == w.key
	}
	return string(key) >= w.key && (w.end == "" || string(key) < w.end)
}

// abandon cancels r's watcher because r cannot be delivered, and overwrites r with the response canceled. The watcher's
// other queued responses are dropped, because sending them would leave a gap in its events.
func (s *Stream) abandon(r *Response, canceled Response) {
	w := r.watcher
	canceled.ID = w.ID
	canceled.Revision = s.hub.revision()
	canceled.Canceled = true
	canceled.Request = &w.Request
	*r = canceled

	s.mu.Lock()
	defer s.mu.Unlock()

	if !w.ended {
		s.endLocked(w, canceled, false)
		s.hub.enqueue(func(p *pump) { p.remove(w) })
	}
	// Drop everything that is queued for the watcher. This includes the cancellation that endLocked has just queued,
	// because the caller sends r instead. The address of a watcher's Request identifies its items in the queue.
	for i := range s.mu.items {
		if s.mu.items[i].Request == &w.Request {
			s.mu.items[i].dropped = true
		}
	}
}
