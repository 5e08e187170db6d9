package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// This file implements the client's side of the watch hub, which serves all watches of a member. Three goroutines work
// on a stream:
//
//	the request handler   calls Watch, Cancel, Reject and Progress, which queue "control responses" or notify the pump
//	the pump              is the hub's only reader of events, and appends them to each stream's queue (queue.go)
//	the sender            takes the responses out with Next, and writes them to the client
//
// Streams never touch the pump's state directly, but pass it functions with Hub.enqueue.
//
// The queues are limited in bytes, both for each stream and in total. A slow client therefore goes through this cycle:
//
//  1. The queue is full. The pump stops serving the watcher, and adds it to the stream's blocked set.
//  2. The sender drains half of the queue, and asks the pump to resume the blocked watchers (requestResumeLocked).
//  3. The watcher catches up from the store's history, so it misses no event.
//
// Queued responses have consecutive sequence numbers, by which other code finds them while the queue moves.

// watcher is one watch on a stream. The pump owns it, except for the fields that the stream's lock guards.
type watcher struct {
	Request // immutable
	stream  *Stream
	single  bool   // a single key, not a range
	key     string // the range in the index; an empty end means no upper bound
	end     string

	compactedAtStart kv.Revision // the compact revision when the watcher was created

	// The pump serves watchers in groups that have reached the same revision, so that it reads each revision once per
	// group. A group finds its watchers in an index by key. A watcher that starts at a revision which the group has not
	// reached waits in the heap watcherGroup.later instead.
	next    kv.Revision   // lower revisions have been queued or are not requested
	group   *watcherGroup // nil: the watcher waits for a group or for room in its stream
	bucket  *bucket       // its entry in the group's index; nil while it is in watcherGroup.later
	slot    int           // its position in bucket or in watcherGroup.later
	batch   []*Event      // its events in the revision that is being read
	first   uint32        // the index of batch[0] among all events of the revision
	large   *Large        // replaces batch if the revision is too large
	behind  bool          // counted in Stats.Behind
	removed bool          // set by pump.remove; lists that still hold the watcher skip it

	progressDue int64 // time of the next progress notification, in Unix nanoseconds; 0 if not scheduled

	ended bool // under the stream's lock: canceled or closed; no more responses are queued for it
	// Under the stream's lock: the sequence number of the response to which the next events may be appended, or 0.
	lastResponse uint64
	lastProgress uint64 // under the stream's lock: sequence number of the latest progress notification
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

// maxControls is the number of control responses (the responses to Watch, Cancel and Reject) that may be queued on a
// stream before the next request blocks. They do not count towards StreamBytes, so this limit is needed for a client
// that sends requests and never reads.
const maxControls = 256

// item is a queued response, with the size that it is charged against Options.StreamBytes.
type item struct {
	Response
	bytes   int
	control bool
	sealed  bool // no more events can be appended, so that Stream.Extend can rely on its size
	dropped bool // will not be sent, because its watcher was canceled with an error (Stream.abandon)
}

// Stream is one client connection, with any number of watchers and a queue of responses. The stream's sender takes the
// responses with Next and writes them to the client. The methods are safe for concurrent use.
type Stream struct {
	hub *Hub
	mu  struct {
		sync.Mutex // taken before the hub's lock if both are needed
		watchers   map[int64]*watcher
		nextID     int64
		items      []item
		first      uint64   // sequence number of items[0]; numbers start at 1
		bytes      int      // total size of the events in items
		sending    Response // the response taken last; charged as queued until the next is taken
		movedAt    int64    // Hub.ticks when items[0] became the head; detects a client that has stopped reading
		// Extend can merge queued responses into the message that is being sent, and a client gets more time to read
		// such a message. joined[0] counts the responses merged into the current message, and joined[1] those merged
		// into the previous message, which gRPC could still be buffering.
		joined            [2]int64
		controls          int
		ahead             readAhead
		blocked           set[*watcher] // watchers that wait for room in the queue
		resumeRequested   bool          // the pump has been notified of the room
		progressRequested bool          // the pump has been notified of a progress request
		oldestRequested   kv.Revision   // the revision that answers the oldest open progress request
		newestRequested   kv.Revision   // the revision that answers all open progress requests
		err               error         // why the stream has ended
	}
	notify      chan struct{} // signals that there is a response or an error
	controlRoom chan struct{} // signals an error, or that fewer than maxControls control responses are queued
	cachedBytes atomic.Int64  // size of the previous versions cached for the queued responses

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

// Watch creates a watcher, and queues a Created response, which precedes all of the watcher's events. It blocks while
// too many control responses are queued. On error, nothing is queued. The error is ErrDuplicate, ErrEmptyRange,
// kv.ErrCompacted for a negative Start, the error from Request.Authorize or ctx, or the error that ended the stream.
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

	// Hold the stream's lock while admit passes w to the pump. A concurrent Cancel then cannot ask the pump to remove w
	// before the pump has been asked to start it.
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

// Check returns the error that Stream.Watch would return for a negative Start or for missing permissions, without
// allocating a watcher.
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

// Cancel ends the watcher with the given ID, and queues a Canceled response, after which the watcher receives no
// events. It returns false if there is no such watcher. It blocks and fails like Watch.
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

// endLocked removes a watcher, and queues r as its last response. control specifies whether r counts towards
// maxControls.
func (s *Stream) endLocked(w *watcher, r Response, control bool) {
	w.endLocked()
	delete(s.mu.watchers, w.ID)
	s.mu.blocked.remove(w)
	r.ID = w.ID
	r.Canceled = true
	r.Request = &w.Request
	s.pushLocked(item{Response: r, control: control})
}

// Reject queues a response which reports that a watcher could not be created, so that responses keep the order of the
// requests. It blocks and fails like Watch.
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

// Progress requests a progress notification for the whole stream, with ID -1. The notification is queued as soon as
// every watcher of the stream has received all events up to at least the store's current revision. One notification
// answers all requests up to its revision, and later requests do not delay it. A stream without watchers gets no
// notification.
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

// Next blocks until it can return the next response. It may read from the store. The caller must have finished sending
// the previous response, whose events count towards Options.QueueBytes until this call. Next fails with the error of
// ctx or the error that ended the stream. In the latter case the queued responses are lost, and the client resumes
// after the last revision that it received.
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

// Previous returns the key's version before e, for a watcher with Request.PrevKV. That is Event.Prev or, if the version
// was not cached, the result of reading the store now. It is nil if there was no such version or if it is compacted. An
// error means that the store cannot be read.
func (s *Stream) Previous(e *Event) (*kv.KeyValue, error) {
	// DeferredBytes is nonzero only if the previous version was left to be read from the store.
	if e.DeferredBytes == 0 {
		return e.Prev, nil
	}

	previous := previousReader{hub: s.hub}
	defer previous.close()
	return previous.read(e)
}

// take is a variant of Next that returns false instead of blocking if the queue is empty.
func (s *Stream) take() (Response, bool, error) {
	r, ok, err := s.dequeue()
	if !ok {
		return r, false, err
	}

	// complete reads the values and previous versions that the queued events lack.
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

// dequeue removes the next response from the queue, and reports whether there was one. Calling it also declares that
// the previous response has been sent, and releases that response's memory.
func (s *Stream) dequeue() (Response, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.releaseSendingLocked()
	if s.mu.err != nil {
		wait.Wake(s.notify) // for other waiting callers
		return Response{}, false, s.mu.err
	}

	for len(s.mu.items) > 0 && s.mu.items[0].dropped {
		s.hub.releaseResponse(s.popLocked().Response)
		s.requestResumeLocked()
	}
	if len(s.mu.items) == 0 {
		s.cachedBytes.Store(0) // the count may still include dropped responses
		return Response{}, false, nil
	}

	it := s.popLocked()
	s.mu.sending = it.Response
	// A new message starts, so the current message's count becomes the previous message's.
	s.mu.joined = [2]int64{0, s.mu.joined[0]}
	s.hub.events.Add(uint64(len(it.Events)))
	s.requestResumeLocked()
	if len(s.mu.items) > 0 {
		wait.Wake(s.notify)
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
		wait.Wake(s.controlRoom)
	}

	return it
}

// requestResumeLocked asks the pump, at most once, to resume the blocked watchers. It does so only when the queue is at
// most half full, so that a resumed watcher can read more than a single response from history.
func (s *Stream) requestResumeLocked() {
	if len(s.mu.blocked.items) == 0 || s.mu.resumeRequested {
		return
	}

	// If the hub's total limit is reached, each stream may still queue a small guaranteed amount.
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

// awaitControlRoom blocks until a control response may be queued. On success it returns with the stream locked.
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

	// controlRoom wakes only one waiter, who must pass the signal on if others can proceed too. That is the case if the
	// stream has ended, or if there is room for another response after the caller's.
	if s.mu.err != nil || s.mu.controls < maxControls-1 {
		wait.Wake(s.controlRoom)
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
	wait.Wake(s.notify)
}

// Close ends the stream and all its watchers. It does not wait.
func (s *Stream) Close() {
	s.fail(ErrClosed)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseSendingLocked()
}

// fail ends the stream with the given error, unless it has already ended. It releases the queued responses. The
// response that is being sent remains charged to the hub, because the sender could still be using it. Next or Close
// releases it.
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

	wait.Wake(s.notify)
	wait.Wake(s.controlRoom)
	s.hub.removeStream(s)
}
