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

// handshakeSteps is the work of a TLS handshake, in the steps of turn.Share.Pace.
const handshakeSteps = 64

// PaceHandshake precedes the handshake of a connection, whose user is not known yet. The connections from one IP
// address are paced together.
func (q *Quota) PaceHandshake(from net.Addr) {
	host, _, _ := net.SplitHostPort(from.String()) // empty if there is none
	q.turns.Of(Identity{Name: "handshakes of " + host}).Pace(handshakeSteps)
}

// SetApplierLagging reports whether committed entries wait for the applier: see turn.Shares.SetLagging.
func (q *Quota) SetApplierLagging(lagging bool) { q.turns.SetLagging(lagging) }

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

// conn paces its reads and writes, and closes its account when it is closed.
type conn struct {
	net.Conn
	remote  *remote
	account atomic.Pointer[Account]
}

// RemoteAddr returns the client's address, from which AccountOf gets the account.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// bytesPerStep is how many bytes cost about as much as a small request, to encrypt and to encode.
const bytesPerStep = 4 << 10

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	a := c.account.Load()
	if a == nil { // during the handshake
		return n, err
	}

	a.PaceBytes(n)
	if n >= bytesPerStep {
		a.delayRead(n)
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if a := c.account.Load(); a != nil {
		a.PaceBytes(len(b))
	}
	return c.Conn.Write(b)
}

// PaceBytes precedes the reading, writing or encoding of that many bytes: see turn.Share.Pace.
func (a *Account) PaceBytes(bytes int) { a.Turns().Pace(1 + bytes/bytesPerStep) }

// PaceDecompression precedes the decompression of that many bytes. It paces and delays them as if they were read.
func (a *Account) PaceDecompression(bytes int) {
	const readBytes = 16 << 10 // a frame of HTTP/2
	for rest := bytes; rest > 0; rest -= readBytes {
		a.PaceBytes(min(rest, readBytes))
	}
	a.delayRead(bytes)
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
