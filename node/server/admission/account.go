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
	// ErrFull: a queue has no room for a request or its response; the request was not executed.
	ErrFull = fair.ErrFull
	// ErrResponseDropped: the request was executed, but there is no memory for its response.
	ErrResponseDropped = errors.New("no memory for the response")
	// ErrSlowClient: there is no memory for the next message of a stream.
	ErrSlowClient = errors.New("client does not read")
)

const (
	// RequestTimeout is how long a request waits for memory for itself. It holds its encoded form meanwhile.
	RequestTimeout = time.Second
	// ResponseTimeout is how long a request waits for a processor, or for memory for its response.
	ResponseTimeout = 30 * time.Second
)

// Each kind of memory leaves room for the kinds below it: see fair.Request.Headroom.
const (
	headroomKept     = 8
	headroomResponse = 16
	headroomArriving = 32
	headroomSmall    = 64 // for the arriving bytes of a connection that holds at most smallBytes

	smallBytes = ConnectionBytes + 96<<10
)

// Account holds the memory of one connection.
type Account struct {
	controller *Controller
	memory     *fair.Ticket
	opened     time.Time
	disconnect func()
	streams    atomic.Pointer[Streams]
	login      chan struct{} // holds a value during a login, see RunLogin

	// Written under the controller's lock:
	user  atomic.Pointer[user]
	place *list.Element // in user.accounts; nil after Close
}

// Streams is how the server of a connection lets the controller reclaim memory.
type Streams struct {
	// Cancel cancels all requests after the connection was closed. Their memory counts as free from then on, so they
	// must not continue until their server reads from the connection again.
	Cancel func()
	// Stalled, if not nil, returns the streams that have waited for their client since before a time.
	Stalled func(before time.Time) []Stall
}

// SetStreams connects the account to its server.
func (a *Account) SetStreams(s Streams) { a.streams.Store(&s) }

// Controller returns the controller of the account.
func (a *Account) Controller() *Controller { return a.controller }

// User returns the owner of the account.
func (a *Account) User() fair.User { return a.user.Load().User }

// Identify moves the account, with all that it holds, to a user.
func (a *Account) Identify(owner fair.User) {
	if a.User() == owner {
		return
	}

	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	if a.place != nil {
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
	a.place = u.accounts.PushBack(a)
	a.user.Store(u)
}

func (a *Account) leaveLocked() {
	all := &a.controller.mu
	u := a.user.Load()

	all.connections--
	u.accounts.Remove(a.place)
	a.place = nil
	if u.accounts.Len() == 0 {
		delete(all.users, u.User)
	}
}

// Reserve reserves memory for bytes that cannot wait. The error matches ErrFull.
func (a *Account) Reserve(bytes int64) error {
	r := fair.Request{Cost: bytes, Headroom: a.headroomOfArriving(bytes)}
	if a.tryGrow(r) || a.displaceFor(r) {
		return nil
	}
	if a.isClosed() {
		return ErrFull // no client is left to be refused
	}

	a.controller.noteRefusal(a.controller.memory.Missing(a.User(), r))
	return a.Refuse(a.controller.memory.Reject(bytes))
}

// tryGrow reserves memory if there is room now. The events of a revision are queued together, so they can take the room
// that is left for small requests. Those then borrow it back.
func (a *Account) tryGrow(r fair.Request) bool {
	if a.memory.TryGrow(r) {
		return true
	}

	c := a.controller
	borrowable := min(c.events.Held(), c.Limit()/headroomResponse)
	if r.Headroom != headroomSmall || c.memory.Missing(a.User(), r) > borrowable || a.isClosed() {
		return false
	}
	a.memory.Add(r.Cost)
	return true
}

// headroomOfArriving keeps a busy connection from taking the last room from the other connections of its user.
func (a *Account) headroomOfArriving(bytes int64) int64 {
	if a.memory.Held()+bytes <= smallBytes {
		return headroomSmall
	}
	return headroomArriving
}

// AwaitRequest is Reserve for a request that can wait for RequestTimeout. The error may also be the context's.
func (a *Account) AwaitRequest(ctx context.Context, bytes int64) error {
	if bytes > a.controller.MaxResponseBytes() {
		return a.Refuse(a.controller.memory.Reject(bytes))
	}
	return a.await(ctx, fair.Request{Cost: bytes, Headroom: a.headroomOfArriving(bytes), Timeout: RequestTimeout})
}

// AwaitMessage reserves memory for a message of a stream. The error matches ErrFull after ResponseTimeout, or is a
// *TooLargeError or the context's.
func (a *Account) AwaitMessage(ctx context.Context, bytes int64) error {
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}

	r := fair.Request{Cost: bytes, Headroom: headroomResponse, Timeout: ResponseTimeout}
	if bytes <= IncludedResponseBytes { // such as a renewal, which must not wait behind the user's large responses
		r.Headroom = a.headroomOfArriving(bytes)
	}
	return a.await(ctx, r)
}

// SpareBytes returns how much memory may be used only to go faster: what is left of the first quarter of the limit.
func (a *Account) SpareBytes() int64 { return max(0, a.controller.Limit()/4-a.controller.Used()) }

// Keep is AwaitMessage for memory that a stream keeps while it sends messages.
func (a *Account) Keep(ctx context.Context, bytes int64, timeout time.Duration) error {
	if err := a.CheckResponse(bytes); err != nil {
		return err
	}
	return a.await(ctx, fair.Request{Cost: bytes, Headroom: headroomKept, Timeout: timeout})
}

// KeepWatcher is Keep for a watcher, or a call that waits for a lock. Clients do not retry these, so they may pass the
// responses of their user until they hold a quarter of the memory, and they wait until stalled streams can be ended.
func (a *Account) KeepWatcher(ctx context.Context, bytes int64) (release func(), err error) {
	r := fair.Request{Cost: bytes, Headroom: headroomKept, Timeout: stalledAfter + RequestTimeout}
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

func (a *Account) await(ctx context.Context, r fair.Request) error {
	if a.tryGrow(r) {
		return nil
	}

	defer a.controller.noteWaiting()()
	return a.controller.logIfFull(a.User(), a.memory.Admit(ctx, r))
}

// Release releases reserved bytes.
func (a *Account) Release(bytes int64) { a.memory.Add(-bytes) }

// Refuse logs that a request of the account exceeds a limit. It returns the error, which must name that limit.
func (a *Account) Refuse(limit error) error {
	a.controller.warn(refusedMessage, a.User(), limit)
	return limit
}

func (c *Controller) logIfFull(u fair.User, err error) error {
	if errors.Is(err, ErrFull) {
		c.warn(refusedMessage, u, err)
	}
	return err
}

// Close releases everything. Later reservations fail, and later releases have no effect.
func (a *Account) Close() {
	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	a.closeLocked()
}

func (a *Account) isClosed() bool {
	a.controller.mu.Lock()
	defer a.controller.mu.Unlock()
	return a.place == nil
}

func (a *Account) closeLocked() {
	if a.place != nil {
		a.leaveLocked()
		a.memory.Done()
	}
}

// Disconnect closes the connection, and then cancels its requests. In this order the client sees a broken connection,
// after which it may retry.
func (a *Account) Disconnect() {
	if a.disconnect != nil {
		a.disconnect()
	}
	if s := a.streams.Load(); s != nil {
		s.Cancel()
	}
}
