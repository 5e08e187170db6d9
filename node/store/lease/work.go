package lease

import (
	"container/heap"
	"time"

	"raftsman.dev/node/store/kv"
)

// The leader decides when leases expire. Its caller polls Work, proposes the changes that Work returns, and reports the
// outcome with ApplyChanges or Failed. A change is "in flight" in between. Options.InFlight limits the changes in
// flight, and Options.Batch limits the changes per call. Both limits apply to each of the two kinds separately:
//
//   - An expiry revokes a lease that has run out.
//   - A checkpoint saves a lease's remaining TTL in the store. Without it, each new leader would start the full TTL
//     again.
//
// A renewal must first clear the lease's checkpoint, because the next leader would otherwise use the old, shorter TTL.
// A checkpoint with the value 0 does that, and is called a "reset". For example, with a TTL of 600 s and a checkpoint
// interval of 300 s:
//
//	second   event               Work returns      TTL that a new leader would use
//	0        grant               nothing           600
//	300      checkpoint is due   checkpoint, 300   300
//	400      renewal arrives     reset             600; the renewal is answered once the reset is applied
//
// The leases wait in a priority queue, ordered by wake time: the lease's expiry or its next checkpoint, whichever comes
// first. A renewal does not reorder the queue. An entry's wake time can therefore be too early, and is corrected when
// the entry reaches the head.
//
// While the process is paused, clients cannot renew their leases. A lease is therefore revoked only at its "deadline",
// which is its expiry plus an extension for the latest pause. While the store is frozen by an alarm, no lease expires.

// Work holds the lease changes that the leader of Term must propose: revocations of expired leases, and checkpoints,
// which save a lease's remaining TTL for the next leader. The changes are valid only in entries of that term.
type Work struct {
	Term uint64
	// Expired contains the leases to revoke, ordered by expiry, and by ID within one Granularity.
	Expired []int64
	// Checkpoints holds lease IDs with the remaining TTLs to save, rounded up. A RemainingTTL of 0 is a reset, and
	// stands for the full TTL. Each value differs from the value that the store held when Work was called.
	Checkpoints []kv.Lease
}

// examinedPerBatch limits the number of leases that one call to Work examines, as a multiple of Options.Batch. Work
// examines more leases than it returns, because it also moves renewed leases to their new place in the queue.
const examinedPerBatch = 8

// maxCatchUpBatches is the burst size: the number of extra expiry batches that may follow each other without waiting
// for Options.BatchInterval.
const maxCatchUpBatches = 8

// Work returns the changes to propose now, at most one batch of each kind, and marks them as in flight. Each change is
// returned only once, unless it is passed to Failed or a new leadership term begins.
//
// The caller must call Work again no later than the time next, which may be now or never. It must call Work earlier in
// two cases: after ApplyChanges if there was a backlog, and after Renew has returned ErrPending. On the leader, next is
// at most half of Options.Pause away, because a longer gap between calls counts as a pause of the process.
func (le *Lessor) Work(now time.Duration) (w Work, next time.Duration) {
	if le.term == 0 { // this member is not the leader
		return Work{}, never
	}

	t := le.read(now) // advances le.clock.now to t, and detects a pause
	w.Term = le.term

	moreExpiries := le.expire(&w, t)
	if len(w.Expired) > 0 {
		le.chargeBatch()
	}

	moreCheckpoints := le.checkpoint(&w, t)
	if moreExpiries || moreCheckpoints {
		return w, le.clock.now
	}

	next = min(le.nextDue(), addSaturating(t, le.opt.Pause/2))
	if t < le.checkpointRetry {
		next = min(next, le.checkpointRetry)
	}
	return w, next
}

// chargeBatch counts a batch of expiries against the rate limit, which works like a token bucket. No batch may start
// before nextBatch, and each batch moves nextBatch forward by one interval. After an idle time, nextBatch is in the
// past, which allows a burst. Moving it up to oldestCredit first limits the size of that burst.
func (le *Lessor) chargeBatch() {
	oldestCredit := le.clock.now - maxCatchUpBatches*le.opt.BatchInterval
	le.nextBatch = addSaturating(max(le.nextBatch, oldestCredit), le.opt.BatchInterval)
}

