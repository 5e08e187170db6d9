package listen

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// userTimeout is how long sent data may stay unacknowledged, or unread by the peer. grpc-go uses the same value, but sets
// it only on connections that are not wrapped.
const userTimeout = 20 * time.Second

// firstDataGrace is how long a connection on which the client has not sent any data is protected from waiting ones. A client
// normally sends its first bytes right after connecting.
const firstDataGrace = 100 * time.Millisecond

// Options limit the connections of a port.
type Options struct {
	// MaxConnections is how many connections may be open at the same time. One more is open while it waits.
	MaxConnections int
	// Idle is how long a connection must have been idle before it may be closed in favor of a waiting one.
	Idle time.Duration
	// MaxWait is how long a connection waits for a place before it is closed. 0 means without a limit.
	MaxWait time.Duration
}

// Listener is a TCP listener with a limit on its open connections.
type Listener struct {
	net.Listener
	options Options
	closed  context.Context
	stop    context.CancelFunc // ends closed
	freed   chan struct{}      // receives a signal when a connection is closed
	mu      struct {
		sync.Mutex
		conns map[*conn]struct{}
	}
}

// Listen listens on a TCP address, host:port.
func Listen(address string, o Options) (*Listener, error) {
	config := net.ListenConfig{Control: setUserTimeout}
	inner, err := config.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	l := &Listener{Listener: inner, options: o, freed: make(chan struct{}, 1)}
	l.closed, l.stop = context.WithCancel(context.Background())
	l.mu.conns = map[*conn]struct{}{}
	return l, nil
}

// Accept returns the next connection once there is a place for it. It closes connections that find no place in time.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		inner, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &conn{Conn: inner, listener: l}
		c.lastUsed.Store(time.Now().UnixNano())
		if l.awaitPlace(c) {
			return c, nil
		}
		_ = inner.Close() // it was never served
	}
}

// awaitPlace waits until there is a place for the connection. It returns false after the connection's time limit, and when
// the listener is closed.
func (l *Listener) awaitPlace(c *conn) bool {
	ctx := l.closed
	if l.options.MaxWait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.options.MaxWait)
		defer cancel()
	}
	for {
		wait := l.admit(c)
		if wait == 0 {
			return true
		}
		select {
		case <-l.freed:
		case <-time.After(wait):
		case <-ctx.Done():
			return false
		}
	}
}

// admit takes a place. If there is none, it replaces the connection that has been idle for the longest time, or returns the
// time until it may do so.
func (l *Listener) admit(c *conn) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.conns) >= l.options.MaxConnections {
		longest, wait := l.nextToCloseLocked()
		if wait > 0 {
			return wait
		}
		delete(l.mu.conns, longest)
		_ = longest.Conn.Close() // its server receives the error
	}
	l.mu.conns[c] = struct{}{}
	return 0
}

// nextToCloseLocked returns the connection to be closed next, and for how long it is still protected.
func (l *Listener) nextToCloseLocked() (next *conn, wait time.Duration) {
	now := time.Now()
	for c := range l.mu.conns {
		protection := l.options.Idle
		if !c.received.Load() {
			protection = min(protection, firstDataGrace)
		}
		if left := protection - now.Sub(time.Unix(0, c.lastUsed.Load())); next == nil || left < wait {
			next, wait = c, left
		}
	}
	return next, max(wait, 0)
}

// Close stops listening. Accepted connections stay open.
func (l *Listener) Close() error {
	l.stop()
	return l.Listener.Close()
}

// conn is an accepted connection that records when it last transferred data.
type conn struct {
	net.Conn
	listener *Listener
	lastUsed atomic.Int64 // Unix time in ns
	received atomic.Bool  // the client has sent data
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastUsed.Store(time.Now().UnixNano())
		if !c.received.Load() {
			c.received.Store(true)
		}
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if n > 0 {
		c.lastUsed.Store(time.Now().UnixNano())
	}
	return n, err
}

func (c *conn) Close() error {
	err := c.Conn.Close()
	c.listener.mu.Lock()
	delete(c.listener.mu.conns, c)
	c.listener.mu.Unlock()
	select {
	case c.listener.freed <- struct{}{}:
	default:
	}
	return err
}
