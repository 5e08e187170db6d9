package watch

import (
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// A stream is one client connection with any number of watchers, and has one queue of responses:
//
//	pump (one goroutine for all streams) -> queue -> sender (one goroutine for each stream) -> client
//
// This file has the pump's side of the queue, and the accounting of queued memory. The pump never waits for a client.
//
// Each queue has a size limit, and all queues share a second limit, the "shared memory". While the shared memory is
// full, each queue may still hold a small "reserve" of 16 KiB. A Large is a placeholder for a revision that is too
// large to queue. It tells the sender to read the events from the store.
//
// Responses are numbered. If s.mu.first is 40, response 42 is s.mu.items[2], and the sender has already taken response
// 39. A watcher refers to its queued responses by these numbers, and 0 means none.

// offer queues the events that the pump has collected for w in the given revision. They are in w.batch, unless w.large
// stands in for them. For example, with a limit of 4 MiB for this queue:
//
//	shared memory  in the queue  offered  result
//	has room       1 MiB         1 MiB    queued
//	has room       4 MiB         1 MiB    blocked
//	has room       nothing       5 MiB    queued: an empty queue accepts any revision
//	full           1 KiB         1 KiB    queued in the reserve
//	full           1 KiB         1 MiB    queued in the reserve, as a Large
//	full           1 MiB         1 KiB    blocked
//
// offer returns false if w is now blocked. The watcher then resumes at this revision once its queue has drained.
// Because an empty queue accepts any revision, a watcher only ever waits for its own client.
func (s *Stream) offer(w *watcher, revision kv.Revision, sharedHasRoom bool) bool {
	bytes := w.collectedBytes()

	s.mu.Lock()
	defer s.mu.Unlock()

	// Drop the events of a watcher that has ended, or whose user has lost the permission. The pump also checks
	// permissions itself (pump.cancelDenied), but that can be too late for a value written just after the revocation.
	if w.ended || s.cancelIfDeniedLocked(w) {
		return true
	}

	maxBytes := s.hub.streamBytes()
	reserve := s.hub.limits.reservedBytes
	exceedsReserve := !sharedHasRoom && s.mu.bytes+bytes > reserve
	if exceedsReserve {
		maxBytes = min(maxBytes, reserve)
		s.requestRoomLocked()
	}
	// Events that would not even fit into an empty reserve stay in the store.
	if exceedsReserve && bytes > reserve && w.large == nil {
		w.replaceWithLarge()
		bytes = eventOverhead
	}

	if isEmpty := s.mu.bytes == 0; !isEmpty && s.mu.bytes+bytes > maxBytes {
		s.mu.blocked.add(w)
		return false
	}

	response := Response{
		ID:       w.ID,
		Revision: revision,
		Events:   w.batch,
		Large:    w.large,
		Request:  &w.Request,
		watcher:  w,
	}
	if w.large != nil {
		s.queueLargeLocked(w, &response, bytes)
	} else {
		s.queueEventsLocked(w, &response, bytes)
	}
	return true
}

// collectedBytes returns how much of a queue's limit the events that the pump has collected for w take.
func (w *watcher) collectedBytes() (bytes int) {
	if w.large != nil {
		bytes = eventOverhead // a Large counts as one event without a key or value
	}
	for _, e := range w.batch {
		bytes += e.expectedBytes()
	}
	return bytes
}

// requestRoomLocked asks the pump to free shared memory, which it does by ending the streams whose clients have stopped
// reading. Only a client that is still reading deserves that. The caller is the pump, so needsRoom needs no lock.
func (s *Stream) requestRoomLocked() {
	if !s.isUnreadLocked() {
		s.hub.pump.needsRoom = true
	}
}

// queueLargeLocked queues a response that holds a Large. releaseResponse undoes the charges.
func (s *Stream) queueLargeLocked(w *watcher, response *Response, bytes int) {
	s.hub.inStore.Add(1) // see releaseStore
	s.hub.addQueued(eventOverhead)
	s.pushLocked(item{Response: *response, bytes: bytes})
	w.lastResponse = 0 // an event that is appended to an earlier response would overtake the Large
}

// queueEventsLocked queues the events in response. To save messages, it appends them to w's last response if it can.
func (s *Stream) queueEventsLocked(w *watcher, response *Response, bytes int) {
	s.hub.retain(response.Events)

	// last is nil if the sender has already taken it. It is sealed if the sender is about to take it.
	last := s.queuedLocked(w.lastResponse)
	canAppend := last != nil && !last.sealed && last.bytes+bytes <= s.hub.limits.joinBytes
	if canAppend {
		last.Events = append(last.Events, response.Events...)
		last.Revision = response.Revision
		last.bytes += bytes
		s.mu.bytes += bytes
		return
	}

	number := s.mu.first + uint64(len(s.mu.items))
	if last != nil {
		last.successor = number // lets the sender join the two responses into one message (Stream.Extend)
	}
	s.pushLocked(item{Response: *response, bytes: bytes})
	w.lastResponse = number
}

// streamBytes returns the current size limit for one stream's queue. A long queue only helps a watcher to catch up
// sooner, so the limit shrinks when memory is scarce. Otherwise a few slow streams could fill the shared memory.
func (h *Hub) streamBytes() int {
	if h.queued.Load() > h.opts.QueueBytes/2 {
		return min(h.opts.StreamBytes, shortStreamBytes)
	}
	return h.opts.StreamBytes
}

// isUnreadLocked reports whether the client has stopped reading. That is assumed if the head of the queue has not moved
// for unreadTicks (about 3 s). A larger message gets more time: if the sender has joined four responses into one
// message, the client has 4 * 3 s to read it.
func (s *Stream) isUnreadLocked() bool {
	// The number of additional responses in the last two messages. Both matter, because gRPC buffers one message, so
	// the client may still be reading the previous one.
	inCurrent, inPrevious := s.mu.joined[0], s.mu.joined[1]
	responses := 1 + max(inCurrent, inPrevious)

	waitedTicks := s.hub.ticks.Load() - s.mu.movedAt
	return len(s.mu.items) > 0 && waitedTicks/responses > s.hub.limits.unreadTicks
}

// unreadBytes returns the size of the queue if the stream is unread, and otherwise 0.
func (s *Stream) unreadBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isUnreadLocked() {
		return 0
	}
	return s.mu.bytes
}

