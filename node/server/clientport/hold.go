package clientport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/net/http2"

	"raftsman.dev/node/server/gate"
)

// maxHeldBytes is how much the member reads before it answers. Most clients send only their settings. The charge
// for a connection covers it, because gRPC has not allocated its buffers yet.
const maxHeldBytes = 16 << 10

// lingerTime is how long the member waits for a client to close its connection after GOAWAY.
const lingerTime = time.Second

// hold leaves a connection unanswered until the gate accepts it. It returns false if the connection must be closed.
//
// It reads meanwhile, to notice a client that gives up. Otherwise dead connections would fill the port, and a write
// that a client has sent ahead would run many seconds after that client has repeated it at another member.
func (p *Port) hold(conn net.Conn) (_ net.Conn, ok bool) {
	if p.gate.State().AcceptsConnections() {
		return conn, true
	}

	waiting, stopWaiting := context.WithCancel(p.accepting)
	defer stopWaiting()

	decided := make(chan error)
	go func() {
		err := p.gate.AwaitAccept(waiting)
		decided <- errors.Join(err, conn.SetReadDeadline(time.Now())) // ends the read
	}()

	// A client that has sent more than the limit waits unread.
	early, err := io.ReadAll(io.LimitReader(conn, maxHeldBytes))
	stillWaits := errors.Is(err, os.ErrDeadlineExceeded) || len(early) == maxHeldBytes
	if !stillWaits {
		stopWaiting()
	}

	err = <-decided
	if errors.Is(err, gate.ErrReconnect) {
		askToReconnect(conn)
	}
	if err != nil || !stillWaits {
		return nil, false
	}
	return heldConn{conn, io.MultiReader(bytes.NewReader(early), conn)}, conn.SetReadDeadline(time.Time{}) == nil
}

// askToReconnect completes the handshake of HTTP/2, which resets the client's backoff (gRPC's connection-backoff.md).
// The same write says with GOAWAY that no call is processed, so the client sends its calls again on another connection.
// A gRPC server cannot do this, because it accepts calls for a round trip after its first GOAWAY.
//
// Errors are ignored, because the connection is closed in any case.
func askToReconnect(conn net.Conn) {
	var answer bytes.Buffer
	frames := http2.NewFramer(&answer, nil)
	_ = frames.WriteSettings()
	_ = frames.WriteGoAway(0, http2.ErrCodeNo, nil)

	_ = conn.SetDeadline(time.Now().Add(lingerTime))
	_, _ = answer.WriteTo(conn)

	// Closing a socket with unread data resets the connection, and the client might then never read the answer.
	_, _ = io.CopyN(io.Discard, conn, connWindow)
}

// heldConn is a connection whose first bytes hold has read. reader returns them again.
type heldConn struct {
	net.Conn
	reader io.Reader
}

func (c heldConn) Read(b []byte) (int, error) { return c.reader.Read(b) }
