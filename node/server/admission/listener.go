package admission

import "net"

// listener opens an account for every connection.
type listener struct {
	net.Listener
	q *Quota
}

// Listener returns a listener that opens an account for every connection that l accepts. AccountOf returns the account.
func (q *Quota) Listener(l net.Listener) net.Listener { return listener{l, q} }

func (l listener) Accept() (net.Conn, error) {
	inner, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.q.Conn(inner), nil
}

// Conn opens an account for one connection. Closing the result closes the account.
func (q *Quota) Conn(inner net.Conn) net.Conn {
	c := &conn{Conn: inner}
	// Its server gets the error.
	c.remote = &remote{Addr: inner.RemoteAddr(), account: q.Open(func() { _ = inner.Close() })}
	return c
}

// conn closes its account when it is closed.
type conn struct {
	net.Conn
	remote *remote
}

// RemoteAddr returns the client's address, from which AccountOf gets the account.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) Close() error {
	c.remote.account.Close()
	return c.Conn.Close()
}

// remote is a client's address with its account. The address is all that gRPC passes to request handlers about the
// connection.
type remote struct {
	net.Addr
	account *Account
}

// AccountOf returns the account of the connection from that address; nil if Listener has not accepted it.
func AccountOf(from net.Addr) *Account {
	if r, ok := from.(*remote); ok {
		return r.account
	}
	return nil
}
