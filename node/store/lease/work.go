package lease

import (
	"container/heap"
	"time"

	"raftsman.dev/node/store/kv"
)

// Work contains the changes that the leader of Term must propose. They are valid only in entries of that term.
type Work struct {
	Term uint64
	// Expired contains the leases to revoke, ordered by expiry, and by ID within one Granularity.
	Expired []int64
	// Checkpoints contains the IDs of leases and the remaining TTLs to save, rounded up; 0 is the whole TTL. They
	// differ from the values in the store at the time of Work.
	Checkpoints []kv.Lease
}

// examinedPerBatch limits the leases that one call of Work examines, as a multiple of Batch. It examines more than it
// hands out because it also corrects the queue positions of renewed leases.
const examinedPerBatch = 8

// maxCatchUpBatches is the maximum number of delayed batches that are handed out without a pause.
const maxCatchUpBatches = 8

// Work returns the changes to propose now, at most one batch of each kind. A change is handed out once, until Failed
// returns it or another leadership term begins.
//
// The caller must call Work again at next (in the caller's time) at the latest, which may be now, or never. It must
// call it earlier after ApplyChanges if there was a backlog, and after a Renew that returned ErrPending. While leading,
// next is at most half a Pause away, because a longer gap between calls counts as a pause of the process.
func (le *Lessor) Work(now time.Duration) (w Work, next time.Duration) {
	if le.term == 0 {
		return Work{}, never
	}

	t := le.read(now)
	w.Term = le.term
	again := le.expire(&w, t)
	if len(w.Expired) > 0 {
		le.nextBatch = addSaturating(max(le.nextBatch, le.clock.now-maxCatchUpBatches*le.opt.BatchInterval),
			le.opt.BatchInterval)
	}

	again = le.checkpoint(&w, t) || again
	if again {
		return w, le.clock.now
	}

	next = min(le.nextDue(), addSaturating(t, le.opt.Pause/2))
	if t < le.checkpointRetry {
		next = min(next, le.checkpointRetry)
	}
	return w, next
}

// nextDue returns the time at which the next change becomes due.
func (le *Lessor) nextDue() time.Duration {
	if le.frozen || len(le.queue) == 0 || le.expiriesInFlight >= le.opt.InFlight {
		return never
	}
	head := le.queue[0]
	at := max(head.wake, le.clock.now)
	// Not for checkpoints, whose rate is not limited.
	if l := head.l; le.wake(l) == head.wake && l.nextCheckpoint >= l.expiry {
		at = max(at, le.nextBatch)
	}
	return at
}

// expire hands out expired leases and queues due checkpoints. again is set if there is more to do now.
func (le *Lessor) expire(w *Work, t time.Duration) (again bool) {
	for range examinedPerBatch * le.opt.Batch {
		if le.frozen || len(le.queue) == 0 || le.queue[0].wake > t {
			return false
		}
		l := le.queue[0].l
		switch {
		case le.wake(l) > le.queue[0].wake: // renewed in the meantime
			le.queue.postpone(le.wake(l))
		case l.nextCheckpoint < l.expiry:
			if !l.is(checkpointing | queued) {
				l.state |= queued
				le.dueCheckpoints = append(le.dueCheckpoints, l)
			}
			l.scheduleCheckpoint(t, le.opt.CheckpointInterval)
			le.queue.postpone(le.wake(l))
		case le.deadline(l) > t:
			le.extend(l, t, le.deadline(l)-t)
			le.queue.postpone(le.wake(l))
		case le.expiriesInFlight >= le.opt.InFlight || le.clock.now < le.nextBatch:
			return false
		case len(w.Expired) == le.opt.Batch:
			return le.opt.BatchInterval == 0
		default:
			heap.Remove(&le.queue, 0)
			l.state |= expiring
			le.expiriesInFlight++
			w.Expired = append(w.Expired, l.ID)
		}
	}
	return true
}

// extend gives a lease that has run out at t more time. No pause adds to that until the lease is renewed.
func (le *Lessor) extend(l *lease, t, left time.Duration) {
	l.begin(t, left, le.opt.CheckpointInterval)
	l.state |= extended
}

// checkpoint hands out queued checkpoints, those that block a renewal first.
func (le *Lessor) checkpoint(w *Work, t time.Duration) (again bool) {
	if t < le.checkpointRetry {
		return false
	}

	for _, from := range []*[]*lease{&le.resets, &le.dueCheckpoints} {
		taken := 0
		for _, l := range *from {
			if len(w.Checkpoints) == le.opt.Batch || le.checkpointsInFlight >= le.opt.InFlight {
				break
			}
			taken++
			l.state &^= queued
			if left, ok := l.checkpointTTL(t, le.deadline(l)); ok {
				l.state |= checkpointing
				le.checkpointsInFlight++
				w.Checkpoints = append(w.Checkpoints, kv.Lease{ID: l.ID, RemainingTTL: left})
			}
		}

		clear((*from)[:taken])
		*from = (*from)[taken:]
	}
	return len(le.resets)+len(le.dueCheckpoints) > 0 && le.checkpointsInFlight < le.opt.InFlight
}

// checkpointTTL returns the value that a checkpoint at t would save. ok is false if it would change nothing or is too
// late. A queued lease has no checkpoint in flight: there is at most one per lease, because the order of two in the log
// would be unknown.
func (l *lease) checkpointTTL(t, deadline time.Duration) (left int64, ok bool) {
	switch {
	case l.is(removed | expiring):
		return 0, false
	case l.is(renewed):
		return 0, l.RemainingTTL > 0
	}
	left = int64((deadline-t-1)/time.Second) + 1
	return left, deadline > t && left < l.storedTTL()
}

// Failed returns work that certainly has no effect: it was rejected before it was appended, or by a frozen store. Other
// work that may be in the log must not be returned: either ApplyChanges reports its effect, or the leadership term
// ends. Work of any other term is ignored.
//
// Expiries and resets of checkpoints are handed out again after one Pause. Other checkpoints are dropped: no request
// waits for them, and the next checkpoint of the lease replaces them.
func (le *Lessor) Failed(w Work, now time.Duration) {
	if w.Term != le.term || le.term == 0 {
		return
	}

	t := le.read(now)
	for _, id := range w.Expired {
		if l := le.leases[id]; l != nil && l.is(expiring) {
			l.state &^= expiring
			le.expiriesInFlight--
			le.extend(l, t, le.opt.Pause)
			le.queue.push(l, le.wake(l))
			if l.is(renewed) {
				le.queueReset(l)
			}
		}
	}
	for _, c := range w.Checkpoints {
		l := le.leases[c.ID]
		if l == nil || !l.is(checkpointing) {
			continue
		}
		le.checkpointDone(l)
		if c.RemainingTTL == 0 {
			le.checkpointRetry = addSaturating(t, le.opt.Pause)
		}
	}
}
