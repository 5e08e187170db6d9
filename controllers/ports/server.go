// Package ports serves the operator's own ports: probes and metrics.
//
// It replaces the servers of controller-runtime. Those accept any number of connections with 1 MiB of headers each,
// which lets an anonymous client exhaust the operator's memory. Their authentication needs k8s.io/apiserver, which
// every member would load, too.
package ports

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// The limits of each port.
const (
	maxConnections = 128
	maxHeaderBytes = 16 << 10
	// readTimeout bounds the TLS handshake, and the request after it.
	readTimeout  = 10 * time.Second
	writeTimeout = 20 * time.Second
)

// Server serves one port as a runnable of a manager. Each connection carries one request over HTTP/1.1.
type Server struct {
	listener net.Listener
	handler  http.Handler
	mu       struct {
		sync.Mutex
		open []net.Conn // the oldest first
	}
}

// Probes opens the port for /healthz and /readyz. Both succeed while the operator runs: it exits if it cannot start its
// controllers. Probes returns an error if the address cannot be bound.
func Probes(address string) (*Server, error) {
	ok := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", ok)
	mux.HandleFunc("GET /readyz", ok)
	return listen(address, nil, mux)
}

// listen opens a port; in plain text if secure is nil.
func listen(address string, secure *tls.Config, h http.Handler) (*Server, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	return &Server{listener: l, handler: h}, nil
}

// NeedLeaderElection returns false: an operator that is not elected serves its ports, too.
func (s *Server) NeedLeaderElection() bool { return false }

// Start serves the port until ctx ends. It returns an error if the listener fails before that.
func (s *Server) Start(ctx context.Context) error {
	server := &http.Server{
		Handler:        s.handler,
		ConnState:      s.track,
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:       log.New(io.Discard, "", 0), // it would log only errors that clients cause
	}

	server.SetKeepAlivesEnabled(false)
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()

	if err := server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", s.listener.Addr(), err)
	}
	return nil
}

// track closes the oldest connection of a full port. If the new one had to wait, idle clients could make a probe fail.
func (s *Server) track(c net.Conn, state http.ConnState) {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn() // closing a TLS connection may block
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch state {
	case http.StateNew:
		if len(s.mu.open) == maxConnections {
			_ = s.mu.open[0].Close() // its goroutine receives the error
			s.mu.open = slices.Delete(s.mu.open, 0, 1)
		}
		s.mu.open = append(s.mu.open, c)
	case http.StateClosed:
		s.mu.open = slices.DeleteFunc(s.mu.open, func(other net.Conn) bool { return other == c })
	}
}
