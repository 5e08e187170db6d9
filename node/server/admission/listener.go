package admission

import (
	"net"
	"sync/atomic"
)

// Conn prepares a connection for an account, which Quota.Listener opens. It must be called below TLS, because the HTTP
// server needs the *tls.Conn itself.
func Conn(inner net.Conn) net.Conn {
	c := &conn{Conn: inner}
	c.remote = &remote{Addr: inner.RemoteAddr(), conn: c}
	return c
}

// Listener returns a listener that opens an account for every connection of l, and closes those that find no room.
// AccountOf returns the account. identify returns the first identity of a connection.
func (q *Quota) Listener(l net.Listener, identify func(net.Conn) Identity) net.Listener {
	return &listener{Listener: l, quota: q, identify: identify}
}

type listener struct {
	net.Listener
	quota    *Quota
	identify func(net.Conn) Identity
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		accepted, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if _, prepared := accepted.RemoteAddr().(*remote); !prepared {
			accepted = Conn(accepted)
		}

		c := accepted.RemoteAddr().(*remote).conn
		disconnect := func() { _ = c.Conn.Close() } // its server receives the error
		account, err := l.quota.Open(l.identify(accepted), disconnect)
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
	remote  *remote
	account atomic.Pointer[Account]
}

// RemoteAddr returns the client's address, from which AccountOf gets the account.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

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