// queueProgress queues a progress notification for w, and reports whether it did. It does so only if the queue holds
// neither events nor w's previous notification. This ensures that the watcher is idle, and keeps the queue bounded.
func (s *Stream) queueProgress(w *watcher, revision kv.Revision) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	previousIsQueued := w.lastProgress >= s.mu.first
	if w.ended || s.mu.bytes > 0 || previousIsQueued {
		return false
	}
	s.pushLocked(item{Response: Response{ID: w.ID, Revision: revision, Request: &w.Request}})
	w.lastProgress = s.mu.first + uint64(len(s.mu.items)) - 1
	return true
}

// answerProgress queues a response to the client's progress requests, if that is safe. It reports whether all requests
// are now answered. synced is the group of watchers that are up to date, and synced.revision is the last revision that
// the pump has distributed to them.
//
// The response to a request must have at least the revision that the store had when the request arrived. Suppose that
// requests arrived at the revisions 9, 11 and 12. The stream remembers only oldestRequested = 9 and newestRequested =
// 12:
//
//	synced.revision  result
//	8                no response yet
//	10               responds with 10, so that new requests cannot delay the oldest one forever; 12 stays open
//	12               responds with 12, which answers all three
func (s *Stream) answerProgress(synced *watcherGroup) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.mu.oldestRequested > synced.revision {
		return false
	}

	// A response with revision 10 promises that no watcher of the stream lacks an event up to 10. If a watcher were
	// still at 5, its client would resume at 11 after a broken connection, and lose 6 to 10.
	for _, w := range s.mu.watchers {
		if !synced.hasCaughtUp(w) {
			// w cannot catch up before synced reaches this revision, so the pump skips this stream until then.
			s.minProgress = max(w.next-1, w.Start)
			return false
		}
	}

	// A stream that has ended, or that has no watchers, gets no response.
	if s.mu.err != nil || len(s.mu.watchers) == 0 {
		s.mu.progressRequested = false
		return true
	}

	// Respond now. If a request stays open, the next response must reach newestRequested.
	s.mu.progressRequested = s.mu.newestRequested > synced.revision
	s.mu.oldestRequested = s.mu.newestRequested
	for _, w := range s.mu.watchers {
		w.lastResponse = 0 // appending event 10 to an earlier response would deliver it before progress 9
	}

	// If the queue already ends with a progress response, update that instead of adding another.
	if n := len(s.mu.items); n > 0 && s.mu.items[n-1].isStreamProgress() {
		s.mu.items[n-1].Revision = synced.revision
	} else {
		s.pushLocked(item{Response: Response{ID: noWatcherID, Revision: synced.revision}})
	}

	return !s.mu.progressRequested
}

