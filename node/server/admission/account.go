package admission

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"raftsman.dev/node/store/turn"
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
	// RequestTimeout is how long a request waits for room for itself.
	RequestTimeout = time.Second
	// ResponseTimeout is how long a request waits for room for its response. Within this time the clients that do not
	// read are disconnected.
	ResponseTimeout = 30 * time.Second

	// A waiting request retries after minRetryInterval, and then after twice as long each time, up to maxRetryInterval.
	// Thousands may wait, so those of one identity together retry only once in sharedRetryInterval.
	minRetryInterval    = 5 * time.Millisecond
	maxRetryInterval    = 40 * time.Millisecond
	sharedRetryInterval = 500 * time.Microsecond

	// A waiting request displaces others after minPatience, and its fraction of the quota of maxPatience.
	minPatience = 100 * time.Millisecond
	maxPatience = 10 * time.Second
)

// A reservation must leave one part in so many of what its identity holds free.
const (
	spareKept     = 8
	spareResponse = 16
	spareArriving = 32
	spareQuiet    = 64 // for any reservation with which the account stays within quietBytes

	quietBytes = ConnectionBytes + 64<<10
)

// Account holds the reservations of one connection.
type Account struct {
	quota      *Quota
	number     uint64 // ascends with the time of Open
	opened     time.Time
	disconnect func()
	cancel     atomic.Pointer[func()] // see CancelOnDisconnect
	share      atomic.Pointer[share]  // written under the quota's lock

	// Under the quota's lock:
	used   int64
	closed bool
	// served is used after the last reservation that could wait, unless used has been lower since. Requests within
	// quietBytes above it cannot wait, and are not refused because the responses before them have filled the heap.
	served int64
}

// Identify moves the account, with all that it holds, to an identity.
func (a *Account) Identify(id Identity) {
	if a.share.Load().Identity == id {
		return
	}

	a.quota.mu.Lock()
	defer a.quota.mu.Unlock()
	if !a.closed {
		a.leaveLocked()
		a.joinLocked(id)
	}
}

func (a *Account) joinLocked(id Identity) {
	s := a.quota.mu.shares[id]
	if s == nil {
		s = &share{
			Identity:   id,
			accounts:   map[*Account]struct{}{},
			turn:       make(chan struct{}, 1),
			writeTurns: [lanes]chan struct{}{make(chan struct{}, 1), make(chan struct{}, 1)},
			work:       a.quota.turns.Of(id),
		}
		a.quota.mu.shares[id] = s
	}
	s.accounts[a] = struct{}{}
	s.used += a.used
	a.share.Store(s)
}

func (a *Account) leaveLocked() {
	s := a.share.Load()
	s.used -= a.used
	delete(s.accounts, a)
	if len(s.accounts) == 0 {
		delete(a.quota.mu.shares, s.Identity)
	}
}

// Reserve reserves memory for bytes that cannot wait: all of them, or none and returns ErrFull.
func (a *Account) Reserve(bytes int64) error {
	if !a.take(bytes, spareArriving, true) {
		return ErrFull
	}
	return nil
}

// AwaitRequest is Reserve for a request that can wait for RequestTimeout. The error is ErrFull or the context's.
func (a *Account) AwaitRequest(ctx context.Context, bytes int64) error {
	if bytes > a.quota.MaxResponseBytes() {
		return ErrFull
	}
	return a.await(ctx, bytes, spareArriving, RequestTimeout)
}

// Await reserves memory for a response, and waits for room. The error is ErrFull after the timeout,
// *TooLargeError or the context's.
func (a *Account) Await(ctx context.Context, bytes int64, timeout time.Duration) error {
	return a.await(ctx, bytes, spareResponse, timeout)
}

// Keep is Await for memory that a stream keeps while it sends responses. It leaves room for those.
func (a *Account) Keep(ctx context.Context, bytes int64, timeout time.Duration) error {
	return a.await(ctx, bytes, spareKept, timeout)
}