// nextDue returns the time at which the head of the queue must be examined. It returns never if no expiry could be
// proposed anyway.
func (le *Lessor) nextDue() time.Duration {
	if le.frozen || len(le.queue) == 0 || le.expiriesInFlight >= le.opt.InFlight {
		return never
	}
	head := le.queue[0]
	at := max(head.wake, le.clock.now)
	// The rate limit applies only to expiries. It must not delay a checkpoint, or moving a renewed lease in the queue.
	wasRenewed := le.wake(head.l) != head.wake
	checkpointComesFirst := head.l.nextCheckpoint < head.l.expiry
	if !wasRenewed && !checkpointComesFirst {
		at = max(at, le.nextBatch)
	}
	return at
}

// expire examines the leases whose wake time has come by t. It adds the expired leases to w, and puts the leases that
// need a checkpoint into dueCheckpoints. All leases that have not expired move back in the queue; postpone moves the
// head to a new wake time. again is true if more work is due immediately.
func (le *Lessor) expire(w *Work, t time.Duration) (again bool) {
	for range examinedPerBatch * le.opt.Batch {
		if le.frozen || len(le.queue) == 0 || le.queue[0].wake > t {
			return false
		}
		l := le.queue[0].l
		switch {
		case le.wake(l) > le.queue[0].wake: // renewed in the meantime
			le.queue.postpone(le.wake(l))
		// A checkpoint is due, not the expiry. Skip it if the previous checkpoint is still in flight or queued.
		case l.nextCheckpoint < l.expiry:
			if !l.is(checkpointing | queued) {
				l.state |= queued
				le.dueCheckpoints = append(le.dueCheckpoints, l)
			}
			l.scheduleCheckpoint(t, le.opt.CheckpointInterval)
			le.queue.postpone(le.wake(l))
		// The lease has run out, but gets more time because of a pause.
		case le.deadline(l) > t:
			le.extend(l, t, le.deadline(l)-t)
			le.queue.postpone(le.wake(l))
		// The lease has expired, but too many expiries are in flight, or the rate limit is reached.
		case le.expiriesInFlight >= le.opt.InFlight || le.clock.now < le.nextBatch:
			return false
		// The batch is full. Another one may follow immediately only if there is no rate limit.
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

// extend gives l, which has run out at t, the additional time left. Until l is renewed, process pauses do not extend it
// further.
func (le *Lessor) extend(l *lease, t, left time.Duration) {
	l.begin(t, left, le.opt.CheckpointInterval)
	l.state |= extended
}

// checkpoint moves queued checkpoints to w. Resets go first, because renewals are waiting for them. After a failed
// reset, nothing is proposed until checkpointRetry. again is true if more checkpoints can be proposed immediately.
func (le *Lessor) checkpoint(w *Work, t time.Duration) (again bool) {
	if t < le.checkpointRetry {
		return false
	}

	le.resets = le.takeCheckpoints(w, le.resets, t)
	le.dueCheckpoints = le.takeCheckpoints(w, le.dueCheckpoints, t)
	return len(le.resets)+len(le.dueCheckpoints) > 0 && le.checkpointsInFlight < le.opt.InFlight
}

// takeCheckpoints adds checkpoints for the waiting leases to w until a limit is reached, and returns the leases that
// still wait. A lease that no longer needs a checkpoint is dropped.
func (le *Lessor) takeCheckpoints(w *Work, waiting []*lease, t time.Duration) []*lease {
	taken := 0
	for _, l := range waiting {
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

	clear(waiting[:taken]) // the array must not keep these leases in memory
	return waiting[taken:]
}

// checkpointTTL returns the remaining TTL that a checkpoint at t would save. ok is false if the checkpoint would change
// nothing or the lease has already expired. The caller must ensure that l has no checkpoint in flight, because the
// order of two checkpoints in the log would be unknown.
func (l *lease) checkpointTTL(t, deadline time.Duration) (left int64, ok bool) {
	switch {
	case l.is(removed | expiring):
		return 0, false
	// A renewal is waiting, so reset the checkpoint if there is one.
	case l.is(renewed):
		return 0, l.RemainingTTL > 0
	}
	// Round up to whole seconds.
	left = int64((deadline-t-1)/time.Second) + 1
	return left, deadline > t && left < l.storedTTL()
}

// Failed reports that w definitely had no effect, because it was rejected before it was appended to the log, or by a
// frozen store. It must not be called for other work that may be in the log: for such work, either ApplyChanges reports
// the effect or the leadership term ends. Work from another term is ignored.
//
// Work returns failed expiries and checkpoint resets again after Options.Pause. Other checkpoints are dropped, because
// no request waits for them and the lease's next checkpoint replaces them.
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
