// Package ports serves the operator's health probes and metrics.
//
// It replaces controller-runtime's built-in servers, which have no resource limits. They accept any number of
// connections with 1 MiB of headers each, so about 250 anonymous connections exhaust the operator's memory. The
// built-in metrics filter also does not rate-limit token reviews, and keeps serving a user for up to five minutes after
// the permission is revoked.
package ports

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/manager"
)

// The limits of each port.
const (
	maxConnections = 128
	maxHeaderBytes = 16 << 10
	// readTimeout limits the TLS handshake, and separately the request that follows it.
	readTimeout  = 10 * time.Second
	writeTimeout = 20 * time.Second
	// shutdownTimeout keeps a slow client from delaying the handover to the next operator.
	shutdownTimeout = time.Second
)

// Probes opens the port for /healthz and /readyz. Both succeed while the operator runs: it exits if it cannot start its
// controllers. Probes returns an error if the address cannot be bound.
func Probes(address string) (*manager.Server, error) {
	ok := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", ok)
	mux.HandleFunc("GET /readyz", ok)
	return listen(address, nil, mux)
}

// listen opens a port that serves h, with TLS unless secure is nil. Each connection carries one HTTP/1.1 request.
func listen(address string, secure *tls.Config, h http.Handler) (*manager.Server, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	if secure != nil {
		l = tls.NewListener(l, secure)
	}

	server := &http.Server{
		Handler:        h,
		ConnState:      new(connections).track,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       log.New(io.Discard, "", 0), // would only log errors caused by clients
	}
	server.SetKeepAlivesEnabled(false)

	return &manager.Server{Server: server, Listener: l, ShutdownTimeout: new(shutdownTimeout)}, nil
}

// connections tracks the open connections of one port.
type connections struct {
	mu struct {
		sync.Mutex
		open []net.Conn // oldest first
	}
}

// track is the server's ConnState hook. If the port is at maxConnections, it closes the oldest connection to make room.
// Making the new connection wait instead would let idle clients cause probe failures.
func (s *connections) track(c net.Conn, state http.ConnState) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn() // closing a TLS connection may block
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch state {
	case http.StateNew:
		if len(s.mu.open) == maxConnections {
			_ = s.mu.open[0].Close() // the connection's handler sees the error
			s.mu.open = slices.Delete(s.mu.open, 0, 1)
		}
		s.mu.open = append(s.mu.open, c)
	case http.StateClosed:
		s.mu.open = slices.DeleteFunc(s.mu.open, func(other net.Conn) bool { return other == c })
	}
}