// cancel ends a watcher that the hub can no longer serve. The client receives response after the responses that are
// already queued.
func (s *Stream) cancel(w *watcher, response Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.ended {
		s.endLocked(w, response, false)
	}
}

// takeBlocked returns and clears the list of watchers that were blocked by the full queue.
func (s *Stream) takeBlocked() []*watcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.resumeRequested = false
	return s.mu.blocked.take()
}

// takeWatchers returns the watchers of a stream that has ended.
func (s *Stream) takeWatchers() []*watcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	ws := make([]*watcher, 0, len(s.mu.watchers))
	for _, w := range s.mu.watchers {
		ws = append(ws, w)
	}
	s.mu.watchers = nil
	return ws
}

// retain adds a reference to each event, and charges the shared memory. Watchers of the same key share one Event, so
// only the first reference pays for the event itself:
//
//	an event of 1,000 bytes        shared memory
//	retained for queue A           + 1,000 + a pointer
//	retained for queue B           + a pointer
//	its previous version is read   + 500, charged by Stream.lookUp
//	released by queue A            - a pointer
//	released by queue B            - 1,500 - a pointer
func (h *Hub) retain(events []*Event) {
	bytes := pointerBytes * len(events)
	for _, e := range events {
		if alreadyCharged := e.refs.Add(1) > 1; alreadyCharged {
			continue
		}

		bytes += e.size
		if e.lookup != nil { // its value or its previous version must be read from the store
			h.inStore.Add(1)
		}
	}
	h.addQueued(bytes)
}

// release undoes retain. The last reference also frees the previous version, which was read after retain.
func (h *Hub) release(events []*Event) {
	bytes := pointerBytes * len(events)
	for _, e := range events {
		if stillUsed := e.refs.Add(-1) > 0; stillUsed {
			continue
		}

		bytes += e.size + e.prevBytes()
		if e.lookup != nil {
			h.releaseStore()
		}
	}
	h.addQueued(-bytes)
}

// releaseResponse releases the memory that Stream.offer charged for r.
func (h *Hub) releaseResponse(r Response) {
	if r.Large == nil {
		h.release(r.Events)
		return
	}

	h.addQueued(-eventOverhead)
	h.releaseStore()
}

// releaseStore decrements h.inStore, which counts the unsent Larges and the unsent events with a lookup. The sender
// reads those from the store, so the hub keeps compacted history readable for them (see compaction.go). When the count
// reaches 0, the pump is woken to let that history go.
func (h *Hub) releaseStore() {
	if h.inStore.Add(-1) == 0 && h.KeepsHistory() {
		wait.Wake(h.notify) // for pump.releaseHistory
	}
}

// addQueued charges bytes to the shared memory, and to the member's overall memory budget. bytes may be negative.
func (h *Hub) addQueued(bytes int) {
	if bytes == 0 {
		return
	}
	if h.opts.Memory != nil {
		h.opts.Memory.ChargeEvents(int64(bytes))
	}
	h.queued.Add(int64(bytes))
}

// hasRoom reports whether all queues together have room for another revision.
func (h *Hub) hasRoom() bool {
	return h.queued.Load() <= h.opts.QueueBytes && (h.opts.Memory == nil || h.opts.Memory.RoomForEvents())
}
