package admission

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"raftsman.dev/node/server/admission/fair"
)

const (
	// reclaimInterval is how often memory is reclaimed while requests find no room.
	reclaimInterval = 200 * time.Millisecond
	// stalledAfter is the time without progress from which a stream may be ended for its memory.
	stalledAfter = 3 * time.Second
	// displaceAfter is how long a request for all of the memory would be next before it displaces another user, whose
	// responses are probably being sent. A smaller request waits for its fraction of this time, and a second more.
	displaceAfter = 10 * time.Second
)

// Stall is a stream that waits for its client.
type Stall struct {
	Account *Account
	Bytes   int64 // that it holds
	End     func()
}

// EndFor ends the stream, and logs the limit that requires this.
func (s Stall) EndFor(limit error) {
	c := s.Account.controller
	c.stalled.Add(1)
	c.warn(endedMessage, s.Account.User(), limit)
	s.End()
}

// reclaimer is the state of the timer that reclaims memory. It runs only while there is a shortage.
type reclaimer struct {
	scheduled atomic.Bool
	waiting   atomic.Int64 // number of requests
	refused   atomic.Int64 // bytes that the last refused request has lacked
}

// noteWaiting reclaims memory until the returned function is called.
func (c *Controller) noteWaiting() (done func()) {
	c.reclaim.waiting.Add(1)
	c.scheduleReclaim()
	return func() { c.reclaim.waiting.Add(-1) }
}

// noteRefusal reclaims memory for the retry of a request that could not wait.
func (c *Controller) noteRefusal(missing int64) {
	c.reclaim.refused.Store(missing)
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

// reclaimMemory applies the two rules of the package doc.
func (c *Controller) reclaimMemory() {
	stalls := c.stalls()
	stalls, _ = c.endStalls(stalls, c.reclaim.refused.Swap(0))

	for _, s := range c.memory.Shortages() {
		missing := c.memory.Missing(s.User, s.Request)
		var covered bool
		stalls, covered = c.endStalls(stalls, missing)

		// Other requests may take the memory of the ended streams, so they delay a displacement only for some time.
		delay := RequestTimeout + time.Duration(float64(displaceAfter)*float64(s.Cost)/float64(c.Limit()))
		if covered {
			delay += RequestTimeout
		}
		if missing > 0 && s.Waited >= delay {
			c.mu.Lock()
			c.displaceLocked(c.largerUserLocked(s.User, s.Cost, c.memoryOf), missing, nil)
			c.mu.Unlock()
		}
	}
}

// stalls returns the stalled streams of all connections, the largest first.
func (c *Controller) stalls() (all []Stall) {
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
	slices.SortFunc(all, func(a, b Stall) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return all
}

// endStalls ends as many of the streams as hold the missing bytes, and returns the others. It ends none if all together
// hold less than half. Queued events may be waiting for any of the streams.
func (c *Controller) endStalls(stalls []Stall, missing int64) (rest []Stall, covered bool) {
	count, half := 0, missing/2
	for ; count < len(stalls) && missing > 0; count++ {
		missing -= stalls[count].Bytes
	}
	if missing > half+c.events.Held() {
		return stalls, false
	}

	for _, s := range stalls[:count] {
		s.EndFor(c.memoryLimit())
	}
	return stalls[count:], missing <= 0
}

func (c *Controller) memoryLimit() error {
	return fmt.Errorf("the request memory of %d MiB is used up", c.Limit()>>20)
}

// displaceFor closes connections until a request fits, and reports whether it has reserved the request's memory.
func (a *Account) displaceFor(r fair.Request) bool {
	c := a.controller
	c.mu.Lock()
	defer c.mu.Unlock()

	if a.place == nil {
		return false
	}

	loser := c.largerUserLocked(a.User(), r.Cost, c.memoryOf)
	if loser == nil && a.mayBeAdministrator(r.Cost) {
		loser = a.user.Load()
	}
	if loser == nil {
		return false
	}

	// The charge comes first. Otherwise waiting requests would take the memory as it becomes free.
	missing := c.memory.Missing(a.User(), r)
	a.memory.Add(r.Cost)
	if !c.displaceLocked(loser, missing, a) {
		a.Release(r.Cost)
		return false
	}
	return true
}

// mayBeAdministrator reports whether the account may replace other connections of its own user, to get more bytes.
func (a *Account) mayBeAdministrator(more int64) bool {
	return a.User().Class != fair.Normal && a.memory.Held()+more <= smallBytes
}

func (c *Controller) memoryOf(u *user) int64 { return c.memory.Held(u.User) }

// largerUserLocked returns the user that holds the most for its class. It returns nil unless that is more than twice
// what the user that asks would hold: users with similar loads must wait for each other, not disconnect each other.
func (c *Controller) largerUserLocked(asks fair.User, more int64, holds func(*user) int64) (largest *user) {
	own := c.mu.users[asks]
	if own == nil { // it has left
		return nil
	}

	most := 2 * asks.Class.Weigh(holds(own)+more)
	for _, u := range c.mu.users {
		if held := u.Class.Weigh(holds(u)); u != own && held > most {
			largest, most = u, held
		}
	}
	return largest
}

// displaceLocked closes the largest connections of a user, if not nil, and reports whether they held the missing bytes.
func (c *Controller) displaceLocked(loser *user, missing int64, except *Account) bool {
	if loser == nil {
		return false
	}

	accounts := loser.appendAccountsLocked(nil)
	slices.SortFunc(accounts, func(a, b *Account) int {
		return cmp.Or(cmp.Compare(b.memory.Held(), a.memory.Held()), a.opened.Compare(b.opened))
	})
	for _, a := range accounts {
		if missing > 0 && a != except && a.disconnect != nil {
			missing -= a.memory.Held()
			c.dropLocked(a, c.memoryLimit())
		}
	}
	return missing <= 0
}

// limitConnectionsLocked closes the oldest connection of the user with the most, if a new one exceeds their limit. The
// error matches ErrFull if the new one has to be closed instead.
func (c *Controller) limitConnectionsLocked(added *Account) error {
	if c.mu.connections <= c.cfg.Connections {
		return nil
	}

	limit := fmt.Errorf("%w for more than %d connections", ErrFull, c.cfg.Connections)
	loser := c.largerUserLocked(added.User(), 0, func(u *user) int64 { return int64(u.accounts.Len()) })
	if loser == nil && added.mayBeAdministrator(0) {
		loser = added.user.Load()
	}
	if loser == nil {
		return added.Refuse(limit)
	}

	oldest := loser.accounts.Front().Value.(*Account)
	if oldest == added || oldest.disconnect == nil {
		return added.Refuse(limit)
	}
	c.dropLocked(oldest, limit)
	return nil
}

func (c *Controller) dropLocked(a *Account, limit error) {
	a.closeLocked()
	c.dropped.Add(1)
	c.warn(droppedMessage, a.User(), limit)
	go a.Disconnect() // it may take locks that the caller holds
}

func (u *user) appendAccountsLocked(to []*Account) []*Account {
	for e := u.accounts.Front(); e != nil; e = e.Next() {
		to = append(to, e.Value.(*Account))
	}
	return to
}
