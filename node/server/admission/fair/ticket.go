package fair

import (
	"container/list"
	"context"
	"sync/atomic"
)

// Ticket holds some amount of a queue's resource, such as memory or processor slots, on behalf of a user. The amount
// can grow and shrink over the ticket's lifetime. For example, a long job uses a processor slot like this:
//
//	call          the ticket holds   meaning
//	Admit         1 slot             the job starts, perhaps after waiting
//	Yield         1 slot             its time slice is over; it queues again if other requests are waiting
//	MarkBlocked   nothing            the job waits for something else, such as the disk; the ticket is "blocked"
//	Yield         1 slot             the job needs a processor again
//	Done          nothing            the job has ended
//
// Requests that do not fit wait in flows. A flow is the FIFO queue of one user's requests of one kind, and exists only
// while requests wait in it. Each flow has a virtual clock, which advances with the cost that the flow is served.
// Whenever something is released, Queue.dispatchLocked admits waiting requests, from the flow with the earliest clock
// first.
type Ticket struct {
	queue *Queue
	held  atomic.Int64 // written under the queue's lock

	// These fields are guarded by the queue's lock.
	user      User
	closed    bool
	blockedIn *flowKey // the flow in which the ticket counts as blocked; nil if it is not blocked
}

// Ticket returns a ticket that holds nothing yet.
func (q *Queue) Ticket(user User) *Ticket { return &Ticket{queue: q, user: user} }

// Held returns how much the ticket holds.
func (t *Ticket) Held() int64 { return t.held.Load() }

// TryGrow adds r.Cost to the ticket if r fits now, and reports whether it did. It never waits, so tickets that already
// hold a part of the resource cannot deadlock.
func (t *Ticket) TryGrow(r Request) bool {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.tryGrowLocked(r)
}

func (t *Ticket) tryGrowLocked(r Request) bool {
	fits := !t.closed && t.queue.fitsLocked(t.user, r)
	if fits {
		t.addLocked(r.Cost)
	}
	return fits
}

// Admit is like TryGrow, but waits until r fits. The error matches ErrFull or is the context's error.
func (t *Ticket) Admit(ctx context.Context, r Request) error {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	if t.tryGrowLocked(r) {
		return nil
	}
	return t.queue.waitLocked(ctx, t, r, (*list.List).PushBack)
}

// Yield gives other flows a chance to run. It releases the cost of the admitted request r, or clears the ticket's
// blocked state, and then waits until r is admitted again. r is queued at the front of its flow, so that a job that has
// started finishes before more jobs start. Yield returns the same errors as Admit.
func (t *Ticket) Yield(ctx context.Context, r Request) error {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	othersWait := len(t.queue.mu.flows) > 0
	if t.blockedIn != nil {
		// A blocked ticket has already released its cost. It can take that back at once only if nobody is waiting.
		t.unblockLocked()
		if !othersWait && t.tryGrowLocked(r) {
			return nil
		}
	} else {
		// The ticket still holds its cost, and gives it up only if somebody is waiting.
		if !othersWait {
			return nil
		}
		t.addLocked(-r.Cost)
	}
	return t.queue.waitLocked(ctx, t, r, (*list.List).PushFront)
}

// MarkBlocked releases the cost of the admitted request r, whose job continues without using the resource. The ticket
// stays blocked until the next Yield, Release or Done. There are two limits on blocked tickets: limit applies to the
// whole queue, and Request.MaxBlocked to the ticket's flow. MarkBlocked checks only the first. If it is reached,
// MarkBlocked does nothing and returns false.
func (t *Ticket) MarkBlocked(r Request, limit int64) bool {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.mu.totalBlocked >= limit {
		return false
	}

	t.blockedIn = &flowKey{t.user, q.kindOf(r)}
	q.mu.blocked[*t.blockedIn]++
	q.mu.totalBlocked++

	t.addLocked(-r.Cost)
	q.dispatchLocked()
	return true
}

func (t *Ticket) unblockLocked() {
	if t.blockedIn == nil {
		return
	}

	q := t.queue
	q.mu.totalBlocked--
	q.mu.blocked[*t.blockedIn]--
	if q.mu.blocked[*t.blockedIn] == 0 {
		delete(q.mu.blocked, *t.blockedIn)
	}
	t.blockedIn = nil
}

// Release releases everything that the ticket holds, and clears its blocked state. The ticket can be reused.
func (t *Ticket) Release() {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(-t.Held())
	t.unblockLocked()
	t.queue.dispatchLocked()
}

// ChargeOverrun records that r has used cost more units than it was admitted for. This delays only the requests in r's
// flow. If it also delayed the user's other flows, a long job that overruns every time slice would keep short jobs
// waiting until it finished.
func (t *Ticket) ChargeOverrun(r Request, cost int64) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	if f := q.findFlowLocked(t.user, q.kindOf(r)); f != nil {
		// The cost is weighted by the user's priority class. It is also multiplied by the user's number of flows,
		// which split the user's share between them.
		f.clock += f.user.Class.Weigh(cost) * q.mu.flowCounts[f.user]
	}
}

// Add adds amount to the ticket unconditionally, even if that exceeds the capacity. A negative amount is released.
func (t *Ticket) Add(amount int64) {
	if amount == 0 {
		return
	}

	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(amount)
	t.queue.dispatchLocked()
}

// Move transfers the ticket, with everything that it holds, to another user.
func (t *Ticket) Move(to User) {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	held := t.Held()
	t.addLocked(-held)
	t.user = to
	t.addLocked(held)
	t.queue.dispatchLocked()
}

// Done releases everything and closes the ticket. Later requests fail, and later releases have no effect.
func (t *Ticket) Done() {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(-t.Held())
	t.unblockLocked()
	t.closed = true
	t.queue.dispatchLocked()
}

func (t *Ticket) addLocked(amount int64) {
	if t.closed {
		return
	}

	q := t.queue
	t.held.Add(amount)
	q.used.Add(amount)
	if held := q.mu.held[t.user] + amount; held != 0 {
		q.mu.held[t.user] = held
	} else {
		delete(q.mu.held, t.user)
	}
}
