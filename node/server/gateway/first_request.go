package gateway

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// maxPeekBytes bounds what a client may send until it has acknowledged the settings and sent a request's headers:
	// the initial window of 64 KiB, and as much for headers.
	maxPeekBytes = 128 << 10
	// The initial limits of HTTP/2 (RFC 9113, section 6.5.2).
	initialFrameBytes = 16 << 10
	initialTableBytes = 4 << 10
)

// byFirstRequest reads an HTTP/2 connection up to its first request, whose content type decides on the server. The
// returned connection delivers these bytes again.
func (s *Splitter) byFirstRequest(c *tls.Conn) (*subListener, net.Conn, error) {
	if err := c.SetDeadline(time.Now().Add(s.handshakeTimeout)); err != nil {
		return nil, nil, err
	}

	metered := meter(c)
	defer metered.release()

	var read bytes.Buffer
	isGRPC, err := peekRequest(metered, &read)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		// The client has connected in advance. This tells it to send its first request on a new connection.
		_ = c.SetWriteDeadline(time.Now().Add(time.Second))
		_ = http2.NewFramer(c, nil).WriteGoAway(0, http2.ErrCodeNo, nil)
	}
	if err := errors.Join(err, c.SetDeadline(time.Time{})); err != nil {
		return nil, nil, err
	}

	conn := peekedConn{prefixedConn{c, io.MultiReader(&read, c)}, c}
	if isGRPC {
		return s.grpc, peekedGRPCConn{conn}, nil
	}
	return s.http, conn, nil
}

// peekRequest reports whether the first request is one of gRPC, and appends what it has read to read. gRPC clients send
// no request before the server's settings, so it sends empty ones. It drops their acknowledgement, which the server
// that takes over would not expect.
func peekRequest(c io.ReadWriter, read *bytes.Buffer) (isGRPC bool, err error) {
	in := io.TeeReader(io.LimitReader(c, maxPeekBytes), read)
	frames := http2.NewFramer(c, in)
	frames.SetMaxReadFrameSize(initialFrameBytes)
	frames.MaxHeaderListSize = maxHeaderBytes
	frames.ReadMetaHeaders = hpack.NewDecoder(initialTableBytes, nil)

	if err := frames.WriteSettings(); err != nil {
		return false, err
	}
	if _, err := io.CopyN(io.Discard, in, int64(len(http2.ClientPreface))); err != nil { // the server checks it
		return false, err
	}

	acknowledged, requested := false, false
	for !acknowledged || !requested {
		before := read.Len()
		frame, err := frames.ReadFrame()
		if err != nil {
			return false, err
		}

		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() && !acknowledged {
				acknowledged = true
				read.Truncate(before)
			}
		case *http2.MetaHeadersFrame:
			if !requested {
				requested = true
				isGRPC = hasGRPCContentType(frame.RegularFields())
			}
		}
	}
	return isGRPC, nil
}

func hasGRPCContentType(fields []hpack.HeaderField) bool {
	for _, f := range fields {
		if f.Name == "content-type" {
			return strings.HasPrefix(f.Value, "application/grpc")
		}
	}
	return false
}

// peekedConn is a TLS connection whose first request was read. It must not have the method ConnectionState: net/http
// would serve HTTP/1.1 on it.
type peekedConn struct {
	prefixedConn
	secure *tls.Conn
}

// peekedGRPCConn is a peekedConn for the gRPC server.
type peekedGRPCConn struct{ peekedConn }

// ConnectionState returns the state of the TLS connection.
func (c peekedGRPCConn) ConnectionState() tls.ConnectionState { return c.secure.ConnectionState() }

// tlsStateKey is the context key of the *tls.ConnectionState of a peekedConn.
type tlsStateKey struct{}

// Prepare lets a server serve HTTP/2 on the connections of Splitter.HTTP, with their TLS state in its requests, and
// bounds their headers. Call it after Handler, ConnContext and IdleTimeout are set.
func Prepare(server *http.Server) {
	server.MaxHeaderBytes = maxHeaderBytes
	server.Protocols = new(http.Protocols)
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true) // a peekedConn is decrypted already

	idle := &idleCloser{timeout: server.IdleTimeout}
	server.IdleTimeout = -1 // none
	server.ConnState = func(c net.Conn, state http.ConnState) {
		followState(c, state)
		idle.setState(c, state)
	}

	connContext := server.ConnContext
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if peeked, ok := c.(peekedConn); ok {
			ctx = context.WithValue(ctx, tlsStateKey{}, new(peeked.secure.ConnectionState()))
		}
		return connContext(ctx, c)
	}

	handler := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if state, ok := r.Context().Value(tlsStateKey{}).(*tls.ConnectionState); ok {
			r = r.WithContext(r.Context())
			r.TLS = state
		}
		handler.ServeHTTP(w, r)
	})
}
