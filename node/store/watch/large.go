package watch

import (
	"errors"
	"fmt"

	"raftsman.dev/node/store/kv"
)

// ErrCanceled is returned by Stream.ReadLarge if it has canceled the watcher.
var ErrCanceled = errors.New("the watcher was canceled")

// Large stands for the events of one watcher in a revision that is too large for the queues, or for their free room.
// Stream.ReadLarge reads them from the store.
type Large struct {
	first  uint32 // number of the watcher's first event within the revision
	events int    // how many events the watcher receives, or uncounted
}

// uncounted as Large.events makes the sender read to the end of the revision.
const uncounted = -1

// leaveToSender replaces the watcher's events of the current revision by a Large.
func (w *watcher) leaveToSender() {
	w.large = &Large{first: w.first, events: len(w.batch)}
	w.batch = nil
}

// wireOverhead is about how many bytes an event takes in a message besides its keys and values.
const wireOverhead = 16

// ReadLarge calls f for the events of a response with Large, in order. prev is the version before the event, as
// Stream.Previous returns it. f must not keep its arguments. It may wait for the client, and its error is returned.
// ReadLarge may be called again until the next call of Next.
//
// It cancels the watcher and returns ErrCanceled in two cases: the revision is compacted and no longer kept, which it
// finds before the first call of f; or the watcher accepts no fragments and the events take more than
// Options.MessageBytes. It then replaces r by the response that says so. The caller must send that instead of the
// events. Any other error means that the store cannot be read.
func (s *Stream) ReadLarge(r *Response, f func(e *kv.Event, prev *kv.KeyValue) error) error {
	view := s.hub.history(max(r.Revision-1, r.Request.Start)) // with the previous versions, if possible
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

// readLarge is ReadLarge on a snapshot. It returns ErrTooLarge if the events must fit in maxBytes and do not.
func (r *Response) readLarge(view History, maxBytes int64, f func(*kv.Event, *kv.KeyValue) error) error {
	w := r.watcher
	l := r.Large
	at := r.Revision
	count := 0
	bytes := int64(0)

	err := view.RevisionEvents(at, l.first, func(e kv.Event) (err error) {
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
		if !w.Fragment && count > 0 && bytes > maxBytes {
			return ErrTooLarge
		}
		if err := f(&event.Event, event.Prev); err != nil {
			return err
		}

		count++
		if count == l.events {
			return errComplete
		}
		return nil
	})

	switch {
	case errors.Is(err, errComplete):
		return nil
	case err == nil && count < l.events:
		return fmt.Errorf("the history lacks %d events of revision %d: %w", l.events-count, at, kv.ErrCorrupt)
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

// abandon cancels the watcher of a response, and replaces the response by canceled. The watcher's queued responses are
// dropped, because they would follow a gap.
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
	for i := range s.mu.items {
		if s.mu.items[i].Request == &w.Request {
			s.mu.items[i].dropped = true
		}
	}
}
