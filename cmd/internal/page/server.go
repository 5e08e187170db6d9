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

// Listen opens the port. It fails if the port is in use. Call Serve next, which also closes the port.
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

// URL returns the address of the page. It contains a secret, without which the server answers no request.
func (s *Server) URL() string { return "http://" + s.listener.Addr().String() + "/" + s.secret + "/" }

// Serve serves the page until ctx ends, and then returns nil. It fails if the port no longer accepts connections.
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
		_ = server.Close() // the error would come from closing the port twice
	})

	if err := server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the live page: %w", err)
	}
	return nil
}
