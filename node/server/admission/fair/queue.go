// Package fair divides a limited resource fairly between users. Package admission has one Queue each for memory,
// processors and writes.
//
// A request that finds room is admitted at once. The others wait in a line of their user, in the order of their
// arrival. Of the lines whose first request fits, the one with the least recent use is next. Use is counted on a
// virtual clock, as in self-clocked fair queueing (Golestani, 1994): a request is due at the time of its predecessor in
// the line plus its cost, and a new line begins at the time of the request that was admitted last.
//
//	alice queues three requests of cost 4    they are due at 4, 8 and 12
//	her first is admitted                    the clock shows 4
//	bob queues five requests of cost 1       they are due at 5, 6, 7, 8 and 9, so three pass her second one
//
// The clock advances with every admission, so each line becomes the first at some time.
//
// A user has a line for each kind of request, so that its short work does not wait behind its long work. These lines
// divide the user's share: with two lines, each request counts twice.
//
// A holder that cannot use its part for a while, such as a read that waits for the disk, may lend it to other requests.
// Each line has a limit for its loans. Otherwise the next requests of the same line would take the part, stall for the
// same reason, and lend it again, until all of them had begun.
//
// Invariants: the tickets of a user add up to what it holds, and all users to Used. Between calls, the first request of
// no line fits.
package fair

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/metrics"
)

// ErrFull means that a request has found no room in time.
var ErrFull = errors.New("no room")

// Class says how large a share a user gets when a resource is short.
type Class uint8

// The classes. Each gets an eighth of the share of the one before, so none starves.
const (
	System Class = iota
	Normal
	Background
)

// Weigh makes the amounts of different classes comparable.
func (c Class) Weigh(amount int64) int64 { return amount << (3 * c) }

// User has one share of a queue, however many connections and requests it has.
type User struct {
	Name  string
	Class Class
}

// Request asks for a part of the resource.
type Request struct {
	Cost int64
	// Headroom makes the capacity a strict limit: the request must also leave one part in Headroom of what its user
	// holds free. One user can then take most of the resource, but not all (Choudhury and Hahne, Dynamic Queue Length
	// Thresholds, 1998). With 0, a request of any cost fits while anything is free, so small ones cannot starve it.
	Headroom int64
	// Timeout bounds the wait.
	Timeout time.Duration
	// Length is the size of the whole work, if the request is one of its parts, so that the cost does not show it.
	Length Length
	// MaxLoans makes the request wait while that many requests of its user and kind have lent their parts; see
	// Ticket.Lend. 0 is no limit.
	MaxLoans int64
}

// Length classifies work by the number of its parts. Work does not wait behind work of another length.
type Length uint8

// The lengths.
const (
	Short Length = iota
	Medium
	Long
	Unknown   // work that cannot move to another line when it turns out to be long
	Continued // the chunks of a stream after its first chunk
)

// Queue is a resource with the requests that wait for it. Queues and tickets are safe for concurrent use.
type Queue struct {
	name     string
	capacity int64
	unit     string
	used     atomic.Int64 // written under the lock

	waiting  atomic.Int64
	rejected atomic.Uint64
	waits    *metrics.Histogram

	mu struct {
		sync.Mutex
		held  map[User]int64
		kinds map[User]int64 // the number of its lines
		lines []*line        // none is empty
		clock int64          // it may overflow, so times are compared by their difference

		loans    map[lineKey]int64 // the number of tickets that have lent their parts
		allLoans int64
	}
}

// line holds the waiting requests of one user and one kind.
type line struct {
	user    User
	kind    kind
	moved   time.Time // when it began, or last had a request admitted
	waiters list.List // of *waiter
	clock   int64     // when the predecessor of the first request was due
}

// lineKey identifies a line, even while no request waits in it.
type lineKey struct {
	user User
	kind kind
}

// kind separates requests that must not wait behind each other. One with another Headroom, or a much smaller one, may
// fit long before the first, and may have to end before that can begin.
type kind struct {
	headroom int64
	size     int
	length   Length
}

// kindOf returns the kind of a request. Small sizes are divided coarsely: where the capacity is strict, smaller kinds
// can keep taking the room for which a request waits, and this way only hundreds of requests together can do that.
//
//	part of the capacity   1/4096 to 1/256   to 1/16   to 1/8   to 1/4   to 1/2
//	size                   -2                -1        1        2        3
func (q *Queue) kindOf(r Request) kind {
	size := bits.Len64(uint64(16 * r.Cost / q.capacity))
	if size == 0 {
		halvings := bits.Len64(uint64(q.capacity/max(r.Cost, 1))) - 1
		size = -halvings / 4
	}
	return kind{headroom: r.Headroom, size: size, length: r.Length}
}

type waiter struct {
	Request
	ticket   *Ticket
	since    time.Time
	admitted chan struct{} // closed by dispatchLocked
}

func (l *line) first() *waiter { return l.waiters.Front().Value.(*waiter) }

// dueLocked returns when the first request of a line is due.
func (q *Queue) dueLocked(l *line) int64 {
	return l.clock + l.user.Class.Weigh(l.first().Cost)*q.mu.kinds[l.user]
}

// WaitedKey is the context's key for an *atomic.Int64, to which every queue adds the nanoseconds that a request waits.
type WaitedKey struct{}

