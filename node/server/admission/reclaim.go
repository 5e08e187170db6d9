package admission

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

// All clients share a fixed amount of "request memory". Each connection has an Account that tracks its part, and
// belongs to a user. This file frees memory for requests that do not fit. It has two means: ending stalled streams,
// whose clients have stopped reading or sending, and evicting (closing) connections of a user who holds far more than
// the requesting user.
//
//	a request that         is helped by
//	waits for memory       a timer, which ends stalled streams, and evicts after a delay (reclaimMemory)
//	cannot wait            an immediate eviction (evictFor)
//	has been rejected      the same timer, which only ends stalled streams, for the client's retry
//
// Eviction also enforces the connection limit.

const (
	// reclaimInterval is how often memory is reclaimed during a shortage.
	reclaimInterval = 200 * time.Millisecond
	// stalledAfter is how long a stream must have made no progress before it may be ended to free its memory.
	stalledAfter = 3 * time.Second
	// evictAfter is the part of evictionDelay that grows with the size of the request.
	evictAfter = 10 * time.Second
)

// StalledStream is a stream that is waiting for its client to read or send.
type StalledStream struct {
	Account *Account
	Bytes   int64 // memory that the stream holds
	End     func()
}

// EndFor ends the stream, and logs the limit that made this necessary.
func (s StalledStream) EndFor(limit error) {
	c := s.Account.controller
	c.stalled.Add(1)
	c.warn(endedMessage, s.Account.User(), limit)
	s.End()
}

// reclaimer is the state of the timer that reclaims memory. The timer runs only during a shortage.
type reclaimer struct {
	scheduled atomic.Bool
	waiting   atomic.Int64 // number of requests that are waiting for memory
	rejected  atomic.Int64 // bytes that the most recently rejected request was short of
}

// noteWaiting records a waiting request. Memory is reclaimed periodically until the returned function is called.
func (c *Controller) noteWaiting() (done func()) {
	c.reclaim.waiting.Add(1)
	c.scheduleReclaim()
	return func() { c.reclaim.waiting.Add(-1) }
}

// noteRejection records that a request which could not wait was short of the given number of bytes. The controller then
// reclaims that much, so that the client's retry can succeed.
func (c *Controller) noteRejection(missing int64) {
	c.reclaim.rejected.Store(missing)
	c.scheduleReclaim()
}

func (c *Controller) scheduleReclaim() {
	if c.reclaim.scheduled.Swap(true) {
		return
	}

	time.AfterFunc(reclaimInterval, func() {
		c.reclaimMemory()
		c.reclaim.scheduled.Store(false)
		if c.reclaim.waiting.Load() > 0 {
			c.scheduleReclaim()
		}
	})
}

// reclaimMemory ends stalled streams and evicts connections on behalf of the rejected and the waiting requests.
func (c *Controller) reclaimMemory() {
	stalls := c.stalls()
	stalls, _ = c.endStalls(stalls, c.reclaim.rejected.Swap(0))

	// A flow is a FIFO queue of one user's waiting requests of a similar size. Only its first request can be admitted
	// next, so memory is reclaimed for that request.
	for _, head := range c.memory.FlowHeads() {
		missing := c.memory.Missing(head.User, head.Request)
		var covered bool
		stalls, covered = c.endStalls(stalls, missing)

		delay := c.evictionDelay(head.Cost)
		if covered {
			// The ended streams held enough memory. Other requests may take it, so only postpone the eviction.
			delay += RequestTimeout
		}
		if missing > 0 && head.Waited >= delay {
			c.mu.Lock()
			c.evictLocked(c.largerUserLocked(head.User, head.Cost, c.memoryOf), missing, nil)
			c.mu.Unlock()
		}
	}
}

// evictionDelay returns how long a request for the given bytes must wait before it may evict another user. That user's
// responses are probably being sent, and will free memory soon. A larger request waits longer: RequestTimeout is 1 s,
// so a tiny request waits 1 s, and a request for a quarter of the memory waits 1 s + 10 s / 4.
func (c *Controller) evictionDelay(bytes int64) time.Duration {
	return RequestTimeout + time.Duration(float64(evictAfter)*float64(bytes)/float64(c.Limit()))
}

