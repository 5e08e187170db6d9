// Package fair divides a limited resource fairly between users. Package admission has one Queue each for memory,
// processors and writes.
//
// A request that fits is admitted immediately, and its cost is added to a Ticket, which records how much of the
// resource the caller holds. Other requests wait in a flow, which is a FIFO queue that belongs to one user. Among the
// flows whose first request fits, the flow with the least recent usage is served next.
//
// Usage is measured on a virtual clock, as in self-clocked fair queueing (Golestani, 1994). A request's virtual finish
// time is the finish time of the previous request in its flow plus its own cost, and the earliest finish time is served
// first. A new flow starts at the finish time of the most recently admitted request.
//
//	alice queues three requests of cost 4    their finish times are 4, 8 and 12
//	her first request is admitted            the clock advances to 4
//	bob queues five requests of cost 1       their finish times are 5 to 9, so three overtake alice's second request
//
// The clock advances with every admission, so every flow eventually has the earliest finish time.
//
// A user has a separate flow for each kind of request, so that short work does not wait behind the same user's long
// work. These flows split the user's share: with two flows, each request's cost counts twice.
//
// A ticket that temporarily cannot use the resource, such as a read that is waiting for the disk, can be marked as
// blocked. Its part of the resource then goes to other requests. Each flow has a limit on its blocked tickets. Without
// that limit, the next requests in the same flow would be admitted and block for the same reason, until all of them had
// started.
//
// Invariants: a user's usage is the sum of that user's tickets, and Used is the sum over all users. Whenever the lock
// is free, no flow's first request fits.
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

// ErrFull means that a request could not be admitted in time.
var ErrFull = errors.New("no room")

// errClosed means that the ticket was closed while its request waited.
var errClosed = errors.New("the connection was closed")

// Class determines the size of a user's share when the resource is short.
type Class uint8

// Each class gets an eighth of the share of the previous class. These are weights, not strict priorities, so no class
// starves.
const (
	System Class = iota
	Normal
	Background
)

// Weigh scales an amount by the class's weight, so that the usage of different classes can be compared.
func (c Class) Weigh(amount int64) int64 { return amount << (3 * c) }

// User identifies the holder of one share of a queue, regardless of the number of connections and requests.
type User struct {
	Name  string
	Class Class
}

// Request asks for Cost units of the resource.
type Request struct {
	Cost int64
	// Headroom selects when the request fits.
	//
	// If Headroom is positive, the capacity is a strict limit, and after admitting the request, 1/Headroom of the
	// user's usage must still be free. One user can then take most of the resource, but never all of it (Choudhury and
	// Hahne, Dynamic Queue Length Thresholds, 1998).
	//
	// If Headroom is 0, a request of any cost fits as long as anything is free, so small requests cannot starve it.
	Headroom int64
	// Timeout is the maximum time to wait.
	Timeout time.Duration
	// Length classifies the whole job if the request is only one step of it, in which case Cost does not reflect the
	// job's size.
	Length Length
	// MaxBlocked makes the request wait while its flow has this many blocked tickets; see Ticket.MarkBlocked. Zero
	// means no limit.
	MaxBlocked int64
}

// Length classifies a job by its number of steps. Jobs of different lengths wait in different flows.
type Length uint8

// The possible lengths of a job.
const (
	Short Length = iota
	Medium
	Long
	Unknown   // a job that cannot move to another flow when it turns out to be long
	Continued // the chunks of a stream after its first chunk
)

// Queue manages one resource and the requests that are waiting for it. Queue and Ticket are safe for concurrent use.
type Queue struct {
	name     string
	capacity atomic.Int64 // written under the lock
	unit     string
	used     atomic.Int64 // written under the lock

	waiting  atomic.Int64
	rejected atomic.Uint64
	waits    *metrics.Histogram

	mu struct {
		sync.Mutex
		held       map[User]int64
		flowCounts map[User]int64 // number of flows per user
		flows      []*flow        // only flows that have waiting requests
		clock      int64          // virtual time; it may overflow, so compare times by their difference

		blocked      map[flowKey]int64 // number of blocked tickets per flow
		totalBlocked int64
	}
}

