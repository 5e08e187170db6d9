package admission

import (
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

var (
	// ErrFull means that a queue had no capacity for a request or its response. The request was not executed.
	ErrFull = fair.ErrFull
	// ErrResponseDropped means that the request was executed, but there is no memory for its response.
	ErrResponseDropped = errors.New("no memory for the response")
	// ErrSlowClient means that there is no memory for the next message of a stream.
	ErrSlowClient = errors.New("client does not read")
)

const (
	// RequestTimeout is how long a request may wait for the memory that it needs to be decoded. It is short because the
	// encoded request occupies memory in the meantime.
	RequestTimeout = time.Second
	// ResponseTimeout is how long a request may wait for a processor, or for the memory for its response.
	ResponseTimeout = 30 * time.Second
)

// A headroom of N (fair.Request.Headroom) means that a reservation succeeds only if 1/N of the user's total remains
// free afterwards. A larger N is therefore less strict. As a user's memory fills up, the least urgent uses fail first.
// For a total of 64 MiB:
//
//	use                                         headroom   must leave free
//	long-lived stream state, such as watchers   8          8 MiB
//	responses                                   16         4 MiB
//	incoming requests                           32         2 MiB
//	incoming requests on a quiet connection     64         1 MiB
//
// A user whose responses have filled the memory can thus still send requests.
const (
	headroomStream   = 8
	headroomResponse = 16
	headroomArriving = 32
	headroomSmall    = 64

	// smallBytes is the most memory that a quiet connection holds, including the request that is arriving.
	smallBytes = ConnectionBytes + 96<<10
)

// Account tracks the memory that is charged to one connection, and is the handle through which the connection's
// requests use the Controller's queues. The memory comes from the request memory, the pool that all clients share. It
// counts towards the fair share of the user who owns the account.
type Account struct {
	controller *Controller
	memory     *fair.Ticket
	opened     time.Time
	disconnect func()
	streams    atomic.Pointer[Streams]
	login      chan struct{} // semaphore that allows one login at a time; see RunLogin

	// These fields are written under the controller's lock.
	user    atomic.Pointer[user]
	element *list.Element // the account's entry in user.accounts; nil after Close
}

// Streams holds the callbacks that a connection's server provides so that the controller can reclaim memory.
type Streams struct {
	// Cancel cancels all requests after the connection has been closed. Their memory already counts as free, so they
	// must stop now, not when the server next reads from the connection and notices the error.
	Cancel func()
	// Stalled returns the streams that have been waiting for the client since before the given time. It may be nil.
	Stalled func(before time.Time) []StalledStream
}

// SetStreams registers the callbacks of the connection's server.
func (a *Account) SetStreams(s Streams) { a.streams.Store(&s) }

// Controller returns the controller that the account belongs to.
func (a *Account) Controller() *Controller { return a.controller }

// User returns the user who currently owns the account.
func (a *Account) User() fair.User { return a.user.Load().User }

// Identify transfers the account, with all the memory that it holds, to the given user.
func (a *Account) Identify(owner fair.User) {
	if a.User() == owner {
		return
	}

	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	if a.element != nil {
		a.leaveLocked()
		a.joinLocked(owner)
		a.memory.Move(owner)
	}
}

func (a *Account) joinLocked(owner fair.User) {
	all := &a.controller.mu
	u := all.users[owner]
	if u == nil {
		u = &user{User: owner, messages: fair.User{Name: owner.Name + " (messages)", Class: owner.Class}}
		all.users[owner] = u
	}

	all.connections++
	a.element = u.accounts.PushBack(a)
	a.user.Store(u)
}

func (a *Account) leaveLocked() {
	all := &a.controller.mu
	u := a.user.Load()

	all.connections--
	u.accounts.Remove(a.element)
	a.element = nil
	if u.accounts.Len() == 0 {
		delete(all.users, u.User)
	}
}

// Reserve reserves memory without waiting, for bytes that are already arriving. If the memory is full, it tries to make
// room by closing connections (evictFor). The error matches ErrFull.
func (a *Account) Reserve(bytes int64) error {
	r := fair.Request{Cost: bytes, Headroom: a.headroomOfArriving(bytes)}
	if a.tryGrow(r) || a.evictFor(r) {
		return nil
	}
	if a.isClosed() {
		return ErrFull // the client has gone, so there is no rejection to log
	}

	a.controller.noteRejection(a.controller.memory.Missing(a.User(), r))
	return a.LogRejection(a.controller.memory.Reject(bytes))
}

// tryGrow reserves memory without waiting, and reports whether it did.
//
// A request on a quiet connection (headroomSmall) may succeed even if the memory is full. The reason is that the watch
// events of one revision are queued all at once, and can take the memory that should have stayed free for such
// requests. The request may then borrow: it may exceed the limit by as much as the events hold, but by at most 1/16 of
// the request memory.
func (a *Account) tryGrow(r fair.Request) bool {
	if a.memory.TryGrow(r) {
		return true
	}

	if r.Headroom != headroomSmall {
		return false
	}

	c := a.controller
	borrowable := min(c.events.Held(), c.Limit()/headroomResponse)
	if c.memory.Missing(a.User(), r) > borrowable || a.isClosed() {
		return false
	}
	a.memory.Add(r.Cost) // Add ignores the limit
	return true
}

// headroomOfArriving returns the headroom for incoming bytes. A busy connection must leave more memory free than an
// idle one, so that it cannot lock out its user's other connections.
func (a *Account) headroomOfArriving(bytes int64) int64 {
	if a.memory.Held()+bytes <= smallBytes {
		return headroomSmall
	}
	return headroomArriving
}

// AwaitRequest reserves more memory for decoding a request that already holds some, and waits for up to RequestTimeout.
// The error matches ErrFull if a retry may succeed. It is a *TooLargeError if the request as a whole needs more than
// the largest allowed response, and may also be the context's error.
func (a *Account) AwaitRequest(ctx context.Context, held, bytes int64) error {
	limit := a.controller.MaxResponseBytes()
	r := fair.Request{Cost: bytes, Headroom: a.headroomOfArriving(bytes), Timeout: RequestTimeout}

	switch {
	case held+bytes <= limit:
		return a.await(ctx, r)
	case bytes <= limit && a.tryGrow(r): // it may use free memory, but must not evict other connections
		return nil
	}
	return a.LogRejection(&TooLargeError{Request: true, Limit: limit})
}

// AwaitMessage reserves memory for an outgoing stream message, and waits for up to ResponseTimeout. The error matches
// ErrFull, or is a *TooLargeError or the context's error.
func (a *Account) AwaitMessage(ctx context.Context, bytes int64) error {
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}

	r := fair.Request{Cost: bytes, Headroom: headroomResponse, Timeout: ResponseTimeout}
	if bytes <= IncludedResponseBytes { // for example a lease renewal, which must not wait behind large responses
		r.Headroom = a.headroomOfArriving(bytes)
	}
	return a.await(ctx, r)
}

