package watch

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// An event in a stream's queue may lack two things: the key's previous version (for watchers with PrevKV), and a large
// value if the event was read from the store. Fetching either is a random disk read, called a lookup. On a network
// volume each lookup takes a millisecond, so a single goroutine could not keep up with 1,000 writes per second. The
// work is therefore divided:
//
//  1. The pump, the one goroutine that distributes events to all streams, only records what an event lacks.
//  2. Before a stream sends a response, its sender calls complete, which runs the lookups for the response's events.
//  3. Meanwhile, the stream's read-ahead workers run the lookups for later events (read_ahead.go).
//
// Streams share events, so each lookup runs only once. The first goroutine to set lookup.begun runs it, and all others
// wait for lookup.done.

// lookup describes the data that an event is missing, and the state of reading it. The pump sets value and previous
// before it queues the event.
type lookup struct {
	// value is set if the event lacks its value, and previous if it lacks the previous version.
	value    bool
	previous bool

	begun atomic.Bool
	done  chan struct{} // closed once the event is complete, or err is set
	err   error
}

func (e *Event) addLookup() *lookup {
	if e.lookup == nil {
		e.lookup = &lookup{done: make(chan struct{})}
	}
	return e.lookup
}

// needsLookup reports whether the watcher with request r must wait for the lookup of e before it can send e. Every
// watcher needs the value, but only a watcher with PrevKV needs the previous version.
func (r *Request) needsLookup(e *Event) bool { return e.lookup != nil && (e.lookup.value || r.PrevKV) }

// complete fills in the missing values and previous versions of r's events. If a value is compacted, or the events do
// not fit in a message, it cancels the watcher and overwrites r with the cancellation response. It returns an error if
// the store cannot be read or the stream has ended.
func (s *Stream) complete(r *Response) error {
	err := s.awaitLookups(r)
	if compacted, ok := errors.AsType[compactedError](err); ok {
		s.abandon(r, Response{CompactRevision: max(kv.Revision(compacted), s.hub.compacted())})
		return nil
	}
	if err != nil {
		return err
	}

	s.releaseCachedBytes(r)

	if r.isIndivisible() && r.Request.messageBytes(r.Events) > s.hub.opts.MessageBytes {
		s.abandon(r, Response{Err: ErrTooLarge})
	}
	return nil
}

// isIndivisible reports whether r holds several events of one revision for a watcher that accepts no fragments. Such a
// response must fit in one message. Other responses need no size check: a single event is always sent, and several
// revisions are joined only while the response is small.
func (r *Response) isIndivisible() bool {
	return len(r.Events) > 1 && !r.Request.Fragment && r.Events[0].KV.ModRevision == r.Revision
}

// awaitLookups runs or waits for the lookups that a response needs, and returns the first error.
func (s *Stream) awaitLookups(r *Response) error {
	if !slices.ContainsFunc(r.Events, r.Request.needsLookup) {
		return nil
	}
	if err := s.runLookups(r); err != nil {
		return err
	}

	for _, e := range r.Events {
		if !r.Request.needsLookup(e) {
			continue
		}

		<-e.lookup.done // a read-ahead worker or another stream may still be running the lookup
		if e.lookup.err != nil {
			return e.lookup.err
		}
	}
	return nil
}

// appendMissing appends the events of r that need a lookup which has not started yet.
func (r *Response) appendMissing(to []*Event) []*Event {
	for _, e := range r.Events {
		if r.Request.needsLookup(e) && !e.lookup.begun.Load() {
			to = append(to, e)
		}
	}
	return to
}

// runLookups ensures that all lookups for r have started, by running those that no other goroutine has started. If the
// stream has ended, it returns the stream's error.
func (s *Stream) runLookups(r *Response) error {
	missing := r.appendMissing(nil)

	s.mu.Lock()
	if err := s.mu.err; err != nil {
		s.mu.Unlock()
		return err
	}
	s.startReadAheadLocked(missing)
	// Events are reference-counted, so that the hub can account for their memory. If the stream ends during the
	// lookups, it releases its queue's references, so take separate ones.
	s.hub.retain(missing)
	s.mu.Unlock()
	defer s.hub.release(missing)

	previous := previousReader{hub: s.hub}
	defer previous.close()

	for _, e := range missing {
		s.lookUp(e, &previous)
		if err := s.failure(); err != nil {
			return err
		}
	}
	return nil
}

