package watch

import "slices"

// Before an event is sent, its previous version or its large value may have to be read from disk. This random read is
// called a lookup. If the stream's sender did all lookups one by one, a stream with a backlog could not catch up on a
// slow disk. The stream therefore starts worker goroutines that read ahead through its queue while the sender writes to
// the client. In this example, the queue holds three responses with the events 5 to 9:
//
//	queue:      [5 6] [7] [8 9]     Next takes the response with 5 and 6
//	sender:     5                   and returns as soon as 6 is complete too
//	worker 1:   6 8
//	worker 2:   7 9                 the next two calls to Next find their events complete
//
// The longer the backlog, the more workers the stream gets. Workers are only an optimization, and may stop at any time,
// because the sender itself runs every lookup for its current response that no worker has started.
const (
	// maxConcurrentLookups limits the concurrent lookups of all streams, because an fsync of the write-ahead log may
	// have to wait behind them in the disk's queue.
	maxConcurrentLookups = 32
	// lookupsPerWorker is the number of pending lookups that justify one more worker.
	lookupsPerWorker = 2
	// lookupsAhead limits how far a stream reads ahead. No further responses are scanned once this many lookups are
	// pending.
	lookupsAhead = 1024
)

// readAhead is the state of a stream's read-ahead workers. It is guarded by the stream's lock.
type readAhead struct {
	workers int // number of running workers
	// pending holds the events that wait for a worker, with one reference each (see Hub.retain). It is empty if no
	// workers are running.
	pending []*Event
	// next is the sequence number of the first queued response that has not been scanned for lookups yet.
	next uint64
}

// startReadAheadLocked hands lookups to the workers, and starts more workers if the backlog justifies them. urgent
// holds the events of the response that the sender is waiting for. They take precedence over the events in the queue.
//
// For example, with 2 urgent and 3 queued lookups, the sender runs one itself, and the other 4 justify 2 workers.
func (s *Stream) startReadAheadLocked(urgent []*Event) {
	limit := s.maxWorkersLocked()
	if limit <= 0 || !s.mayReadAheadLocked() {
		return
	}

	ahead := &s.mu.ahead
	queued := s.scanQueueLocked()
	backlog := len(urgent) + len(ahead.pending) + len(queued) - 1 // the sender runs one lookup itself
	wanted := min(backlog/lookupsPerWorker, limit)
	if ahead.workers == 0 {
		if wanted <= 0 {
			return // the sender can handle so few lookups alone
		}
		s.hub.readingAhead.Add(1)
	}

	// Events are shared and reference-counted. Keep them alive even if the sender finishes with them before a worker
	// does.
	s.hub.retain(urgent)
	s.hub.retain(queued)
	ahead.pending = slices.Insert(ahead.pending, 0, urgent...)
	ahead.pending = append(ahead.pending, queued...)

	for ahead.workers < wanted {
		ahead.workers++
		s.hub.running.Go(s.runWorker)
	}
}

// scanQueueLocked returns the events that still need a lookup in the queued responses that have not been scanned yet.
// It stops once lookupsAhead lookups would be pending.
func (s *Stream) scanQueueLocked() []*Event {
	ahead := &s.mu.ahead
	ahead.next = max(ahead.next, s.mu.first) // skip the responses that the sender has taken
	end := s.mu.first + uint64(len(s.mu.items))

	var events []*Event
	for ahead.next < end && len(ahead.pending)+len(events) < lookupsAhead {
		events = s.queuedLocked(ahead.next).appendMissing(events)
		ahead.next++
	}
	return events
}

// maxWorkersLocked returns the maximum number of workers for this stream. The hub's limit is divided equally among the
// streams that read ahead. Hub.readingAhead counts only the streams that have workers, so a stream without workers adds
// itself. For example, with a limit of 32 and three streams, each gets (32-1)/3 = 10.
func (s *Stream) maxWorkersLocked() int {
	streams := int(s.hub.readingAhead.Load())
	if s.mu.ahead.workers == 0 {
		streams++
	}
	return (s.hub.limits.lookupGoroutines - 1) / streams
}

// mayReadAheadLocked reports whether the stream is open and has memory to cache more previous versions. Without that
// memory, reading ahead is useless, because the sender would have to read the versions again. A quarter of the stream's
// limit is left for the lookups that are already running.
func (s *Stream) mayReadAheadLocked() bool {
	return s.mu.err == nil && s.hub.mayCache(s.cachedBytes.Load()+int64(s.hub.opts.StreamBytes/4))
}

// runWorker is the main function of a worker.
func (s *Stream) runWorker() {
	previous := previousReader{hub: s.hub}
	defer previous.close()

	for e := s.takePending(); e != nil; e = s.takePending() {
		s.lookUp(e, &previous)
		s.hub.release([]*Event{e})
	}
}

// takePending returns the next event for a worker, which must release the event after the lookup. It returns nil if the
// worker must exit: because no lookups are pending, the stream has more than its share of workers, or
// mayReadAheadLocked is false.
func (s *Stream) takePending() *Event {
	s.mu.Lock()
	defer s.mu.Unlock()

	ahead := &s.mu.ahead
	if len(ahead.pending) == 0 || ahead.workers > s.maxWorkersLocked() || !s.mayReadAheadLocked() {
		s.removeWorkerLocked()
		return nil
	}

	e := ahead.pending[0]
	ahead.pending[0] = nil
	ahead.pending = ahead.pending[1:]
	return e
}

// removeWorkerLocked records that a worker exits. The last worker drops the pending lookups, which leaves them to the
// sender or to later workers.
func (s *Stream) removeWorkerLocked() {
	ahead := &s.mu.ahead
	ahead.workers--
	if ahead.workers > 0 {
		return
	}

	if len(ahead.pending) > 0 {
		ahead.next = 0 // rescan the queue next time, to find the dropped events again
	}
	s.hub.release(ahead.pending)
	ahead.pending = nil
	s.hub.readingAhead.Add(-1)
}

// releaseCachedBytes subtracts r's previous versions from the bytes that the stream has cached, so that the workers can
// read further ahead. The sender calls it once all lookups for r are complete. The count is only an estimate, because
// another stream may have read some of the versions. Options.QueueBytes is the exact bound.
func (s *Stream) releaseCachedBytes(r *Response) {
	var bytes int64
	for _, e := range r.Events {
		// Even without PrevKV, the stream may have read the previous version for another stream.
		if r.Request.needsLookup(e) {
			bytes += int64(e.prevBytes() + e.DeferredBytes)
		}
	}
	s.cachedBytes.Add(-min(bytes, s.cachedBytes.Load()))
}
