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

// maxHeldBytes is the most that the member reads from a connection while holding it. Most clients send only their
// HTTP/2 settings. The memory that is charged for each connection covers this, because gRPC has not allocated its
// buffers yet.
const maxHeldBytes = 16 << 10

// lingerTime is how long the member waits for a client to close its connection after GOAWAY.
const lingerTime = time.Second

// hold leaves a new connection unanswered while the member does not accept connections, for example while it is
// starting. The gate (p.gate) tracks whether the member serves clients, and decides when the wait ends. hold returns
// the connection to serve, or false if the connection must be closed instead.
//
// While it waits, hold reads from the connection so that it notices a client that gives up. Otherwise dead connections
// would fill the port. Worse, a write that the client had already sent could be executed many seconds after the client
// had retried it on another member.
func (p *Port) hold(conn net.Conn) (_ net.Conn, ok bool) {
	if p.gate.State().AcceptsConnections() {
		return conn, true
	}

	waiting, stopWaiting := context.WithCancel(p.accepting)
	defer stopWaiting()

	decided := make(chan error)
	go func() {
		err := p.gate.AwaitAccept(waiting)
		decided <- errors.Join(err, conn.SetReadDeadline(time.Now())) // interrupts the read below
	}()

	// The read ends in one of three ways: the gate has decided, which causes a deadline error; the client has gone; or
	// the client has sent maxHeldBytes. In the last case, the connection keeps waiting without being read.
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

// askToReconnect makes the client reconnect without counting this attempt as a failure. It completes the HTTP/2
// handshake, which resets the client's backoff (see connection-backoff.md in the gRPC repository). In the same write,
// it sends a GOAWAY frame which states that no call was processed, so the client resends its calls on another
// connection. A regular gRPC server cannot do this, because it keeps accepting calls for a round trip after its first
// GOAWAY.
//
// Errors are ignored, because the connection is closed in any case.
func askToReconnect(conn net.Conn) {
	var answer bytes.Buffer
	frames := http2.NewFramer(&answer, nil)
	_ = frames.WriteSettings()
	_ = frames.WriteGoAway(0, http2.ErrCodeNo, nil)

	_ = conn.SetDeadline(time.Now().Add(lingerTime))
	_, _ = answer.WriteTo(conn)

	// Drain the socket. Closing it with unread data would reset the connection, and the client might never see the
	// GOAWAY.
	_, _ = io.CopyN(io.Discard, conn, connWindow)
}

// heldConn is a connection whose first bytes hold has already read. reader replays them, and then continues with the
// connection.
type heldConn struct {
	net.Conn
	reader io.Reader
}

func (c heldConn) Read(b []byte) (int, error) { return c.reader.Read(b) }