// lookUp runs the lookup of e, unless another goroutine has started it. It stores the results in e, and any error in
// e.lookup.err. The caller must hold a reference to e (see Hub.retain).
func (s *Stream) lookUp(e *Event, previous *previousReader) {
	h := s.hub
	l := e.lookup
	if l.begun.Swap(true) {
		return
	}
	defer close(l.done)

	// lookupSlots is a semaphore that limits the concurrent lookups of all streams.
	h.lookupSlots <- struct{}{}
	defer func() { <-h.lookupSlots }()

	if l.value {
		l.err = h.readValue(e)
	}
	if l.err != nil || !l.previous {
		return
	}

	e.Prev, l.err = previous.read(e)
	// Charge the previous version to this stream. If that exceeds a memory limit, undo the charge and keep only the
	// size. The version is then read again when it is sent.
	size := e.prevBytes()
	if !h.mayCache(s.cachedBytes.Add(int64(size))) {
		s.cachedBytes.Add(-int64(size))
		e.Prev = nil
		e.DeferredBytes = size
	}
	// Charge the hub too. This adds nothing if e.Prev was dropped above.
	h.addQueued(e.prevBytes())
}

// mayCache reports whether a stream may cache the given total size of previous versions.
func (h *Hub) mayCache(bytes int64) bool { return bytes <= int64(h.opts.StreamBytes) && h.hasRoom() }

// compactedError reports that the value of a queued event has been compacted. Its value is the compact revision.
type compactedError kv.Revision

func (e compactedError) Error() string {
	return fmt.Sprintf("compacted at revision %d", kv.Revision(e))
}

// readValue reads the value that History.BareEvents omitted, and stores it in e.
func (h *Hub) readValue(e *Event) (err error) {
	at := e.KV.ModRevision
	view := h.history(at)
	defer func() { err = errors.Join(err, view.Close()) }()

	if at < view.Compacted() {
		return compactedError(view.Compacted())
	}

	version, err := view.WithValue(e.KV)
	if err != nil {
		return err
	}

	e.KV = version
	return nil
}

// lookupsPerView is the number of lookups after which a previousReader opens a new snapshot, to release the memory and
// files that the old snapshot pins.
const lookupsPerView = 32

// previousReader reads the previous versions of events, and is used by one goroutine. It reuses its snapshot, because
// opening the store's tables costs as much as a lookup. It must be closed before the goroutine blocks on a client.
type previousReader struct {
	hub     *Hub
	view    History // nil if the reader is closed
	finder  mvcc.VersionFinder
	lookups int
}

// read returns the version before an event, or nil.
func (r *previousReader) read(e *Event) (*kv.KeyValue, error) {
	at := e.KV.ModRevision - 1
	reusable := r.view != nil && r.lookups < lookupsPerView && r.view.Compacted() <= at && at <= r.view.Revision()
	if !reusable {
		r.close()

		view := r.hub.history(at)
		finder, err := view.NewVersionFinder()
		if err != nil {
			return nil, errors.Join(err, view.Close())
		}
		r.view = view
		r.finder = finder
	}

	r.lookups++
	return previousIn(r.finder, &e.Event)
}

func (r *previousReader) close() {
	if r.view != nil {
		_ = errors.Join(r.finder.Close(), r.view.Close()) // the lookups have reported their own errors
	}
	*r = previousReader{hub: r.hub}
}

// previousIn returns the version before an event; nil if there was none, or if it is compacted.
func previousIn(view mvcc.VersionFinder, e *kv.Event) (prev *kv.KeyValue, err error) {
	version, ok, err := view.VersionAt(e.KV.Key, e.KV.ModRevision-1)
	if ok {
		prev = &version
	}
	return prev, err
}
