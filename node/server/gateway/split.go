package gateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// Splitter distributes one listener's connections between a gRPC server and an HTTP server, based on each client's
// protocol. Each server gets its own listener. Closing either of them closes both, and the underlying listener.
type Splitter struct {
	// IsForHTTP optionally restricts each connection to one server. A connection that uses the other server's protocol
	// is closed. Set it before calling Serve.
	IsForHTTP func(net.Conn) bool

	inner            net.Listener
	handshakeTimeout time.Duration
	stopped          context.Context
	stop             context.CancelFunc
	grpc, http       *subListener
}

// Split creates a Splitter, which does nothing until Serve is called. l must return either plain-text connections, or
// *tls.Conn after the handshake. timeout limits the wait for a plain-text client's first bytes, and for a first request
// that determines the server.
func Split(l net.Listener, timeout time.Duration) *Splitter {
	s := &Splitter{inner: l, handshakeTimeout: timeout}
	s.stopped, s.stop = context.WithCancel(context.Background())
	s.grpc = &subListener{splitter: s, ready: make(chan acceptResult)}
	s.http = &subListener{splitter: s, ready: make(chan acceptResult)}
	return s
}

// GRPC returns the listener for the gRPC server.
func (s *Splitter) GRPC() net.Listener { return s.grpc }

// HTTP returns the listener for the HTTP server. That server must be configured with Prepare.
func (s *Splitter) HTTP() net.Listener { return s.http }

// Serve accepts connections until the listener is closed. It returns once every accepted connection has been delivered
// or closed.
func (s *Splitter) Serve() {
	var pending sync.WaitGroup
	for {
		conn, err := s.inner.Accept()
		if errors.Is(err, net.ErrClosed) {
			s.stop()
			pending.Wait()
			return
		}
		if err != nil {
			// The gRPC server handles the error: it retries after a temporary error, and stops after any other.
			s.grpc.deliver(acceptResult{err: err})
			continue
		}

		// Route on a separate goroutine, because routing waits for the client's first bytes, and one silent client must
		// not block the others.
		pending.Go(func() { s.route(conn) })
	}
}

// route delivers a connection to the server for its protocol, or closes it.
func (s *Splitter) route(raw net.Conn) {
	release := context.AfterFunc(s.stopped, func() { _ = raw.Close() })
	to, conn, err := s.detectProtocol(raw)
	closed := !release()
	misdirected := s.IsForHTTP != nil && s.IsForHTTP(raw) != (to == s.http)
	if closed || err != nil || misdirected {
		_ = raw.Close() // the client sees the end of the connection
		return
	}
	to.deliver(acceptResult{conn: conn})
}

func (s *Splitter) detectProtocol(raw net.Conn) (to *subListener, conn net.Conn, err error) {
	if secure, ok := raw.(*tls.Conn); ok {
		return s.byALPN(secure)
	}
	if err := raw.SetDeadline(time.Now().Add(s.handshakeTimeout)); err != nil {
		return nil, nil, err
	}
	to, conn, err = s.byPreface(raw)
	return to, conn, errors.Join(err, raw.SetDeadline(time.Time{}))
}

// preface is the start of the HTTP/2 connection preface. No HTTP/1.1 request begins with it.
const preface = "PRI"

func (s *Splitter) byPreface(raw net.Conn) (*subListener, net.Conn, error) {
	first := make([]byte, len(preface))
	if _, err := io.ReadFull(raw, first); err != nil {
		return nil, nil, err
	}
	conn := prefixedConn{raw, io.MultiReader(bytes.NewReader(first), raw)}
	if string(first) == preface {
		return s.grpc, conn, nil
	}
	return s.http, meter(conn), nil
}

// byALPN chooses a server by the ALPN protocols that the client offered. crypto/tls retains only the negotiated
// protocol, so the full list comes from the connection underneath TLS.
//
// HTTP/2 alone does not imply gRPC:
//
//	offered         example          server
//	http/1.1        a script         HTTP
//	h2              a gRPC client    gRPC
//	h2, http/1.1    curl             the first request decides
func (s *Splitter) byALPN(c *tls.Conn) (*subListener, net.Conn, error) {
	if c.ConnectionState().NegotiatedProtocol != "h2" {
		return s.http, meteredTLSConn{meter(c), c}, nil
	}

	hello, ok := c.NetConn().(interface{ OfferedProtocols() []string })
	if ok && !slices.Contains(hello.OfferedProtocols(), "http/1.1") {
		return s.grpc, c, nil
	}
	return s.byFirstRequest(c)
}

// prefixedConn is a connection whose first bytes have already been read. reader replays them, and then continues with
// the connection.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

// Read implements net.Conn.
func (c prefixedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// acceptResult holds the return values for one call to Accept.
type acceptResult struct {
	conn net.Conn
	err  error
}

// subListener is the listener for one of the two servers.
type subListener struct {
	splitter *Splitter
	ready    chan acceptResult
}

// deliver waits until the server accepts the connection. It closes the connection if the Splitter stops first.
func (l *subListener) deliver(a acceptResult) {
	select {
	case l.ready <- a:
	case <-l.splitter.stopped.Done():
		if a.conn != nil {
			_ = a.conn.Close() // it was never served
		}
	}
}

// Accept returns the next connection for this server, or net.ErrClosed once the Splitter has stopped.
func (l *subListener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.splitter.stopped.Done():
		return nil, net.ErrClosed
	}
}

// Close closes both listeners and the underlying listener.
func (l *subListener) Close() error {
	l.splitter.stop()
	return l.splitter.inner.Close()
}

// Addr returns the address of the port.
func (l *subListener) Addr() net.Addr { return l.splitter.inner.Addr() }
