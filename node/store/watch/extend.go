package watch

// Extend appends to a response the next queued events of its watcher, in whole revisions, for as long as it stays
// within maxBytes. r must be the last result of Next. Extend may read the store, but does not wait for new events.
//
// On a busy member, each message waits for several goroutines to be scheduled. A watcher that is behind would never
// overtake the writers with messages of 64 KiB. The pump cannot build larger responses, because it knows neither the
// size of the previous versions nor whether there will be memory for the message.
//
// If a lookup fails, Extend stops before that response, and a later call of Next reports the failure.
func (s *Stream) Extend(r *Response, maxBytes int) {
	if !r.HasSuccessor() {
		return
	}

	maxBytes = int(min(int64(maxBytes), s.hub.opts.MessageBytes))
	for size := r.Bytes(); size < maxBytes; {
		next, ok := s.seal(r.successor)
		if !ok || s.awaitLookups(&next) != nil {
			return
		}

		size += next.Bytes()
		if size > maxBytes || !s.takeSuccessor(r) {
			return
		}
		s.forgetKept(&next)
	}
}

// HasSuccessor reports whether more events of the watcher were queued than fit in the response.
func (r *Response) HasSuccessor() bool { return r.successor != 0 }

// Bytes returns an upper bound for the size of the events in a message. r must be a result of Next.
func (r *Response) Bytes() int {
	return int(r.Request.messageBytes(r.Events)) + eventOverhead*len(r.Events)
}

// queuedLocked returns the queued response with a number, or nil.
func (s *Stream) queuedLocked(number uint64) *item {
	if number < s.mu.first || s.mu.err != nil {
		return nil
	}
	return &s.mu.items[number-s.mu.first]
}

// seal returns a queued response, to which the pump then appends no more events.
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

// takeSuccessor moves the events of a response's successor into that response. It returns false if the stream has
// ended.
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
	s.mu.sending = *r
	s.mu.joined[0]++
	s.mu.bytes -= it.bytes
	s.hub.events.Add(uint64(len(it.Events)))

	// Responses of other watchers may precede the item, so it stays in the queue to keep the numbering.
	*it = item{sealed: true, dropped: true}
	s.requestResumeLocked()
	return true
}
