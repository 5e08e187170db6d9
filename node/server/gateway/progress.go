package gateway

import (
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// progressBytes is how much of a response a client must read within Options.WriteTimeout.
const progressBytes = 256 << 10

// progressConn renews its write deadline after every progressBytes within a single write. A message of any size can
// then be sent in one write, and so as one HTTP chunk or WebSocket frame. The alternative, a deadline proportional to
// the size, would let a client that reads nothing hold a 50 MB response for an hour.
type progressConn struct {
	net.Conn
	timeout atomic.Int64 // the time.Duration that the last deadline allowed; not positive if there is none
}

// SetWriteDeadline implements net.Conn.
func (c *progressConn) SetWriteDeadline(deadline time.Time) error {
	c.timeout.Store(int64(time.Until(deadline)))
	return c.Conn.SetWriteDeadline(deadline)
}

// Write implements net.Conn.
func (c *progressConn) Write(b []byte) (written int, err error) {
	for part := range slices.Chunk(b, progressBytes) {
		timeout := time.Duration(c.timeout.Load())
		if written > 0 && timeout > 0 {
			if err := c.Conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
				return written, err
			}
		}

		n, err := c.Conn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
