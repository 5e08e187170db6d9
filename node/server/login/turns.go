package login

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"raftsman.dev/node/outcome"
)

const (
	// maxWaiting bounds the logins that wait for a turn.
	maxWaiting = 4096
	// failureHalfLife is the time after which half of the failed logins are forgotten.
	failureHalfLife = time.Minute
	// oldestEvery is how often the turn goes to the login that has waited longest, whatever its origin.
	oldestEvery = 4
)

// Origin is where a login comes from.
type Origin struct {
	// Address is the client's IP address and port.
	Address string
	// Certificate is the user of the client's certificate, or "".
	Certificate string
}

// source returns what a client cannot change at will: its certificate, and its IPv4 address or IPv6 network.
func (o Origin) source() string {
	address, _ := netip.ParseAddrPort(o.Address) // all invalid addresses are one source
	ip := address.Addr().Unmap()
	network, _ := ip.Prefix(min(ip.BitLen(), 64))
	return fmt.Sprintf("%v %q", network, o.Certificate)
}

// demand counts the logins of a source, a connection or a name.
type demand struct {
	active, failed int
	halvedAt       time.Time
}

func (d *demand) at(now time.Time) int {
	if halvings := now.Sub(d.halvedAt) / failureHalfLife; halvings > 0 {
		d.failed >>= halvings
		d.halvedAt = now
	}
	return d.active + d.failed
}

// attempt is a login that waits for its turn or has it.
type attempt struct {
	demands [3]*demand // of its source, of its connection, and of its name at that source
	turn    chan error // delivers nil when its turn begins
}

// turns bounds the hashes in progress, and decides which login is next: that with the fewest active and recently failed
// logins from its source, then from its connection, then for its name from its source. So a client that guesses
// passwords delays itself, and the user whose name it guesses can log in from elsewhere. The order does not depend on
// which users exist.
//
// Of equal logins the newest is next, because a correct password that arrives behind a burst must not wait for all of
// it. No login waits for ever: see oldestEvery.
type turns struct {
	slots int // hashes at the same time
	now   func() time.Time

	mu      sync.Mutex
	running int
	granted int        // turns that were given to waiting logins
	waiting []*attempt // oldest first
	demands cache[*demand]
}

// run calls f in the turn of a login, and returns its error, which counts as a failure. Other errors: one that matches
// outcome.ErrBusy, or the context's.
func (t *turns) run(ctx context.Context, from Origin, name string, f func() error) error {
	a := t.enter(from, name)

	var err error
	select {
	case err = <-a.turn:
	case <-ctx.Done():
		if t.withdraw(a) {
			return ctx.Err()
		}
		err = <-a.turn
	}
	if err != nil {
		return err
	}

	err = f()
	t.finish(a, err != nil)
	return err
}

// enter starts the turn of a login or queues it. If the queue is full, it rejects the login that would be the last.
func (t *turns) enter(from Origin, name string) *attempt {
	source := from.source()
	keys := []digest{
		sha256.Sum256([]byte(source)),
		sha256.Sum256([]byte(source + " from " + from.Address)),
		sha256.Sum256([]byte(source + " as " + name)),
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	a := &attempt{turn: make(chan error, 1)}
	for i, key := range keys {
		d, known := t.demands.get(key)
		if !known {
			d = &demand{halvedAt: t.now()}
		}
		t.demands.put(key, d)
		d.active++
		a.demands[i] = d
	}

	if t.running < t.slots {
		t.running++
		a.turn <- nil
		return a
	}

	t.waiting = append(t.waiting, a)
	if len(t.waiting) > maxWaiting {
		_, last := t.rankLocked()
		rejected := t.takeLocked(last)
		rejected.end(false)
		rejected.turn <- fmt.Errorf("%d logins are waiting: %w", maxWaiting, outcome.ErrBusy)
	}
	return a
}

// withdraw removes a login from the queue. It returns false if the login has left the queue already.
func (t *turns) withdraw(a *attempt) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	i := slices.Index(t.waiting, a)
	if i >= 0 {
		t.takeLocked(i).end(false)
	}
	return i >= 0
}

// finish ends a turn, and starts the next one.
func (t *turns) finish(a *attempt, failed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	a.end(failed)
	if len(t.waiting) == 0 {
		t.running--
		return
	}

	next := 0
	t.granted++
	if t.granted%oldestEvery != 0 {
		next, _ = t.rankLocked()
	}
	t.takeLocked(next).turn <- nil
}

// rankLocked returns the positions in the queue of the logins that should be served first and last.
func (t *turns) rankLocked() (first, last int) {
	now := t.now()
	var lowest, highest [3]int
	for i, a := range t.waiting {
		rank := [3]int{a.demands[0].at(now), a.demands[1].at(now), a.demands[2].at(now)}
		if i == 0 || slices.Compare(rank[:], lowest[:]) <= 0 {
			first, lowest = i, rank
		}
		if i == 0 || slices.Compare(rank[:], highest[:]) > 0 {
			last, highest = i, rank
		}
	}
	return first, last
}

func (t *turns) takeLocked(i int) *attempt {
	a := t.waiting[i]
	t.waiting = slices.Delete(t.waiting, i, i+1)
	return a
}

// end updates the counts of a login that has ended. The caller holds the lock of its turns.
func (a *attempt) end(failed bool) {
	for _, d := range a.demands {
		d.active--
		if failed {
			d.failed++
		}
	}
}