func (a *Account) await(ctx context.Context, bytes, spare int64, timeout time.Duration) error {
	if maximum := a.quota.MaxResponseBytes(); bytes > maximum {
		return &TooLargeError{Bytes: bytes, Limit: maximum}
	}
	if a.tryTake(bytes, spare, false) {
		return nil
	}

	retrying := &a.share.Load().retrying
	retrying.Add(1)
	defer retrying.Add(-1)

	began := time.Now()
	patience := minPatience + time.Duration(float64(maxPatience)*float64(bytes)/float64(a.quota.limit))
	for pause := minRetryInterval; time.Since(began) < timeout; pause = min(2*pause, maxRetryInterval) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(max(pause, time.Duration(retrying.Load())*sharedRetryInterval)):
		}

		if a.tryTake(bytes, spare, time.Since(began) >= patience) {
			return nil
		}
	}
	return ErrFull
}

// tryTake is take for a caller that can try again, and so can wait for a garbage collection.
func (a *Account) tryTake(bytes, spare int64, displace bool) bool {
	return !a.needsCollection(bytes) && a.take(bytes, spare, displace)
}

func (a *Account) take(bytes, spare int64, displace bool) bool {
	a.quota.mu.Lock()
	defer a.quota.mu.Unlock()
	return a.takeLocked(bytes, spare, displace)
}

// takeLocked reserves bytes if one part in spare of what the identity then holds stays free.
func (a *Account) takeLocked(bytes, spare int64, displace bool) bool {
	if a.closed {
		return false
	}

	var shortage int64
	arriving := spare == spareArriving
	switch {
	case a.used+bytes <= quietBytes:
		spare = spareQuiet
	case arriving && a.used+bytes <= a.served+quietBytes:
	default:
		shortage = a.quota.shortageLocked(a.share.Load().used, bytes)
	}

	for a.quota.limit-a.quota.Used()-shortage-bytes < (a.share.Load().used+bytes)/spare {
		if !displace || !a.displaceLocked(byMemory, bytes) {
			return false
		}
	}

	a.addLocked(bytes)
	a.quota.noteReservedLocked(bytes)
	if !arriving {
		a.served = a.used
	}
	return true
}

// Release releases reserved bytes.
func (a *Account) Release(bytes int64) {
	if bytes == 0 {
		return
	}
	a.quota.mu.Lock()
	defer a.quota.mu.Unlock()
	a.addLocked(-bytes)
}

func (a *Account) addLocked(bytes int64) {
	if !a.closed { // otherwise Close has released everything
		a.used += bytes
		a.served = min(a.served, a.used)
		a.share.Load().used += bytes
		a.quota.reserved.Add(bytes)
	}
}

// Close releases everything, because gRPC does not free all that it held for a connection. Later reservations fail, and
// later releases have no effect.
func (a *Account) Close() {
	a.quota.mu.Lock()
	defer a.quota.mu.Unlock()
	a.closeLocked()
}

func (a *Account) closeLocked() {
	if a.closed {
		return
	}
	a.addLocked(-a.used)
	a.leaveLocked()
	a.quota.mu.connections--
	a.closed = true
}

// Quota returns the quota of the account.
func (a *Account) Quota() *Quota { return a.quota }

// Turns returns the share of the account's identity in the processors.
func (a *Account) Turns() *turn.Share { return a.share.Load().work }

// Opened returns when the connection was accepted.
func (a *Account) Opened() time.Time { return a.opened }

// Disconnect closes the connection.
func (a *Account) Disconnect() {
	if a.disconnect != nil {
		a.cutOff()
	}
}

// DisconnectStalled closes the connection of a client that reads too slowly.
func (a *Account) DisconnectStalled() {
	if a.disconnect != nil {
		a.CountStall()
		a.cutOff()
	}
}

// CancelOnDisconnect sets the function that cancels the requests of the connection after the quota has closed it. Their
// memory counts as free from then on, so they must not continue until their server reads from the connection again.
func (a *Account) CancelOnDisconnect(cancel func()) { a.cancel.Store(&cancel) }

// cutOff closes the connection, and then cancels its requests. In this order the client sees a broken connection, after
// which it may retry.
func (a *Account) cutOff() {
	a.disconnect()
	if cancel := a.cancel.Load(); cancel != nil {
		(*cancel)()
	}
}

// CountStall records that the connection is closed because its client makes no progress.
func (a *Account) CountStall() { a.quota.stalled.Add(1) }
