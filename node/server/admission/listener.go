package admission

import (
	"context"
	"net"
	"sync/atomic"

	"raftsman.dev/node/server/admission/fair"
)

// BeginHandshake prepares a connection for an account, which Controller.Listener opens. It must be called below TLS,
// because the HTTP server needs the *tls.Conn itself. Until done is called, the work after each read needs a slot. The
// user is not known yet, so the handshakes from one IP address have one share.
func (c *Controller) BeginHandshake(raw net.Conn) (_ net.Conn, done func()) {
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String()) // empty if there is none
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

// Listener returns a listener that opens an account for every connection of l, and closes those that find no room.
// AccountOf returns the account. identify returns the first user of a connection.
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
		if _, prepared := accepted.RemoteAddr().(*remote); !prepared {
			accepted = newConn(accepted)
		}

		c := accepted.RemoteAddr().(*remote).conn
		disconnect := func() { _ = c.Conn.Close() } // its server receives the error
		account, err := l.controller.Open(l.identify(accepted), disconnect)
		if err == nil {
			c.account.Store(account)
			return accepted, nil
		}

		disconnect() // first, so that TLS does not wait to send an alert
		_ = accepted.Close()
	}
}

// conn closes its account when it is closed.
type conn struct {
	net.Conn
	remote    *remote
	account   atomic.Pointer[Account]
	handshake *Slot // nil afterwards
}

// RemoteAddr returns the client's address, from which AccountOf gets the account.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// NetConn returns the underlying connection, as the method of tls.Conn does.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(b []byte) (int, error) {
	if c.handshake == nil {
		return c.Conn.Read(b)
	}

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

// remote is a client's address with its connection. The address is all that gRPC passes to request handlers about the
// connection.
type remote struct {
	net.Addr
	conn *conn
}

// AccountOf returns the account of the connection from that address; nil if Listener has not accepted it.
func AccountOf(from net.Addr) *Account {
	if r, ok := from.(*remote); ok {
		return r.conn.account.Load()
	}
	return nil
}
