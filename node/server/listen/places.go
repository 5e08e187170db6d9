package listen

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// minStrangers is how many strangers may displace idle connections, so that a few clients can connect to a full port at
// the same time. Further strangers displace each other.
const minStrangers = 4

// minStrangerBytes is the lowest Options.StrangerBytes: enough for about 50 handshakes at the same time.
const minStrangerBytes = 128 << 10

// places limits the open connections of a port.
type places struct {
	options Options
	freed   chan struct{} // receives a signal when a connection is closed
	mu      struct {
		sync.Mutex
		trusted       map[*conn]struct{}
		strangers     map[*conn]int // the bytes that each has sent, up to maxHandshakeBytes
		strangerBytes int           // their sum
	}
}

func newPlaces(o Options) *places {
	p := &places{options: o, freed: make(chan struct{}, 1)}
	p.mu.trusted = map[*conn]struct{}{}
	p.mu.strangers = map[*conn]int{}
	return p
}

// await waits until there is a place for the connection. It returns false when ctx ends.
func (p *places) await(ctx context.Context, c *conn) bool {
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
		p.closeLocked(next)
	}
	p.mu.strangers[c] = 0
	return 0
}

// charge counts bytes that a stranger has sent, and closes strangers until their total is within the limit.
func (p *places) charge(c *conn, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, open := p.mu.strangers[c]
	if !open {
		return
	}

	p.mu.strangers[c] = min(before+bytes, maxHandshakeBytes)
	p.mu.strangerBytes += p.mu.strangers[c] - before
	for p.mu.strangerBytes > max(p.options.StrangerBytes, minStrangerBytes) {
		p.closeLocked(p.nextStrangerLocked(byBytes))
	}
}

func (p *places) closeLocked(c *conn) {
	p.removeLocked(c)
	_ = c.Conn.Close() // its server receives the error
}

func (p *places) removeLocked(c *conn) {
	p.mu.strangerBytes -= p.mu.strangers[c]
	delete(p.mu.strangers, c)
	delete(p.mu.trusted, c)
}

// nextToCloseLocked returns the connection to be closed next, and for how long it is still protected.
func (p *places) nextToCloseLocked() (next *conn, wait time.Duration) {
	if len(p.mu.strangers) >= minStrangers || len(p.mu.trusted) == 0 {
		return p.nextStrangerLocked(byConnections), 0
	}

	for c := range p.mu.trusted {
		if next == nil || c.lastUsed.Load() < next.lastUsed.Load() {
			next = c
		}
	}

	wait = p.options.Idle - time.Since(time.Unix(0, next.lastUsed.Load()))
	if wait > 0 && len(p.mu.strangers) > 0 {
		return p.nextStrangerLocked(byConnections), 0
	}
	return next, max(wait, 0)
}

func byConnections(int) int { return 1 }
func byBytes(bytes int) int { return bytes }

// nextStrangerLocked returns the oldest stranger from the IP address whose strangers have the greatest total weight.
func (p *places) nextStrangerLocked(weight func(bytes int) int) (next *conn) {
	count := map[netip.Addr]int{}
	for c, bytes := range p.mu.strangers {
		count[c.ip] += weight(bytes)
	}

	precedes := func(a, b *conn) bool {
		if count[a.ip] != count[b.ip] {
			return count[a.ip] > count[b.ip]
		}
		return a.accepted.Before(b.accepted)
	}
	for c := range p.mu.strangers {
		if next == nil || precedes(c, next) {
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
		p.removeLocked(c)
		p.mu.trusted[c] = struct{}{}
	}
}

// release frees the place of a closed connection.
func (p *places) release(c *conn) {
	p.mu.Lock()
	p.removeLocked(c)
	p.mu.Unlock()
	select {
	case p.freed <- struct{}{}:
	default:
	}
}
