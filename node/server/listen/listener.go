package listen

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// userTimeout is how long sent data may remain unacknowledged or unread by the peer. grpc-go uses the same value, but
// sets it only on unwrapped TCP connections.
const userTimeout = 20 * time.Second

// maxHandshakeBytes limits how much a client may send during its handshake. crypto/tls alone would buffer 256 KiB. A
// handshake with a chain of three RSA certificates takes about 8 KiB.
const maxHandshakeBytes = 32 << 10

var errLargeHandshake = errors.New("the handshake is larger than 32 KiB")

// Handshake prepares an accepted connection, for example by performing the TLS handshake, and returns the connection
// for the server to use. If trusted is false, the connection is served, but may be evicted like a connection that is
// still in its handshake.
type Handshake func(raw net.Conn) (_ net.Conn, trusted bool, _ error)

// Options configures a Listener.
type Options struct {
	// MaxConnections is how many connections may be open at the same time. In addition, one connection per listen
	// address may be waiting for a slot.
	MaxConnections int
	// UntrustedBytes limits the total bytes that the open untrusted connections have sent. Values below 128 KiB are
	// treated as 128 KiB.
	UntrustedBytes int
	// Buffers limits the kernel's memory for the connections. It may be nil.
	Buffers *Buffers
	// Idle is how long a connection must have been idle before it may be closed to make room for a waiting connection.
	Idle time.Duration
	// Handshake runs on a separate goroutine for each connection. The connection is closed if the handshake fails or
	// takes longer than HandshakeTimeout.
	Handshake        Handshake
	HandshakeTimeout time.Duration
}

// Listener is a net.Listener that limits its open connections, and returns each connection only after its handshake.
//
// Each open connection occupies one of Options.MaxConnections slots. A connection is untrusted until its handshake has
// authenticated the client. If all slots are taken, a new connection evicts an untrusted connection. If there is none,
// it waits until a connection ends or has been idle for Options.Idle.
type Listener struct {
	addresses []string
	sockets   []net.Listener // one for each address
	waiting   sync.Mutex     // held while a connection waits for a slot, because slots wakes one waiter
	options   Options
	slots     *slots
	budgets   *budgets // nil without Options.Buffers
	closed    context.Context
	stop      context.CancelFunc // cancels closed
	start     sync.Once          // the first Accept starts run, so an unserved port does no handshakes
	running   sync.WaitGroup
	ready     chan net.Conn
	failed    chan error
}

// Bind opens a listening socket. The address is host:port, or UnixPrefix followed by a path.
type Bind func(address string) (net.Listener, error)

// TCP is a Bind that opens a real TCP socket on host:port.
func TCP(address string) (net.Listener, error) {
	config := net.ListenConfig{Control: configureListener}
	return config.Listen(context.Background(), "tcp", address)
}

// Listen listens on all the addresses, which share the limits, or fails without listening on any. If there are no
// addresses, Accept blocks until Close. The error comes from package net.
func Listen(bind Bind, addresses []string, o Options) (*Listener, error) {
	l := &Listener{
		addresses: addresses,
		options:   o,
		slots:     newSlots(o),
		ready:     make(chan net.Conn),
		failed:    make(chan error),
	}
	l.closed, l.stop = context.WithCancel(context.Background())
	if o.Buffers != nil {
		l.budgets = newBudgets(*o.Buffers, o.MaxConnections)
	}

	for _, address := range addresses {
		socket, err := bind(address)
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		l.sockets = append(l.sockets, socket)
	}
	return l, nil
}

// Addr returns the first address. If there is none, it returns an address whose string is empty.
func (l *Listener) Addr() net.Addr {
	if len(l.sockets) == 0 {
		return &net.IPAddr{}
	}
	return l.sockets[0].Addr()
}

// Accept returns the next connection that has a slot and has completed its handshake. The error is net.ErrClosed after
// Close, and otherwise comes from the underlying listener.
func (l *Listener) Accept() (net.Conn, error) {
	l.start.Do(func() {
		for i, socket := range l.sockets {
			l.running.Go(func() { l.run(socket, l.addresses[i]) })
		}
	})

	select {
	case c := <-l.ready:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// run accepts connections on one socket until the listener is closed.
func (l *Listener) run(socket net.Listener, address string) {
	for l.closed.Err() == nil {
		inner, err := socket.Accept()
		if err != nil {
			select {
			case l.failed <- err: // the server decides whether and when to retry
			case <-l.closed.Done():
			}
			continue
		}

		if socket, isTCP := inner.(*net.TCPConn); isTCP && l.budgets != nil {
			inner = l.budgets.add(socket)
		}
		c := &conn{
			Conn:     inner,
			slots:    l.slots,
			address:  address,
			accepted: time.Now(),
		}
		if remote, ok := inner.RemoteAddr().(*net.TCPAddr); ok {
			c.ip = remote.AddrPort().Addr()
		}

		c.lastUsed.Store(c.accepted.UnixNano())
		l.waiting.Lock()
		admitted := l.slots.await(l.closed, c)
		l.waiting.Unlock()
		if !admitted {
			_ = inner.Close() // it was never served
			continue
		}

		l.running.Go(func() { l.handshake(c) })
	}
}

// handshake runs the handshake for c, and then passes c to Accept or closes it.
func (l *Listener) handshake(c *conn) {
	release := context.AfterFunc(l.closed, func() { _ = c.Close() })
	// This call and the later ones fail only on a closed connection.
	_ = c.SetDeadline(time.Now().Add(l.options.HandshakeTimeout))
	prepared, trusted, err := l.options.Handshake(c)
	release()
	if err != nil {
		_ = c.Close()
		return
	}

	_ = c.SetDeadline(time.Time{})
	c.established = true
	c.trusted = trusted
	if trusted {
		l.slots.trust(c)
	}

	select {
	case l.ready <- prepared:
	case <-l.closed.Done():
		_ = prepared.Close()
	}
}

// Close stops listening and aborts the handshakes in progress. Connections that Accept has returned stay open.
func (l *Listener) Close() error {
	l.stop()
	var errs []error
	for _, socket := range l.sockets {
		errs = append(errs, socket.Close())
	}

	l.start.Do(func() {}) // a later Accept must not start run
	l.running.Wait()
	return errors.Join(errs...)
}

// conn is an accepted connection that records when it last transferred data.
type conn struct {
	net.Conn
	slots    *slots
	address  string     // see AddressOf
	ip       netip.Addr // zero for all Unix socket clients
	accepted time.Time
	lastUsed atomic.Int64 // Unix time in ns

	// These fields are written only by the handshake goroutine.
	established    bool
	trusted        bool
	handshakeBytes int
}

// AddressOf returns the listen address, as it was passed to Listen, on which c was accepted. Every wrapper around the
// connection must have a NetConn method, as tls.Conn does.
func AddressOf(c net.Conn) string {
	switch c := c.(type) {
	case *conn:
		return c.address
	case interface{ NetConn() net.Conn }:
		return AddressOf(c.NetConn())
	}
	return ""
}

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(b []byte) (int, error) {
	if !c.established && c.handshakeBytes >= maxHandshakeBytes {
		return 0, errLargeHandshake
	}

	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastUsed.Store(time.Now().UnixNano())
	}
	if !c.established {
		c.handshakeBytes += n
	}
	if !c.trusted {
		c.slots.charge(c, n)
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
	defer c.slots.release(c)
	return c.Conn.Close()
}