// stalls returns the stalled streams of all connections, largest first.
func (c *Controller) stalls() (all []StalledStream) {
	var accounts []*Account
	c.mu.Lock()
	for _, u := range c.mu.users {
		accounts = u.appendAccountsLocked(accounts)
	}
	c.mu.Unlock()

	before := time.Now().Add(-stalledAfter)
	for _, a := range accounts {
		if s := a.streams.Load(); s != nil && s.Stalled != nil {
			all = append(all, s.Stalled(before)...)
		}
	}
	slices.SortFunc(all, func(a, b StalledStream) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return all
}

// endStalls ends streams from the front of stalls until they free the missing bytes. It returns the remaining streams,
// and whether enough was freed. Ending streams is pointless if that frees less than half of what is missing:
//
//	missing   stalled streams   result
//	10 MiB    8, 4 and 1 MiB    ends two; covered
//	10 MiB    4 and 2 MiB       ends both; not covered
//	10 MiB    3 and 1 MiB       ends none
//
// The memory of queued watch events counts towards that half, because any of the streams may be keeping those events in
// memory.
func (c *Controller) endStalls(stalls []StalledStream, missing int64) (rest []StalledStream, covered bool) {
	count, uncovered := 0, missing
	for ; count < len(stalls) && uncovered > 0; count++ {
		uncovered -= stalls[count].Bytes
	}
	if uncovered > missing/2+c.events.Held() {
		return stalls, false
	}

	for _, s := range stalls[:count] {
		s.EndFor(c.memoryLimit())
	}
	return stalls[count:], uncovered <= 0
}

func (c *Controller) memoryLimit() error {
	return fmt.Errorf("the request memory of %d MiB is used up", c.Limit()>>20)
}

// evictFor evicts connections immediately, for a request that cannot wait. It reports whether it reserved the request's
// memory.
func (a *Account) evictFor(r fair.Request) bool {
	c := a.controller
	c.mu.Lock()
	defer c.mu.Unlock()

	// A closed account has no list element.
	if a.element == nil {
		return false
	}

	victim := c.largerUserLocked(a.User(), r.Cost, c.memoryOf)
	if victim == nil && a.mayBeAdministrator(r.Cost) {
		victim = a.user.Load()
	}
	if victim == nil {
		return false
	}

	// Charge the memory before evicting. Otherwise waiting requests would take it as soon as it became free.
	missing := c.memory.Missing(a.User(), r)
	a.memory.Add(r.Cost)
	if !c.evictLocked(victim, missing, a) {
		a.Release(r.Cost)
		return false
	}
	return true
}

// mayBeAdministrator reports whether the account could be an administrator's connection, which needs more bytes. Such
// an account may evict other connections of its own user, so that an overloaded member stays reachable.
//
// The connection must hold little memory, and its user's class must not be Normal. The other two classes are root, and
// unauthenticated clients, which may be about to log in as root.
func (a *Account) mayBeAdministrator(more int64) bool {
	return a.User().Class != fair.Normal && a.memory.Held()+more <= smallBytes
}

func (c *Controller) memoryOf(u *user) int64 { return c.memory.Held(u.User) }

// largerUserLocked chooses the user to evict connections from, when requester needs more units of a resource (bytes or
// connections). holds returns a user's current usage.
//
// The result is the user with the highest usage, if that is more than twice what requester would hold. Otherwise it is
// nil, because users with similar loads must wait for each other instead of disconnecting each other.
//
// Usage is weighted, and counts eight times as much in each lower priority class. For example, a requester that would
// hold 10 MiB can evict a user of the same class above 20 MiB, and a user of the next lower class above 2.5 MiB.
func (c *Controller) largerUserLocked(requester fair.User, more int64, holds func(*user) int64) (largest *user) {
	own := c.mu.users[requester]
	if own == nil { // the user's last connection has closed
		return nil
	}

	most := 2 * requester.Class.Weigh(holds(own)+more)
	for _, u := range c.mu.users {
		if held := u.Class.Weigh(holds(u)); u != own && held > most {
			largest, most = u, held
		}
	}
	return largest
}

// evictLocked closes the victim's largest connections, other than except, until they free the missing bytes. It reports
// whether enough was freed. victim may be nil.
func (c *Controller) evictLocked(victim *user, missing int64, except *Account) bool {
	if victim == nil {
		return false
	}

	accounts := victim.appendAccountsLocked(nil)
	slices.SortFunc(accounts, func(a, b *Account) int {
		return cmp.Or(cmp.Compare(b.memory.Held(), a.memory.Held()), a.opened.Compare(b.opened))
	})
	for _, a := range accounts {
		canEvict := a != except && a.disconnect != nil // the owner of a connection opts out by passing no function
		if missing > 0 && canEvict {
			missing -= a.memory.Held()
			c.dropLocked(a, c.memoryLimit())
		}
	}
	return missing <= 0
}

// limitConnectionsLocked enforces the connection limit after a connection was added. It evicts the oldest connection of
// the user who has the most. If no connection may be evicted, it returns an error that matches ErrFull, and the caller
// must close the new connection.
func (c *Controller) limitConnectionsLocked(added *Account) error {
	if c.mu.connections <= c.mu.maxConnections {
		return nil
	}

	limit := fmt.Errorf("%w for more than %d connections", ErrFull, c.mu.maxConnections)
	victim := c.largerUserLocked(added.User(), 0, func(u *user) int64 { return int64(u.accounts.Len()) })
	if victim == nil && added.mayBeAdministrator(0) {
		victim = added.user.Load()
	}
	if victim == nil {
		return added.LogRejection(limit)
	}

	oldest := victim.accounts.Front().Value.(*Account)
	if oldest == added || oldest.disconnect == nil {
		return added.LogRejection(limit)
	}
	c.dropLocked(oldest, limit)
	return nil
}

func (c *Controller) dropLocked(a *Account, limit error) {
	a.closeLocked()
	c.dropped.Add(1)
	c.warn(droppedMessage, a.User(), limit)
	go a.Disconnect() // Disconnect may take locks that the caller holds
}

func (u *user) appendAccountsLocked(to []*Account) []*Account {
	for e := u.accounts.Front(); e != nil; e = e.Next() {
		to = append(to, e.Value.(*Account))
	}
	return to
}
