package listen

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// minUntrusted is how many untrusted connections may evict idle trusted connections, so that a few clients can connect
// to a full port at the same time. Beyond that number, untrusted connections evict each other.
const minUntrusted = 4

// minUntrustedBytes is the minimum for Options.UntrustedBytes. It is enough for about 50 concurrent handshakes.
const minUntrustedBytes = 128 << 10

// slots limits a port's open connections, and decides which connection to evict when the port is full. A connection
// starts out untrusted, and becomes trusted when its handshake has authenticated the client. Untrusted connections can
// be evicted at any time, but trusted connections only when they are idle.
type slots struct {
	options Options
	freed   chan struct{} // signaled when a connection is closed
	mu      struct {
		sync.Mutex
		trusted        map[*conn]struct{}
		untrusted      map[*conn]int // bytes that each connection has sent, capped at maxHandshakeBytes
		untrustedBytes int           // sum of the values in untrusted
	}
}

func newSlots(o Options) *slots {
	p := &slots{options: o, freed: make(chan struct{}, 1)}
	p.mu.trusted = map[*conn]struct{}{}
	p.mu.untrusted = map[*conn]int{}
	return p
}

// await waits until c has a slot. It returns false if ctx ends first.
func (p *slots) await(ctx context.Context, c *conn) bool {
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

// admit gives c a slot and returns 0, evicting another connection if necessary. If no connection may be evicted yet, it
// returns how long to wait before trying again.
func (p *slots) admit(c *conn) (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.trusted)+len(p.mu.untrusted) >= p.options.MaxConnections {
		next, wait := p.nextToCloseLocked()
		if wait > 0 {
			return wait
		}
		p.closeLocked(next)
	}
	p.mu.untrusted[c] = 0
	return 0
}

// charge records bytes that an untrusted connection has sent, and evicts untrusted connections until the total is
// within the limit.
func (p *slots) charge(c *conn, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, open := p.mu.untrusted[c]
	if !open {
		return
	}

	p.mu.untrusted[c] = min(before+bytes, maxHandshakeBytes)
	p.mu.untrustedBytes += p.mu.untrusted[c] - before
	for p.mu.untrustedBytes > max(p.options.UntrustedBytes, minUntrustedBytes) {
		p.closeLocked(p.nextUntrustedLocked(byBytes))
	}
}

func (p *slots) closeLocked(c *conn) {
	p.removeLocked(c)
	_ = c.Conn.Close() // the connection's server then gets an error
}

func (p *slots) removeLocked(c *conn) {
	p.mu.untrustedBytes -= p.mu.untrusted[c]
	delete(p.mu.untrusted, c)
	delete(p.mu.trusted, c)
}

// nextToCloseLocked returns the connection to evict next, and how much longer that connection is protected. It chooses,
// in this order:
//
//  1. an untrusted connection, if there are at least minUntrusted of them or no trusted ones
//  2. the longest-idle trusted connection, if it has been idle for Options.Idle
//  3. an untrusted connection, if there is one
//  4. the longest-idle trusted connection, after a wait
func (p *slots) nextToCloseLocked() (next *conn, wait time.Duration) {
	if len(p.mu.untrusted) >= minUntrusted || len(p.mu.trusted) == 0 {
		return p.nextUntrustedLocked(byConnections), 0
	}

	for c := range p.mu.trusted {
		if next == nil || c.lastUsed.Load() < next.lastUsed.Load() {
			next = c
		}
	}

	wait = p.options.Idle - time.Since(time.Unix(0, next.lastUsed.Load()))
	if wait > 0 && len(p.mu.untrusted) > 0 {
		return p.nextUntrustedLocked(byConnections), 0
	}
	return next, max(wait, 0)
}

// byConnections and byBytes are weights for nextUntrustedLocked.
func byConnections(int) int { return 1 }
func byBytes(bytes int) int { return bytes }

// nextUntrustedLocked finds the IP address whose untrusted connections have the greatest total weight, and returns that
// address's oldest untrusted connection.
func (p *slots) nextUntrustedLocked(weight func(bytes int) int) (next *conn) {
	count := map[netip.Addr]int{}
	for c, bytes := range p.mu.untrusted {
		count[c.ip] += weight(bytes)
	}

	precedes := func(a, b *conn) bool {
		if count[a.ip] != count[b.ip] {
			return count[a.ip] > count[b.ip]
		}
		return a.accepted.Before(b.accepted)
	}
	for c := range p.mu.untrusted {
		if next == nil || precedes(c, next) {
			next = c
		}
	}
	return next
}

// trust marks c as trusted, unless it has already been evicted.
func (p *slots) trust(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, open := p.mu.untrusted[c]; open {
		p.removeLocked(c)
		p.mu.trusted[c] = struct{}{}
	}
}

// release frees the slot of a closed connection.
func (p *slots) release(c *conn) {
	p.mu.Lock()
	p.removeLocked(c)
	p.mu.Unlock()
	select {
	case p.freed <- struct{}{}:
	default:
	}
}
