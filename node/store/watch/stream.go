package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
)

// watcher is one watcher of one stream. The pump owns it, except for the fields that the stream's lock guards.
type watcher struct {
	Request // immutable
	stream  *Stream
	single  bool   // a single key, not a range
	key     string // the range in the index; an empty end means no upper bound
	end     string

	compactedAtStart kv.Revision // the compact revision when it was created

	next    kv.Revision   // lower revisions have been queued or are not requested
	group   *watcherGroup // nil: the watcher waits for a group or for room in its stream
	bucket  *bucket       // its entry in the group's index; nil while it is in the group's later
	slot    int           // its position in the bucket or in later
	batch   []*Event      // its events of the revision that is being read
	first   uint32        // the number of the first of them within the revision
	large   *Large        // replaces batch if the revision is too large
	behind  bool          // counted in Stats.Behind
	removed bool          // removed; lists that still hold it skip it

	progressDue int64 // when the next progress notification is due, in Unix nanoseconds of Tick; 0 is not set yet

	ended bool // under the stream's lock: canceled or closed; no more responses are queued for it
	// Under the stream's lock: number of the response to which its next events may be appended; 0 is none.
	lastResponse uint64
	lastProgress uint64 // under the stream's lock: number of its newest progress notification
}

// endLocked marks the watcher as ended. The caller holds the stream's lock.
func (w *watcher) endLocked() {
	if !w.ended && w.OnEnd != nil {
		w.OnEnd()
	}
	w.ended = true
}

// noWatcherID is etcd's ID for a response that belongs to no watcher: a rejection, or the progress of the whole stream.
const noWatcherID = -1

// maxControls is how many responses to requests may be queued on a stream before the next request waits. They do not
// count towards StreamBytes, so a client that sends requests and never reads needs this bound.
const maxControls = 256

// item is a queued response and its size in the stream's budget.
type item struct {
	Response
	bytes   int
	control bool
	sealed  bool // it takes no more events: see Stream.Extend
	dropped bool // it is not sent: see Stream.abandon
}

// Stream is one client's connection with any number of watchers. Its methods may be called by several goroutines.
type Stream struct {
	hub *Hub
	mu  struct {
		sync.Mutex        // taken before the hub's lock if both are needed
		watchers          map[int64]*watcher
		nextID            int64
		items             []item
		first             uint64   // number of items[0]; numbers start at 1
		bytes             int      // of the events in items
		sending           Response // taken last; it counts as queued until the next response is taken
		movedAt           int64    // Hub.ticks when items[0] became the first
		joined            [2]int64 // responses that Extend has added to sending, and to the response before it
		controls          int
		ahead             readAhead
		blocked           set[*watcher] // had no room in the queue; they resume when there is room
		resumeRequested   bool          // the pump has been notified of the room
		progressRequested bool          // the pump has been notified of a progress request
		oldestRequested   kv.Revision   // the revision that progress must reach to answer the oldest request
		newestRequested   kv.Revision   // the revision that it must reach to answer all requests
		err               error         // why the stream has ended
	}
	notify      chan struct{} // signals that there is a response or an error
	controlRoom chan struct{} // signals that fewer than maxControls are queued, or an error
	keptBytes   atomic.Int64  // of the previous versions that were read for the queued responses

	// Owned by the pump:
	behind      int         // watchers that are behind
	minProgress kv.Revision // a progress request cannot be answered before this revision
}

// Stream opens a stream. The caller must close it.
func (h *Hub) Stream() *Stream {
	s := &Stream{hub: h, notify: make(chan struct{}, 1), controlRoom: make(chan struct{}, 1)}
	s.mu.first = 1
	s.mu.watchers = map[int64]*watcher{}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.closed {
		s.mu.err = ErrClosed
	} else {
		h.mu.streams.add(s)
	}
	return s
}

// Watch adds a watcher and queues the response that it was created, which precedes all its events. It waits while too
// many responses to requests are queued. On an error nothing is queued: ErrDuplicate, ErrEmptyRange, kv.ErrCompacted
// for a negative Start, the error of Request.Authorize or of the context, or the error that ended the stream.
func (s *Stream) Watch(ctx context.Context, r Request) (int64, error) {
	if err := r.Check(); err != nil {
		return 0, err
	}

	w, err := newWatcher(s, r)
	if err != nil {
		return 0, err
	}
	if err := s.awaitControlRoom(ctx); err != nil {
		return 0, err
	}
	defer s.mu.Unlock()

	if err := s.assignIDLocked(w); err != nil {
		return 0, err
	}

	// Queued under the stream's lock, so that the pump receives it before a command that removes the watcher.
	revision, ok := s.hub.admit(w)
	if !ok {
		return 0, ErrClosed
	}

	s.mu.watchers[w.ID] = w
	s.pushLocked(item{
		Response: Response{ID: w.ID, Revision: revision, Created: true, Request: &w.Request},
		control:  true,
	})
	s.cancelIfDeniedLocked(w) // the permissions may have changed during the wait
	return w.ID, nil
}