// New returns a queue. Its name appears in errors and metrics, and the unit of its capacity in errors.
func New(name string, capacity int64, unit string) *Queue {
	q := &Queue{
		name:     name,
		capacity: capacity,
		unit:     unit,
		waits:    metrics.NewHistogram(metrics.Doubling(time.Millisecond, 16)),
	}
	q.mu.held = map[User]int64{}
	q.mu.kinds = map[User]int64{}
	q.mu.loans = map[lineKey]int64{}
	return q
}

// Capacity returns the size of the resource.
func (q *Queue) Capacity() int64 { return q.capacity }

// Used returns how much all tickets hold.
func (q *Queue) Used() int64 { return q.used.Load() }

// Reject counts a request as rejected, and returns its error, which matches ErrFull.
func (q *Queue) Reject(cost int64) error {
	q.rejected.Add(1)
	return fmt.Errorf("%w in the queue for %s: %d of %d %s are in use, and the request needs %d and a margin",
		ErrFull, q.name, q.Used(), q.capacity, q.unit, cost)
}

// Shortage describes the first request of a line.
type Shortage struct {
	Request
	User   User
	Waited time.Duration // since the last admission from its line
}

// Shortages returns the requests that are next for their users.
func (q *Queue) Shortages() (all []Shortage) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, l := range q.mu.lines {
		all = append(all, Shortage{Request: l.first().Request, User: l.user, Waited: time.Since(l.moved)})
	}
	return all
}

// Missing returns how much must be released before a request fits; 0 or less if it fits now.
func (q *Queue) Missing(user User, r Request) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.missingLocked(user, r)
}

// Held returns how much the tickets of a user hold.
func (q *Queue) Held(user User) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.held[user]
}

func (q *Queue) missingLocked(user User, r Request) int64 {
	needed := int64(1)
	if r.Headroom > 0 {
		needed = r.Cost + (q.mu.held[user]+r.Cost)/r.Headroom
	}
	return q.Used() + needed - q.capacity
}

func (q *Queue) fitsLocked(user User, r Request) bool {
	return q.missingLocked(user, r) <= 0 && !q.atLoanLimitLocked(user, r)
}

func (q *Queue) atLoanLimitLocked(user User, r Request) bool {
	return r.MaxLoans > 0 && q.mu.loans[lineKey{user, q.kindOf(r)}] >= r.MaxLoans
}

// dispatchLocked admits waiting requests while any of them fits.
func (q *Queue) dispatchLocked() {
	for q.Used() < q.capacity {
		var next *line
		for _, l := range q.mu.lines {
			earlier := next == nil || q.dueLocked(l)-q.dueLocked(next) < 0
			if earlier && q.fitsLocked(l.user, l.first().Request) {
				next = l
			}
		}
		if next == nil {
			return
		}

		q.mu.clock += max(0, q.dueLocked(next)-q.mu.clock)
		next.clock = q.mu.clock
		next.moved = time.Now()

		w := next.first()
		q.removeLocked(next, next.waiters.Front())
		w.ticket.addLocked(w.Cost)
		close(w.admitted)
	}
}

// HasBacklog reports whether a request would wait behind other requests of the same user and kind.
func (q *Queue) HasBacklog(user User, r Request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.findLineLocked(user, q.kindOf(r)) != nil || q.atLoanLimitLocked(user, r)
}

func (q *Queue) findLineLocked(user User, k kind) *line {
	for _, l := range q.mu.lines {
		if l.user == user && l.kind == k {
			return l
		}
	}
	return nil
}

// lineLocked returns a line to which the caller adds a request.
func (q *Queue) lineLocked(user User, r Request) *line {
	k := q.kindOf(r)
	if l := q.findLineLocked(user, k); l != nil {
		return l
	}

	l := &line{user: user, kind: k, moved: time.Now(), clock: q.mu.clock}
	q.mu.kinds[user]++
	q.mu.lines = append(q.mu.lines, l)
	return l
}

func (q *Queue) removeLocked(l *line, place *list.Element) {
	l.waiters.Remove(place)
	q.waiting.Add(-1)
	if l.waiters.Len() > 0 {
		return
	}

	q.mu.lines = slices.DeleteFunc(q.mu.lines, func(other *line) bool { return other == l })
	q.mu.kinds[l.user]--
	if q.mu.kinds[l.user] == 0 {
		delete(q.mu.kinds, l.user)
	}
}

// waitLocked adds a request to its line with push, and waits for its admission. It releases the lock meanwhile.
func (q *Queue) waitLocked(ctx context.Context, t *Ticket, r Request, push func(*list.List, any) *list.Element) error {
	w := &waiter{Request: r, ticket: t, since: time.Now(), admitted: make(chan struct{})}
	l := q.lineLocked(t.user, r)
	place := push(&l.waiters, w)
	q.waiting.Add(1)
	q.dispatchLocked()

	q.mu.Unlock()
	select {
	case <-w.admitted:
	case <-ctx.Done():
	case <-time.After(r.Timeout):
	}
	waited := time.Since(w.since)
	q.waits.Observe(waited)
	if total, ok := ctx.Value(WaitedKey{}).(*atomic.Int64); ok {
		total.Add(int64(waited))
	}
	q.mu.Lock()

	select {
	case <-w.admitted:
		if !t.closed {
			return nil
		}
	default:
		q.removeLocked(l, place)
		q.dispatchLocked() // its successor may be smaller
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	if t.closed {
		return context.Canceled
	}
	return q.Reject(r.Cost)
}
