package gateway

import (
	"bytes"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"raftsman.dev/node/server/admission"
)

const (
	// maxHeaderBytes limits the headers of a request to the HTTP server.
	maxHeaderBytes = 16 << 10
	// includedBytes is how much memory for incomplete headers is already covered by the charge for the connection.
	includedBytes = 12 << 10
	// readAheadBytes is how far net/http may have read beyond the end of a request.
	readAheadBytes = 4 << 10
)

// meteredConn charges the memory for a request's headers to admission control while they are being read. Parsed headers
// take up to twenty times their size, so a client could otherwise use much memory by never completing them.
//
// The charge has two phases:
//
//   - While the headers are incomplete, every byte that is read adds to the charge.
//   - Once they are complete, admission.Handler charges the headers and the body itself. meteredConn then charges only
//     the last readAheadBytes that were read, because they may already belong to the next request's headers.
type meteredConn struct {
	net.Conn
	account *admission.Account // if nil, nothing is charged

	mu sync.Mutex
	// handling is true while a handler is serving a request whose headers are complete.
	handling bool
	held     int64 // estimated memory for the bytes read so far
	lastRead int64 // the part of held that may belong to the next request
}

func meter(c net.Conn) *meteredConn {
	return &meteredConn{Conn: &progressConn{Conn: c}, account: admission.AccountOf(c.RemoteAddr())}
}

// headerCost estimates the memory that b takes once it is parsed as headers.
func headerCost(b []byte) int64 {
	return int64(2*len(b) + admission.HeaderFieldBytes*bytes.Count(b, []byte{'\n'}))
}

// Read implements net.Conn. The error matches admission.ErrFull if there is no memory for the bytes.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)

	c.mu.Lock()
	defer c.mu.Unlock()

	c.lastRead = headerCost(b[max(0, n-readAheadBytes):n])
	needed := c.held + headerCost(b[:n]) // incomplete headers accumulate
	if c.handling {
		needed = max(c.held, c.lastRead) // the handler charges the body, so only the read-ahead counts
	}
	if full := c.holdLocked(needed); full != nil {
		_ = c.Close() // the bytes are lost, so net/http would report the request as invalid
		return 0, full
	}
	return n, err
}

// holdLocked changes the estimated memory to needed bytes, and charges or releases the difference. The first
// includedBytes are free. Only an increase can fail.
func (c *meteredConn) holdLocked(needed int64) error {
	more := max(needed, includedBytes) - max(c.held, includedBytes)
	switch {
	case c.account == nil: // nothing is charged
	case more <= 0:
		c.account.Release(-more)
	default:
		if err := c.account.Reserve(more); err != nil {
			return err
		}
	}

	c.held = needed
	return nil
}

// setState tracks the state of an HTTP/1.1 connection. The connection becomes active when a request's headers are
// complete, and admission.Handler then takes over their charge.
func (c *meteredConn) setState(state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.handling = state == http.StateActive || state == http.StateHijacked
	if c.handling {
		_ = c.holdLocked(min(c.held, c.lastRead)) // keep only the read-ahead; a decrease cannot fail
	}
}

// release releases the charged memory. The connection must not be read through c afterwards.
func (c *meteredConn) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.holdLocked(0)
}

// meteredTLSConn is a meteredConn on top of a TLS connection.
type meteredTLSConn struct {
	*meteredConn
	secure *tls.Conn
}

// ConnectionState returns the state of the TLS connection, which net/http adds to its requests.
func (c meteredTLSConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// CloseWrite lets net/http finish a response cleanly while the client is still sending.
func (c meteredTLSConn) CloseWrite() error { return c.secure.CloseWrite() }

// followState is an http.Server.ConnState hook that passes state changes on to a meteredConn.
func followState(c net.Conn, state http.ConnState) {
	if metered, ok := c.(interface{ setState(http.ConnState) }); ok {
		metered.setState(state)
	}
}