// Check returns the errors of Stream.Watch for a negative Start and for missing permissions. It allocates no watcher.
func (r *Request) Check() error {
	if r.Start < 0 {
		return kv.ErrCompacted
	}
	return r.authorize()
}

func newWatcher(s *Stream, r Request) (*watcher, error) {
	keys := r.keys()
	w := &watcher{
		Request: r,
		stream:  s,
		single:  keys.Single,
		key:     string(keys.Lo),
		end:     string(keys.Hi),
	}
	if keys.Hi != nil && w.key >= w.end {
		return nil, fmt.Errorf("watch [%q, %q): %w", w.key, w.end, ErrEmptyRange)
	}

	return w, nil
}

// assignIDLocked assigns the watcher's ID by etcd's rule: automatic IDs start at 0 and are not reused.
func (s *Stream) assignIDLocked(w *watcher) error {
	if w.ID != 0 {
		if s.mu.watchers[w.ID] != nil {
			return fmt.Errorf("watcher %d: %w", w.ID, ErrDuplicate)
		}
		return nil
	}

	for s.mu.watchers[s.mu.nextID] != nil {
		s.mu.nextID++
	}

	w.ID = s.mu.nextID
	s.mu.nextID++
	return nil
}

// Cancel ends a watcher and queues the response that it was canceled. None of its events follow. Cancel returns false
// if there is no such watcher. It waits and fails like Watch.
func (s *Stream) Cancel(ctx context.Context, id int64) (bool, error) {
	if err := s.awaitControlRoom(ctx); err != nil {
		return false, err
	}
	defer s.mu.Unlock()
	w := s.mu.watchers[id]
	if w == nil {
		return false, nil
	}
	s.endLocked(w, Response{Revision: s.hub.revision()}, true)
	s.hub.enqueue(func(p *pump) { p.remove(w) })
	return true, nil
}

// endLocked removes a watcher and queues its last response.
func (s *Stream) endLocked(w *watcher, r Response, control bool) {
	w.endLocked()
	delete(s.mu.watchers, w.ID)
	s.mu.blocked.remove(w)
	r.ID = w.ID
	r.Canceled = true
	r.Request = &w.Request
	s.pushLocked(item{Response: r, control: control})
}

// Reject queues the response that a watcher could not be created, in the order of the requests. It waits and fails like
// Watch.
func (s *Stream) Reject(ctx context.Context, reason error) error {
	if err := s.awaitControlRoom(ctx); err != nil {
		return err
	}
	defer s.mu.Unlock()

	s.pushLocked(item{
		Response: Response{
			ID:       noWatcherID,
			Revision: s.hub.revision(),
			Created:  true,
			Canceled: true,
			Err:      reason,
		},
		control: true,
	})

	return nil
}

// Progress requests one response with ID -1. It is queued as soon as every watcher of the stream has received
// everything at least up to the store's current revision. One response answers all requests whose revision it
// reaches; later requests do not delay it. A stream without watchers gets no response.
func (s *Stream) Progress() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.err != nil {
		return
	}
	s.mu.newestRequested = s.hub.revision()
	if !s.mu.progressRequested {
		s.mu.progressRequested = true
		s.mu.oldestRequested = s.mu.newestRequested
		s.hub.enqueue(func(p *pump) { p.progressRequests.add(s) })
	}
}

// Next returns the next response, in order. It may read the store. The caller must have sent the previous response:
// until this call its events count towards Options.QueueBytes. The error is the context's or the error that ended the
// stream. In the latter case the queued responses are lost, and the client resumes after the last revision that it has
// received.
func (s *Stream) Next(ctx context.Context) (Response, error) {
	for {
		r, ok, err := s.take()
		if ok || err != nil {
			return r, err
		}
		select {
		case <-ctx.Done():
			return Response{}, ctx.Err()
		case <-s.notify:
		}
	}
}

// Previous returns the version before an event, for a watcher with Request.PrevKV: Event.Prev or, if that was deferred,
// the version that the store has now. It is nil if there was none or if it is compacted. An error means that the store
// cannot be read.
func (s *Stream) Previous(e *Event) (*kv.KeyValue, error) {
	if e.DeferredBytes == 0 {
		return e.Prev, nil
	}

	previous := previousReader{hub: s.hub}
	defer previous.close()
	return previous.read(e)
}

