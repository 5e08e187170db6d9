package fair

import (
	"container/list"
	"context"
	"sync/atomic"
)

// Ticket holds a part of a queue's resource for a user.
type Ticket struct {
	queue *Queue
	held  atomic.Int64 // written under the queue's lock

	// Under the queue's lock:
	user   User
	closed bool
	loan   *lineKey // nil unless the ticket has lent its part
}

// Ticket returns a ticket that holds nothing yet.
func (q *Queue) Ticket(user User) *Ticket { return &Ticket{queue: q, user: user} }

// Held returns how much the ticket holds.
func (t *Ticket) Held() int64 { return t.held.Load() }

// TryGrow adds the cost of a request to the ticket if it fits now. It never waits, so holders cannot block each other.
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

// Admit is TryGrow, but waits until the request fits. The error matches ErrFull, or is the context's.
func (t *Ticket) Admit(ctx context.Context, r Request) error {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	if t.tryGrowLocked(r) {
		return nil
	}
	return t.queue.waitLocked(ctx, t, r, (*list.List).PushBack)
}

// Yield releases the cost of an admitted request or ends its loan, and queues it again before the other requests of its
// line. Work that has begun thus ends before more begins. It fails like Admit.
func (t *Ticket) Yield(ctx context.Context, r Request) error {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	switch {
	case t.loan != nil:
		t.endLoanLocked()
		if len(t.queue.mu.lines) == 0 && t.tryGrowLocked(r) {
			return nil
		}
	case len(t.queue.mu.lines) == 0:
		return nil
	default:
		t.addLocked(-r.Cost)
	}
	return t.queue.waitLocked(ctx, t, r, (*list.List).PushFront)
}

// Lend releases the cost of an admitted request whose work continues without the resource. The loan counts towards
// Request.MaxLoans until Yield, Release or Done. If the whole queue already has limit loans, Lend does nothing and
// returns false.
func (t *Ticket) Lend(r Request, limit int64) bool {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.mu.allLoans >= limit {
		return false
	}

	t.loan = &lineKey{t.user, q.kindOf(r)}
	q.mu.loans[*t.loan]++
	q.mu.allLoans++

	t.addLocked(-r.Cost)
	q.dispatchLocked()
	return true
}

func (t *Ticket) endLoanLocked() {
	if t.loan == nil {
		return
	}

	q := t.queue
	q.mu.allLoans--
	q.mu.loans[*t.loan]--
	if q.mu.loans[*t.loan] == 0 {
		delete(q.mu.loans, *t.loan)
	}
	t.loan = nil
}

// Release releases everything that the ticket holds or has lent. The ticket can be used again.
func (t *Ticket) Release() {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(-t.Held())
	t.endLoanLocked()
	t.queue.dispatchLocked()
}

// Book counts what a request has used beyond its admitted cost. It delays only the requests in the same line. If it
// delayed the user's other lines, long work that overruns every turn would keep short work waiting until its end.
func (t *Ticket) Book(r Request, cost int64) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()

	if l := q.findLineLocked(t.user, q.kindOf(r)); l != nil {
		l.clock += l.user.Class.Weigh(cost) * q.mu.kinds[l.user]
	}
}

// Add changes what the ticket holds, whether that fits or not. A negative amount is released.
func (t *Ticket) Add(amount int64) {
	if amount == 0 {
		return
	}

	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(amount)
	t.queue.dispatchLocked()
}

// Move gives the ticket to another user.
func (t *Ticket) Move(to User) {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	held := t.Held()
	t.addLocked(-held)
	t.user = to
	t.addLocked(held)
	t.queue.dispatchLocked()
}

// Done releases everything. Later requests fail, and later releases have no effect.
func (t *Ticket) Done() {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()

	t.addLocked(-t.Held())
	t.endLoanLocked()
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