// flow holds one user's waiting requests of one kind, in FIFO order.
type flow struct {
	user         User
	kind         kind
	lastProgress time.Time // when the flow was created, or a request was last admitted from it
	waiters      list.List // of *waiter
	clock        int64     // virtual finish time of the previous request
}

// flowKey identifies a flow, even while the flow has no waiting requests.
type flowKey struct {
	user User
	kind kind
}

// kind separates requests that must not wait behind each other. A request with a different Headroom, or a much smaller
// request, may fit long before the first request in the flow does. It may even have to finish before that request can
// start.
type kind struct {
	headroom int64
	size     int
	length   Length
}

// kindOf returns the kind of r, which includes its size class. Above 1/16 of the capacity, each class spans a factor of
// two. Below that, each class spans a factor of 16.
//
// The small classes are coarse to prevent starvation. With a strict capacity, requests of a smaller class can keep
// taking the capacity that a larger request is waiting for. With coarse classes, it takes hundreds of concurrent
// requests to do that.
//
//	fraction of the capacity   1/4096 to 1/256   to 1/16   to 1/8   to 1/4   to 1/2
//	size class                 -2                -1        1        2        3
func (q *Queue) kindOf(r Request) kind {
	// For 1/16 of the capacity or more, the class is 1 + log2(cost in sixteenths of the capacity).
	size := bits.Len64(uint64(16 * r.Cost / q.Capacity()))
	if size == 0 {
		// For a smaller cost, count how often the capacity must be halved to reach it. Four halvings are one class.
		halvings := bits.Len64(uint64(q.Capacity()/max(r.Cost, 1))) - 1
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

func (f *flow) first() *waiter { return f.waiters.Front().Value.(*waiter) }

// finishTimeLocked returns the virtual finish time of the flow's first request. The request's cost is multiplied by the
// weight of the user's class, and by the user's number of flows, because those flows split one share.
func (q *Queue) finishTimeLocked(f *flow) int64 {
	return f.clock + f.user.Class.Weigh(f.first().Cost)*q.mu.flowCounts[f.user]
}

// WaitedKey is a context key for an *atomic.Int64. Every queue adds the nanoseconds that a request has waited to it.
type WaitedKey struct{}

// New returns a queue with the given capacity. name appears in errors and metrics, and unit appears in errors.
func New(name string, capacity int64, unit string) *Queue {
	q := &Queue{
		name:  name,
		unit:  unit,
		waits: metrics.NewHistogram(metrics.Doubling(time.Millisecond, 16)),
	}
	q.capacity.Store(capacity)
	q.mu.held = map[User]int64{}
	q.mu.flowCounts = map[User]int64{}
	q.mu.blocked = map[flowKey]int64{}
	return q
}

// Capacity returns the size of the resource.
func (q *Queue) Capacity() int64 { return q.capacity.Load() }

// SetCapacity changes the size of the resource. Tickets keep what they hold, so Used may exceed the new size until they
// release it.
func (q *Queue) SetCapacity(capacity int64) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.capacity.Store(capacity)
	q.dispatchLocked()
}

// Used returns the total amount that all tickets hold.
func (q *Queue) Used() int64 { return q.used.Load() }

// Reject counts a request of the given cost as rejected, and returns an error for it that matches ErrFull.
func (q *Queue) Reject(cost int64) error {
	q.rejected.Add(1)
	return fmt.Errorf("%w in the queue for %s: %d of %d %s are in use, and the request needs %d and a margin",
		ErrFull, q.name, q.Used(), q.Capacity(), q.unit, cost)
}

// FlowHead describes the first waiting request of a flow.
type FlowHead struct {
	Request
	User   User
	Waited time.Duration // time since the flow last made progress
}

// FlowHeads returns the first waiting request of every flow.
func (q *Queue) FlowHeads() (all []FlowHead) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, f := range q.mu.flows {
		all = append(all, FlowHead{Request: f.first().Request, User: f.user, Waited: time.Since(f.lastProgress)})
	}
	return all
}