// take is Next, but returns false if the queue is empty.
func (s *Stream) take() (Response, bool, error) {
	r, ok, err := s.dequeue()
	if !ok {
		return r, false, err
	}

	if err := s.complete(&r); err != nil {
		s.fail(err) // no event may be skipped
		return Response{}, false, err
	}
	return r, true, nil
}

// failure returns the error that has ended the stream, or nil.
func (s *Stream) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.err
}

func (s *Stream) dequeue() (Response, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.releaseSendingLocked()
	if s.mu.err != nil {
		wake(s.notify) // for other waiting callers
		return Response{}, false, s.mu.err
	}

	for len(s.mu.items) > 0 && s.mu.items[0].dropped {
		s.hub.releaseResponse(s.popLocked().Response)
		s.requestResumeLocked()
	}
	if len(s.mu.items) == 0 {
		s.keptBytes.Store(0) // it may include dropped responses
		return Response{}, false, nil
	}

	it := s.popLocked()
	s.mu.sending = it.Response
	s.mu.joined = [2]int64{0, s.mu.joined[0]}
	s.hub.events.Add(uint64(len(it.Events)))
	s.requestResumeLocked()
	if len(s.mu.items) > 0 {
		wake(s.notify)
	}

	return it.Response, true, nil
}

func (s *Stream) releaseSendingLocked() {
	s.hub.releaseResponse(s.mu.sending)
	s.mu.sending = Response{}
}

func (s *Stream) popLocked() item {
	it := s.mu.items[0]
	s.mu.items[0] = item{}
	s.mu.items = s.mu.items[1:]
	s.mu.first++
	s.mu.movedAt = s.hub.ticks.Load()
	if len(s.mu.items) == 0 {
		s.mu.items = nil
	}

	s.mu.bytes -= it.bytes
	if it.control {
		s.mu.controls--
		wake(s.controlRoom)
	}

	return it
}

// requestResumeLocked notifies the pump once that the queue has room again. It waits until half of the allowed size is
// free, so that a watcher returns to history for more than a single response.
func (s *Stream) requestResumeLocked() {
	if len(s.mu.blocked.items) == 0 || s.mu.resumeRequested {
		return
	}

	maxBytes := s.hub.streamBytes()
	if !s.hub.hasRoom() {
		maxBytes = min(maxBytes, s.hub.limits.reservedBytes)
	}

	if s.mu.bytes <= maxBytes/2 {
		s.mu.resumeRequested = true
		s.hub.enqueue(func(p *pump) {
			for _, w := range s.takeBlocked() {
				p.addWaiting(w)
			}
		})
	}
}

// awaitControlRoom waits until a response to a request may be queued. It returns with the stream locked, unless it
// fails.
func (s *Stream) awaitControlRoom(ctx context.Context) error {
	for {
		s.mu.Lock()
		if s.mu.err != nil || s.mu.controls < maxControls {
			break
		}
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.controlRoom:
		}
	}

	if s.mu.err != nil || s.mu.controls < maxControls-1 {
		wake(s.controlRoom) // for other waiting callers
	}
	if err := s.mu.err; err != nil {
		s.mu.Unlock()
		return err
	}

	return nil
}

func (s *Stream) pushLocked(it item) {
	if it.control {
		s.mu.controls++
	}
	if len(s.mu.items) == 0 {
		s.mu.movedAt = s.hub.ticks.Load()
	}
	s.mu.bytes += it.bytes
	s.mu.items = append(s.mu.items, it)
	wake(s.notify)
}

// Close ends the stream and all its watchers. It does not wait.
func (s *Stream) Close() {
	s.fail(ErrClosed)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseSendingLocked()
}

// fail ends the stream with the given error, unless it has ended already. The response that is being sent still counts.
func (s *Stream) fail(reason error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.mu.err != nil {
		return
	}

	s.mu.err = reason
	for _, it := range s.mu.items {
		s.hub.releaseResponse(it.Response)
	}

	s.mu.items = nil
	s.mu.bytes = 0
	s.mu.blocked.take()
	for _, w := range s.mu.watchers {
		w.endLocked()
	}

	wake(s.notify)
	wake(s.controlRoom)
	s.hub.removeStream(s)
}

// wake signals a channel without blocking. If no goroutine is waiting, the next waiter receives the signal.
func wake(notify chan struct{}) {
	select {
	case notify <- struct{}{}:
	default:
	}
}
