package watch

// Extend appends the next queued events of r's watcher to r, in whole revisions, as long as r stays within maxBytes. r
// must be the latest result of Next. Extend may read from the store, but does not wait for new events.
//
// A stream's queue mixes the responses of several watchers. Each response has a sequence number, and its successor is
// the number of the same watcher's next response. If r is watcher A's response 4, and the queue holds 5 (B), 6 (A) and
// 7 (A), Extend moves the events of 6 and 7 into r.
//
// Larger messages let a watcher catch up. On a busy member, each message waits for several goroutines to be scheduled,
// so with messages of 64 KiB a watcher that is behind would never overtake the writers. The pump, which is the
// goroutine that fills the queue, cannot build larger responses itself. It knows neither the size of the previous
// versions (for prev_kv), which are looked up later, nor whether there will be memory for the message.
//
// If a previous version or value cannot be read, Extend stops before the affected response, and a later call to Next
// reports the failure.
func (s *Stream) Extend(r *Response, maxBytes int) {
	if !r.HasSuccessor() {
		return
	}

	maxBytes = int(min(int64(maxBytes), s.hub.opts.MessageBytes))
	for size := r.Bytes(); size < maxBytes; {
		// The size of the next response is final only once it is sealed and its previous versions have been read.
		next, ok := s.seal(r.successor)
		if !ok || s.awaitLookups(&next) != nil {
			return
		}

		size += next.Bytes()
		if size > maxBytes || !s.takeSuccessor(r) {
			return
		}
		// Let the stream read further previous versions in advance.
		s.releaseCachedBytes(&next)
	}
}

// HasSuccessor reports whether the queue holds further events of the watcher that Extend could append to r.
func (r *Response) HasSuccessor() bool { return r.successor != 0 }

// Bytes returns an upper bound for the size of the events in a message. r must be a result of Next.
func (r *Response) Bytes() int {
	return int(r.Request.messageBytes(r.Events)) + eventOverhead*len(r.Events)
}

// queuedLocked returns the queued response with the given sequence number. It returns nil if the response has already
// been taken or the stream has ended.
func (s *Stream) queuedLocked(number uint64) *item {
	if number < s.mu.first || s.mu.err != nil {
		return nil
	}
	return &s.mu.items[number-s.mu.first]
}

// seal returns the queued response with the given sequence number, and prevents the pump from appending more events to
// it.
func (s *Stream) seal(number uint64) (Response, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	it := s.queuedLocked(number)
	if it == nil {
		return Response{}, false
	}

	it.sealed = true
	return it.Response, true
}

// takeSuccessor moves the events of r's successor from the queue into r. It returns false if the stream has ended.
func (s *Stream) takeSuccessor(r *Response) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	it := s.queuedLocked(r.successor)
	if it == nil {
		return false
	}

	r.Events = append(r.Events, it.Events...)
	r.Revision = it.Revision
	r.successor = it.successor
	// s.mu.sending is the message whose memory is released when the sender takes the next one. s.mu.joined counts the
	// responses that were appended to the current message (index 0) and to the previous message (index 1). Each of them
	// gives the client more time to read before the stream fails with ErrUnread.
	s.mu.sending = *r
	s.mu.joined[0]++
	s.mu.bytes -= it.bytes
	s.hub.events.Add(uint64(len(it.Events)))

	// Responses of other watchers may precede the item. An empty item stays in the queue, so that sequence numbers
	// still correspond to positions.
	*it = item{sealed: true, dropped: true}
	s.requestResumeLocked()
	return true
}
