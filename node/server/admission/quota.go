package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

var (
	// ErrFull: the quota has no room for a request or its response; the request was not executed.
	ErrFull = errors.New("the memory for requests is used up")
	// ErrResponseDropped: the request was executed, but the quota has no room for its response.
	ErrResponseDropped = errors.New("no memory for the response")
	// ErrSlowClient: the client does not read the messages of a stream.
	ErrSlowClient = errors.New("client does not read")
)

const (
	// WaitTimeout is how long a request waits for room.
	WaitTimeout = time.Second
	// SweepInterval is the time between two calls of Sweep.
	SweepInterval = 10 * time.Second

	// A waiting request retries after minRetryInterval, and then after twice as long each time, up to maxRetryInterval:
	// hundreds may wait.
	minRetryInterval = 5 * time.Millisecond
	maxRetryInterval = 40 * time.Millisecond
	// waitingShare: waiting requests may take one part in waitingShare of the quota in addition.
	waitingShare = 4
)

// Quota is a limit on memory. Quotas and accounts are safe for concurrent use.
type Quota struct {
	limit        int64
	used         atomic.Int64
	waiting      atomic.Int64 // bytes of requests that wait for room
	disconnected atomic.Uint64
	mu           struct {
		sync.Mutex
		accounts map[*Account]struct{}
	}
}

// New creates a quota with the given limit in bytes.
func New(limit int64) *Quota {
	q := &Quota{limit: limit}
	q.mu.accounts = map[*Account]struct{}{}
	return q
}

// Limit returns the limit in bytes.
func (q *Quota) Limit() int64 { return q.limit }

// Used returns how many bytes are reserved.
func (q *Quota) Used() int64 { return q.used.Load() }

// MaxAccountBytes returns how many bytes one account may reserve if there is no other.
func (q *Quota) MaxAccountBytes() int64 { return q.limit / 2 }

// Disconnected returns how many connections Sweep has closed.
func (q *Quota) Disconnected() uint64 { return q.disconnected.Load() }

// Open creates an account. Sweep calls disconnect, if it is not nil, when the client does not read. The account must be
// closed when the connection ends.
func (q *Quota) Open(disconnect func()) *Account {
	a := &Account{q: q, disconnect: disconnect}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.accounts[a] = struct{}{}
	return a
}

// Account holds the reservations of one connection.
type Account struct {
	q          *Quota
	disconnect func()
	mu         struct {
		sync.Mutex
		used          int64
		closed        bool
		period        uint64
		responses     unsentBytes // of streams that continue
		lastResponses unsentBytes // the last ones on their streams
	}
}

// Reserve reserves all the bytes, or none and returns ErrFull.
func (a *Account) Reserve(bytes int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.closed {
		return ErrFull
	}

	free := a.q.limit - a.q.used.Add(bytes)
	if a.mu.used+bytes > free {
		a.q.used.Add(-bytes)
		return ErrFull
	}
	a.mu.used += bytes
	return nil
}

// Exchange replaces a reservation by another one, even if there is no room for it: the response exists already. The new
// reservation must be sent or released.
func (a *Account) Exchange(reserved, taken int64) { a.Release(reserved - taken) }

// Release releases reserved bytes.
func (a *Account) Release(bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.releaseLocked(bytes)
}

func (a *Account) releaseLocked(bytes int64) {
	if !a.mu.closed { // otherwise Close has released everything
		a.q.used.Add(-bytes)
		a.mu.used -= bytes
	}
}

// Close releases everything, because gRPC does not free all that it held for a connection. Later releases have no
// effect.
func (a *Account) Close() {
	a.q.mu.Lock()
	delete(a.q.mu.accounts, a)
	a.q.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.releaseLocked(a.mu.used)
	a.mu.closed = true
}

// Await retries Reserve for at most the given time. It then returns ErrFull. It does so immediately if the bytes can
// never fit. If ctx ends first, it returns the context's error.
func (a *Account) Await(ctx context.Context, bytes int64, timeout time.Duration) error {
	err := a.Reserve(bytes)
	if err == nil || bytes > a.q.MaxAccountBytes() {
		return err
	}

	end := time.After(timeout)
	for pause := minRetryInterval; ; pause = min(2*pause, maxRetryInterval) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-end:
			return ErrFull
		case <-time.After(pause):
			if a.Reserve(bytes) == nil {
				return nil
			}
		}
	}
}

// Admit reserves the memory of a request that has arrived. It waits for room, unless too many bytes are waiting
// already.
// The error is ErrFull or the context's.
func (a *Account) Admit(ctx context.Context, bytes int64) error {
	if err := a.Reserve(bytes); err == nil {
		return nil
	}
	defer a.q.waiting.Add(-bytes)
	if a.q.waiting.Add(bytes) > a.q.limit/waitingShare {
		return ErrFull
	}
	return a.Await(ctx, bytes, WaitTimeout)
}

// Reservation is the memory that one request has reserved for its response while the response is built. It is used by
// one goroutine.
type Reservation struct {
	account  *Account
	copies   int64 // charged for each byte
	reserved int64
	needed   int64 // needed for the response; more than reserved after an Add that failed
}

// NewReservation begins a reservation for a response that will exist in the given number of copies. It must be
// released.
func (a *Account) NewReservation(copies int) Reservation {
	return Reservation{account: a, copies: int64(copies)}
}

// Add reserves more bytes for the response. The error is ErrFull.
func (r *Reservation) Add(bytes int) error {
	r.needed += r.copies * int64(bytes)
	if r.needed <= r.reserved {
		return nil
	}
	if err := r.account.Reserve(r.needed - r.reserved); err != nil {
		return err
	}
	r.reserved = r.needed
	return nil
}

// Release releases all reserved bytes.
func (r *Reservation) Release() { r.account.Release(r.Detach()) }

// Detach ends the reservation. The caller becomes responsible for its reserved bytes.
func (r *Reservation) Detach() (reserved int64) {
	reserved = r.reserved
	r.reserved, r.needed = 0, 0
	return reserved
}

// Await releases everything and then waits until it can reserve what the response needed when Add failed. The request
// can then be retried without failing at the same point. The error is ErrFull or the context's.
func (r *Reservation) Await(ctx context.Context) error {
	wanted := r.needed
	r.Release()
	if err := r.account.Await(ctx, wanted, WaitTimeout); err != nil {
		return err
	}
	r.reserved = wanted
	return nil
}
