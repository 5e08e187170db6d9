package listen

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// minStrangers is how many strangers may displace idle connections, so that a few clients can connect to a full port at the
// same time. Further strangers displace each other.
const minStrangers = 4

// places limits the open connections of a port.
type places struct {
	options Options
	freed   chan struct{} // receives a signal when a connection is closed
	mu      struct {
		sync.Mutex
		trusted, strangers map[*conn]struct{}
	}
}

func newPlaces(o Options) *places {
	p := &places{options: o, freed: make(chan struct{}, 1)}
	p.mu.trusted, p.mu.strangers = map[*conn]struct{}{}, map[*conn]struct{}{}
	return p
}

// await waits until there is a place for the connection. It returns false after Options.MaxWait, and when ctx ends.
func (p *places) await(ctx context.Context, c *conn) bool {
	if p.options.MaxWait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.options.MaxWait)
		defer cancel()
	}
	for {
		wait := p.admit(c)
		if wait == 0 {
			return true
		}
		select {
		case <-p.freed:
		case <-time.After(wait):
		case <-ctx.Done():
			return false
		}
	}
}

// admit takes a place. If there is none, it closes another connection, or returns the time until it may do so.
func (p *places) admit(c *conn) (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.trusted)+len(p.mu.strangers) >= p.options.MaxConnections {
		next, wait := p.nextToCloseLocked()
		if wait > 0 {
			return wait
		}
		delete(p.mu.trusted, next)
		delete(p.mu.strangers, next)
		_ = next.Conn.Close() // its server receives the error
	}
	p.mu.strangers[c] = struct{}{}
	return 0
}

// nextToCloseLocked returns the connection to be closed next, and for how long it is still protected.
func (p *places) nextToCloseLocked() (next *conn, wait time.Duration) {
	if len(p.mu.strangers) >= minStrangers || len(p.mu.trusted) == 0 {
		return p.nextStrangerLocked(), 0
	}
	for c := range p.mu.trusted {
		if next == nil || c.lastUsed.Load() < next.lastUsed.Load() {
			next = c
		}
	}
	wait = p.options.Idle - time.Since(time.Unix(0, next.lastUsed.Load()))
	if wait > 0 && len(p.mu.strangers) > 0 {
		return p.nextStrangerLocked(), 0
	}
	return next, max(wait, 0)
}

// nextStrangerLocked returns the oldest stranger from the IP address that has the most.
func (p *places) nextStrangerLocked() (next *conn) {
	count := map[netip.Addr]int{}
	for c := range p.mu.strangers {
		count[c.ip]++
	}
	for c := range p.mu.strangers {
		if next == nil || count[c.ip] > count[next.ip] || count[c.ip] == count[next.ip] && c.accepted.Before(next.accepted) {
			next = c
		}
	}
	return next
}

// trust protects a connection from being closed as a stranger, unless that has happened already.
func (p *places) trust(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, open := p.mu.strangers[c]; open {
		delete(p.mu.strangers, c)
		p.mu.trusted[c] = struct{}{}
	}
}

// release frees the place of a closed connection.
func (p *places) release(c *conn) {
	p.mu.Lock()
	delete(p.mu.trusted, c)
	delete(p.mu.strangers, c)
	p.mu.Unlock()
	select {
	case p.freed <- struct{}{}:
	default:
	}
}
