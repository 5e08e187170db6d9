package page

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// Config configures a Server.
type Config struct {
	// Source is required.
	Source Source
	// Controls is nil for a page without buttons.
	Controls Controls
	// Port is the port on 127.0.0.1; 0 chooses a free one.
	Port int
}

// Server serves the page on loopback.
type Server struct {
	cfg      Config
	listener net.Listener
	secret   string // the first element of every path
	monitor  *monitor
}

// Listen opens the server's port, and fails if the port is in use. The caller must then call Serve, which closes the
// port when it returns.
func Listen(cfg Config) (*Server, error) {
	listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(cfg.Port)))
	if err != nil {
		return nil, fmt.Errorf("open the port of the live page: %w: choose another port", err)
	}

	return &Server{
		cfg:      cfg,
		listener: listener,
		secret:   rand.Text(),
		monitor:  newMonitor(cfg),
	}, nil
}

// URL returns the address of the page. It contains a secret, without which the server rejects every request.
func (s *Server) URL() string { return "http://" + s.listener.Addr().String() + "/" + s.secret + "/" }

// Serve serves the page until ctx is done, and then returns nil. It returns an error if accepting connections fails.
func (s *Server) Serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()

	server := &http.Server{
		Handler:           s.handler(ctx),
		ReadHeaderTimeout: 5 * time.Second,
	}

	background.Go(func() { s.monitor.run(ctx) })
	background.Go(func() {
		<-ctx.Done()
		_ = server.Close() // fails only if the listener is already closed
	})

	if err := server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the live page: %w", err)
	}
	return nil
}
