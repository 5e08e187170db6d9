package listen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"raftsman.dev/node/invariants"
)

// HTTPServers runs the HTTP servers for ports that accept only a few connections. The servers close each connection
// after one request, so that idle connections cannot delay a probe.
type HTTPServers struct {
	// Failed is called with the error if a port can no longer accept connections.
	Failed func(error)

	servers []*http.Server
	running sync.WaitGroup
}

// Serve starts an HTTP server for h on l in the background.
func (s *HTTPServers) Serve(l net.Listener, h http.Handler) {
	// The write timeout includes the handler's run time, and a handler may hash the whole store. The profiler extends
	// the timeout by the profile's duration.
	server := &http.Server{
		Handler:           ExitOnPanic(h),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      5 * time.Minute,
		MaxHeaderBytes:    16 << 10,
	}

	server.SetKeepAlivesEnabled(false)
	s.servers = append(s.servers, server)

	s.running.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.Failed(fmt.Errorf("serve %s: %w", l.Addr(), err))
		}
	})
}

// Close waits for running requests to finish or for ctx to end, and then closes the servers.
func (s *HTTPServers) Close(ctx context.Context) error {
	var errs []error
	for _, server := range s.servers {
		if err := server.Shutdown(ctx); err != nil {
			errs = append(errs, server.Close())
		}
	}
	s.running.Wait()
	return errors.Join(errs...)
}

// ExitOnPanic wraps h so that a panic terminates the process. net/http would recover and abort only the request.
func ExitOnPanic(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer invariants.ExitOnPanic(http.ErrAbortHandler)
		h.ServeHTTP(w, r)
	})
}
