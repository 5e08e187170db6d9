package admission

import (
	"context"
	"net"
	"sync/atomic"

	"raftsman.dev/node/server/admission/fair"
)

// BeginHandshake wraps a raw connection so that its TLS handshake gets only a fair share of the CPUs. Until done is
// called, the computation that follows each read runs in a Slot, which is a permit to use a CPU. The user is not known
// yet, so all handshakes from one IP address have one share together.
//
// The wrapper later also carries the account that Controller.Listener opens. It must sit below TLS, because the HTTP
// server needs the outermost connection to be the *tls.Conn.
func (c *Controller) BeginHandshake(raw net.Conn) (_ net.Conn, done func()) {
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String()) // empty if the address has no host
	prepared := newConn(raw)
	prepared.handshake = c.slot(context.Background(), fair.User{Name: "handshakes from " + host, Class: fair.Normal})

	return prepared, func() {
		prepared.handshake.Release()
		prepared.handshake = nil
	}
}

func newConn(inner net.Conn) *conn {
	c := &conn{Conn: inner}
	c.remote = &remote{Addr: inner.RemoteAddr(), conn: c}
	return c
}

// Listener wraps l so that an account is opened for every accepted connection. Connections for which there is no
// capacity are closed. identify returns a connection's initial user. Use AccountOf to look up the account.
func (c *Controller) Listener(l net.Listener, identify func(net.Conn) fair.User) net.Listener {
	return &listener{Listener: l, controller: c, identify: identify}
}

type listener struct {
	net.Listener
	controller *Controller
	identify   func(net.Conn) fair.User
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		// A connection that has not passed through BeginHandshake has no wrapper yet.
		if _, prepared := accepted.RemoteAddr().(*remote); !prepared {
			accepted = newConn(accepted)
		}

		// accepted may be a TLS connection on top of the wrapper. Its remote address leads back to the wrapper.
		c := accepted.RemoteAddr().(*remote).conn
		disconnect := func() { _ = c.Conn.Close() } // the connection's server then gets a read error and cleans up
		account, err := l.controller.Open(l.identify(accepted), disconnect)
		if err == nil {
			c.account.Store(account)
			return accepted, nil
		}

		disconnect() // close the raw connection first, so that TLS does not block sending an alert
		_ = accepted.Close()
	}
}

// conn is a client connection that carries an account, and closes the account when it is closed.
type conn struct {
	net.Conn
	remote    *remote
	account   atomic.Pointer[Account]
	handshake *Slot // nil once the TLS handshake is over
}

// RemoteAddr returns the client's address, in a form from which AccountOf can get the account.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// NetConn returns the underlying connection, like tls.Conn.NetConn.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(b []byte) (int, error) {
	if c.handshake == nil {
		return c.Conn.Read(b)
	}

	// Do not hold a processor while waiting for the client.
	c.handshake.Release()
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	return n, c.handshake.Step()
}

func (c *conn) Write(b []byte) (int, error) {
	if c.handshake != nil {
		c.handshake.Release()
	}
	return c.Conn.Write(b)
}

func (c *conn) Close() error {
	if a := c.account.Load(); a != nil {
		a.Close()
	}
	return c.Conn.Close()
}

// remote is a client address that points back to its connection. This is necessary because the addresses are the only
// information about a connection that gRPC passes to request handlers.
type remote struct {
	net.Addr
	conn *conn
}

// AccountOf returns the account of the connection with the given remote address. It returns nil if the connection was
// not accepted through Controller.Listener.
func AccountOf(from net.Addr) *Account {
	if r, ok := from.(*remote); ok {
		return r.conn.account.Load()
	}
	return nil
}