// Missing returns how much must be released before r fits. The result is zero or negative if r fits now.
func (q *Queue) Missing(user User, r Request) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.missingLocked(user, r)
}

// Held returns the total amount that the user's tickets hold.
func (q *Queue) Held(user User) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.held[user]
}

// missingLocked implements the two rules in Request.Headroom. Without a headroom, a single free unit is enough.
func (q *Queue) missingLocked(user User, r Request) int64 {
	needed := int64(1)
	if r.Headroom > 0 {
		needed = r.Cost + (q.mu.held[user]+r.Cost)/r.Headroom
	}
	return q.Used() + needed - q.Capacity()
}

func (q *Queue) fitsLocked(user User, r Request) bool {
	return q.missingLocked(user, r) <= 0 && !q.atBlockedLimitLocked(user, r)
}

func (q *Queue) atBlockedLimitLocked(user User, r Request) bool {
	return r.MaxBlocked > 0 && q.mu.blocked[flowKey{user, q.kindOf(r)}] >= r.MaxBlocked
}

// dispatchLocked admits waiting requests, earliest finish time first, until no flow's first request fits.
func (q *Queue) dispatchLocked() {
	for q.Used() < q.Capacity() {
		var next *flow
		for _, f := range q.mu.flows {
			earlier := next == nil || q.finishTimeLocked(f)-q.finishTimeLocked(next) < 0
			if earlier && q.fitsLocked(f.user, f.first().Request) {
				next = f
			}
		}
		if next == nil {
			return
		}

		// Advance the clock to this finish time, but never move it backward.
		q.mu.clock += max(0, q.finishTimeLocked(next)-q.mu.clock)
		next.clock = q.mu.clock
		next.lastProgress = time.Now()

		w := next.first()
		q.removeLocked(next, next.waiters.Front())
		w.ticket.addLocked(w.Cost)
		close(w.admitted)
	}
}

// HasBacklog reports whether r would have to wait behind other requests in its flow, either waiting or blocked.
func (q *Queue) HasBacklog(user User, r Request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.findFlowLocked(user, q.kindOf(r)) != nil || q.atBlockedLimitLocked(user, r)
}

func (q *Queue) findFlowLocked(user User, k kind) *flow {
	for _, f := range q.mu.flows {
		if f.user == user && f.kind == k {
			return f
		}
	}
	return nil
}

// flowLocked returns the flow for r, and creates it if necessary. The caller must add a request to the flow.
func (q *Queue) flowLocked(user User, r Request) *flow {
	k := q.kindOf(r)
	if f := q.findFlowLocked(user, k); f != nil {
		return f
	}

	f := &flow{user: user, kind: k, lastProgress: time.Now(), clock: q.mu.clock}
	q.mu.flowCounts[user]++
	q.mu.flows = append(q.mu.flows, f)
	return f
}

func (q *Queue) removeLocked(f *flow, element *list.Element) {
	f.waiters.Remove(element)
	q.waiting.Add(-1)
	if f.waiters.Len() > 0 {
		return
	}

	q.mu.flows = slices.DeleteFunc(q.mu.flows, func(other *flow) bool { return other == f })
	q.mu.flowCounts[f.user]--
	if q.mu.flowCounts[f.user] == 0 {
		delete(q.mu.flowCounts, f.user)
	}
}

// waitLocked adds r to its flow with push, and waits until r is admitted. It releases the lock while it waits.
func (q *Queue) waitLocked(ctx context.Context, t *Ticket, r Request, push func(*list.List, any) *list.Element) error {
	w := &waiter{Request: r, ticket: t, since: time.Now(), admitted: make(chan struct{})}
	f := q.flowLocked(t.user, r)
	element := push(&f.waiters, w)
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

	// The request may have been admitted after the wait ended and before the lock was taken, so check again.
	select {
	case <-w.admitted:
		if !t.closed {
			return nil
		}
	default:
		q.removeLocked(f, element)
		q.dispatchLocked() // the next request in the flow may be small enough to fit
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	if t.closed {
		return errClosed
	}
	return q.Reject(r.Cost)
}
