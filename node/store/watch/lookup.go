package watch

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
)

// Previous versions, and the large values of old events, lie anywhere on the disk. On a network volume each takes a
// millisecond, so one goroutine could not keep up with 1,000 writes a second. The pump therefore only notes what an
// event lacks. The first sender that needs the event reads that, together with what its next responses lack:
//
//	queue:      [5 6] [7] [8 9]     Next takes the response with 5 and 6
//	reader 1:   5 8
//	reader 2:   6 9
//	reader 3:   7                   the next two calls of Next find their events complete
//
// The further a stream is behind, the more readers it gets.
const (
	// maxReaders bounds the running lookups of all streams. A sync of the log may queue behind them at the disk.
	maxReaders = 32
	// lookupsPerReader is the number of lookups that are worth another goroutine.
	lookupsPerReader = 2
	// lookupsAhead is the number of lookups up to which a sender adds its next responses.
	lookupsAhead = maxReaders * lookupsPerReader
)

// lookup is what an event lacks. The pump sets value and previous before it queues the event.
type lookup struct {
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

// needsLookup reports whether the watcher must wait for an event's lookup.
func (r *Request) needsLookup(e *Event) bool { return e.lookup != nil && (e.lookup.value || r.PrevKV) }

// complete adds to the events of a response what they lack. If a value is compacted, or the events do not fit in a
// message, it cancels the watcher and replaces r by the response that says so. Errors: the store cannot be read, or the
// stream has ended.
func (s *Stream) complete(r *Response) error {
	if missing := r.appendMissing(nil); len(missing) > 0 {
		if err := s.lookUpAhead(missing); err != nil {
			return err
		}
	}

	for _, e := range r.Events {
		if !r.Request.needsLookup(e) {
			continue
		}

		<-e.lookup.done // another stream may still be reading it
		if compacted, ok := errors.AsType[compactedError](e.lookup.err); ok {
			s.abandon(r, Response{CompactRevision: max(kv.Revision(compacted), s.hub.compacted())})
			return nil
		}
		if e.lookup.err != nil {
			return e.lookup.err
		}
	}

	// A response with several revisions is small.
	indivisible := len(r.Events) > 1 && !r.Request.Fragment && r.Events[0].KV.ModRevision == r.Revision
	if indivisible && r.Request.messageBytes(r.Events) > s.hub.opts.MessageBytes {
		s.abandon(r, Response{Err: ErrTooLarge})
	}
	return nil
}

// appendMissing appends the events whose lookups the response needs, unless they have begun.
func (r *Response) appendMissing(to []*Event) []*Event {
	for _, e := range r.Events {
		if r.Request.needsLookup(e) && !e.lookup.begun.Load() {
			to = append(to, e)
		}
	}
	return to
}

// lookUpAhead runs the lookups of the response that is being sent, and of the next responses. The error is the one that
// has ended the stream.
func (s *Stream) lookUpAhead(events []*Event) error {
	h := s.hub
	required := int64(len(events))

	s.mu.Lock()
	if err := s.mu.err; err != nil {
		s.mu.Unlock()
		return err
	}
	for i := 0; i < min(len(s.mu.items), lookupsAhead) && len(events) < lookupsAhead; i++ {
		events = s.mu.items[i].appendMissing(events)
	}
	h.retain(events) // the stream may end meanwhile, and release them
	s.mu.Unlock()
	defer h.release(events)

	var taken, kept atomic.Int64
	read := func() {
		for n := taken.Add(1); n <= int64(len(events)) && s.failure() == nil; n = taken.Add(1) {
			if n > required && !h.mayKeep(kept.Load()) { // the sender would have to read this version again
				return
			}
			h.lookUp(events[n-1], &kept)
		}
	}

	var others sync.WaitGroup
	idle := h.limits.readers - len(h.readers)
	for range min((len(events)-1)/lookupsPerReader, idle-1) {
		others.Go(read)
	}
	read()
	others.Wait()
	return s.failure()
}

// lookUp runs the lookup of an event, unless another stream has begun it. kept counts the bytes of the previous
// versions that the caller has read.
func (h *Hub) lookUp(e *Event, kept *atomic.Int64) {
	l := e.lookup
	if l.begun.Swap(true) {
		return
	}
	defer close(l.done)

	h.readers <- struct{}{}
	defer func() { <-h.readers }()

	if l.value {
		l.err = h.readValue(e)
	}
	if l.err != nil || !l.previous {
		return
	}

	e.Prev, l.err = h.readPrevious(e)
	size := e.prevBytes()
	if !h.mayKeep(kept.Add(int64(size))) {
		e.Prev = nil
		e.DeferredBytes = size
	}
	h.addQueued(e.prevBytes())
}

// mayKeep reports whether one sender may keep that many bytes of previous versions.
func (h *Hub) mayKeep(bytes int64) bool { return bytes <= int64(h.opts.StreamBytes) && h.hasRoom() }

// compactedError is the compact revision that has made the value of a queued event unreadable.
type compactedError kv.Revision

func (e compactedError) Error() string {
	return fmt.Sprintf("compacted at revision %d", kv.Revision(e))
}

// readValue adds the value that History.BareEvents has left out.
func (h *Hub) readValue(e *Event) (err error) {
	at := e.KV.ModRevision
	view := h.history(at)
	defer func() { err = errors.Join(err, view.Close()) }()

	version, ok, err := view.VersionAt(e.KV.Key, at)
	switch {
	case err != nil:
		return err
	case at < view.Compacted():
		return compactedError(view.Compacted())
	case !ok || version.ModRevision != at:
		return fmt.Errorf("the store lacks the version of key %q of revision %d: %w", e.KV.Key, at, kv.ErrCorrupt)
	}

	e.KV = version
	return nil
}

// readPrevious returns the version before an event, or nil.
func (h *Hub) readPrevious(e *Event) (*kv.KeyValue, error) {
	view := h.history(e.KV.ModRevision - 1)
	prev, err := previousIn(view, &e.Event)
	return prev, errors.Join(err, view.Close())
}

// previousIn returns the version before an event; nil if there was none, or if it is compacted.
func previousIn(view History, e *kv.Event) (prev *kv.KeyValue, err error) {
	version, ok, err := view.VersionAt(e.KV.Key, e.KV.ModRevision-1)
	if ok {
		prev = &version
	}
	return prev, err
}