// SpareBytes returns how much memory is available for optional speed-ups. That is the unused part of the first quarter
// of the request memory.
func (a *Account) SpareBytes() int64 { return max(0, a.controller.Limit()/4-a.controller.Used()) }

// AwaitStreamMemory is like AwaitMessage, but for memory that a stream holds for a long time while it sends messages.
func (a *Account) AwaitStreamMemory(ctx context.Context, bytes int64, timeout time.Duration) error {
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}
	return a.await(ctx, fair.Request{Cost: bytes, Headroom: headroomStream, Timeout: timeout})
}

// AwaitWatcherMemory is like AwaitStreamMemory, but for a watcher or a call that waits for a lock. Clients do not retry
// these requests, so they get two privileges:
//
//   - They get the headroom of incoming requests, and thus priority over responses, until the user's watchers hold a
//     quarter of the request memory.
//   - They wait longer than stalledAfter, the time after which the controller may reclaim the memory of a stream whose
//     client does not read.
func (a *Account) AwaitWatcherMemory(ctx context.Context, bytes int64) (release func(), err error) {
	r := fair.Request{Cost: bytes, Headroom: headroomStream, Timeout: stalledAfter + RequestTimeout}
	watching := &a.user.Load().watching
	if watching.Add(bytes) <= a.controller.Limit()/4 {
		r.Headroom = a.headroomOfArriving(bytes)
	}

	if err := a.await(ctx, r); err != nil {
		watching.Add(-bytes)
		return nil, err
	}
	return func() {
		watching.Add(-bytes)
		a.Release(bytes)
	}, nil
}

// await reserves memory, and makes the controller reclaim memory for as long as the request has to wait.
func (a *Account) await(ctx context.Context, r fair.Request) error {
	if a.tryGrow(r) {
		return nil
	}

	stopWaiting := a.controller.noteWaiting()
	defer stopWaiting()
	return a.controller.logIfFull(a.User(), a.memory.Admit(ctx, r))
}

// Release releases bytes that were reserved earlier.
func (a *Account) Release(bytes int64) { a.memory.Add(-bytes) }

// LogRejection logs that one of the account's requests was rejected, and returns its argument. The error must describe
// the limit that was exceeded.
func (a *Account) LogRejection(limit error) error {
	a.controller.warn(rejectedMessage, a.User(), limit)
	return limit
}

func (c *Controller) logIfFull(u fair.User, err error) error {
	if errors.Is(err, ErrFull) {
		c.warn(rejectedMessage, u, err)
	}
	return err
}

// Close releases all of the account's memory. Afterwards, attempts to reserve memory fail, and releases have no effect.
func (a *Account) Close() {
	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	a.closeLocked()
}

func (a *Account) isClosed() bool {
	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	return a.element == nil
}

func (a *Account) closeLocked() {
	if a.element != nil {
		a.leaveLocked()
		a.memory.Done()
	}
}

// Disconnect closes the connection, and then cancels its requests. With this order the client sees a broken connection,
// which it may retry, instead of a canceled request.
func (a *Account) Disconnect() {
	if a.disconnect != nil {
		a.disconnect()
	}
	if s := a.streams.Load(); s != nil {
		s.Cancel()
	}
}
