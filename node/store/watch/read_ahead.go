package watch

import "slices"

// A stream with a backlog runs the lookups of its queue in the background, while its sender sends:
//
//	queue:      [5 6] [7] [8 9]     Next takes the response with 5 and 6
//	sender:     5                   and returns as soon as 6 is complete too
//	reader 1:   6 8
//	reader 2:   7 9                 the next two calls of Next find their events complete
//
// The further a stream is behind, the more readers it gets. They are only an optimization, and may stop at any time:
// the sender itself runs every lookup of its response that has not begun.
const (
	// maxReaders bounds the running lookups of all streams. A sync of the log may queue behind them at the disk.
	maxReaders = 32
	// lookupsPerReader is the number of lookups that are worth another goroutine.
	lookupsPerReader = 2
	// lookupsAhead is the number of pending lookups up to which a sender adds its next responses.
	lookupsAhead = 1024
)

// readAhead is the state of a stream's readers. The stream's lock guards it.
type readAhead struct {
	readers int
	// pending are the events for the readers, which Hub.retain has counted. It is empty if there are no readers.
	pending []*Event
	// next is the number of the first response whose events have not been added to pending.
	next uint64
}

// startReadersLocked gives the readers the events that the sender needs now, and then those of the queue.
func (s *Stream) startReadersLocked(urgent []*Event) {
	h := s.hub
	a := &s.mu.ahead
	share := s.readerShareLocked()
	if share <= 0 || !s.mayReadAheadLocked() {
		return
	}

	var queued []*Event
	end := s.mu.first + uint64(len(s.mu.items))
	for a.next = max(a.next, s.mu.first); a.next < end && len(a.pending)+len(queued) < lookupsAhead; a.next++ {
		queued = s.queuedLocked(a.next).appendMissing(queued)
	}

	wanted := min((len(urgent)+len(a.pending)+len(queued)-1)/lookupsPerReader, share)
	if a.readers == 0 {
		if wanted <= 0 {
			return
		}
		h.readingAhead.Add(1)
	}

	h.retain(urgent)
	h.retain(queued)
	a.pending = append(slices.Insert(a.pending, 0, urgent...), queued...)

	for ; a.readers < wanted; a.readers++ {
		h.running.Go(s.runReader)
	}
}

// readerShareLocked returns how many readers the stream may have. All streams that have readers get the same share.
func (s *Stream) readerShareLocked() int {
	streams := int(s.hub.readingAhead.Load())
	if s.mu.ahead.readers == 0 {
		streams++
	}
	return (s.hub.limits.readers - 1) / streams
}

// mayReadAheadLocked reports whether more previous versions can be kept. Otherwise the sender would have to read them
// again. It leaves some room for the lookups that are running.
func (s *Stream) mayReadAheadLocked() bool {
	return s.mu.err == nil && s.hub.mayKeep(s.keptBytes.Load()+int64(s.hub.opts.StreamBytes/4))
}

func (s *Stream) runReader() {
	previous := previousReader{hub: s.hub}
	defer previous.close()

	for e := s.takePending(); e != nil; e = s.takePending() {
		s.lookUp(e, &previous)
		s.hub.release([]*Event{e})
	}
}

// takePending returns the next event for a reader, which must release it. If it returns nil, the reader must end.
func (s *Stream) takePending() *Event {
	s.mu.Lock()
	defer s.mu.Unlock()

	a := &s.mu.ahead
	if len(a.pending) > 0 && a.readers <= s.readerShareLocked() && s.mayReadAheadLocked() {
		e := a.pending[0]
		a.pending[0] = nil
		a.pending = a.pending[1:]
		return e
	}

	a.readers--
	if a.readers > 0 {
		return nil
	}

	if len(a.pending) > 0 {
		a.next = 0 // the next readers must find these events again
	}
	s.hub.release(a.pending)
	a.pending = nil
	s.hub.readingAhead.Add(-1)
	return nil
}

// forgetKept makes room for more previous versions once the sender has a complete response. Another stream may have
// read some of its versions, so the count is an estimate. Options.QueueBytes is the exact bound.
func (s *Stream) forgetKept(r *Response) {
	var bytes int64
	for _, e := range r.Events {
		// Even without PrevKV, the stream may have read the previous version for another stream.
		if r.Request.needsLookup(e) {
			bytes += int64(e.prevBytes() + e.DeferredBytes)
		}
	}
	s.keptBytes.Add(-min(bytes, s.keptBytes.Load()))
}
