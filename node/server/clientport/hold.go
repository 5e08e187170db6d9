package clientport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"raftsman.dev/node/server/gate"
)

// maxHeldBytes is how much the member reads before it answers. Most clients send only their settings. The charge
// for a connection covers it, because gRPC has not allocated its buffers yet.
const maxHeldBytes = 16 << 10

// hold leaves a connection unanswered until Starting has ended. It returns false if the connection must be closed.
//
// It reads meanwhile, to notice a client that gives up. Otherwise dead connections would fill the port, and a write
// that a client has sent ahead would run many seconds after that client has repeated it at another member.
func (p *Port) hold(conn net.Conn) (_ net.Conn, ok bool) {
	if p.gate.State() != gate.Starting {
		return conn, true
	}

	waiting, stopWaiting := context.WithCancel(p.accepting)
	defer stopWaiting()

	started := make(chan error)
	go func() {
		err := p.gate.AwaitStart(waiting)
		started <- errors.Join(err, conn.SetReadDeadline(time.Now())) // ends the read
	}()

	// A client that has sent more than the limit waits unread.
	early, err := io.ReadAll(io.LimitReader(conn, maxHeldBytes))
	stillWaits := errors.Is(err, os.ErrDeadlineExceeded) || len(early) == maxHeldBytes
	if !stillWaits {
		stopWaiting()
	}

	if <-started != nil || !stillWaits {
		return nil, false
	}
	return heldConn{conn, io.MultiReader(bytes.NewReader(early), conn)}, conn.SetReadDeadline(time.Time{}) == nil
}

// heldConn is a connection whose first bytes hold has read. reader returns them again.
type heldConn struct {
	net.Conn
	reader io.Reader
}

func (c heldConn) Read(b []byte) (int, error) { return c.reader.Read(b) }
