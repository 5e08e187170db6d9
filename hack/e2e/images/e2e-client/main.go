// Command e2e-client is the client Pod of the end-to-end tests. It accepts commands over HTTP, generates load with
// package load, and returns the history. POST /scan runs package scan, and POST /connect tries addresses.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/scan"
)

func run(ctx context.Context, address string) error {
	mux := http.NewServeMux()
	mux.Handle("/", (&load.Server{}).Handler())
	mux.HandleFunc("POST /scan", scan.ServeHTTP)
	mux.HandleFunc("POST /connect", connect)
	server := &http.Server{Addr: address, Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("listen on %s: %w", address, err)
	}
	return nil
}

// connect answers a list of addresses with whether a TCP connection to each of them succeeds.
func connect(w http.ResponseWriter, r *http.Request) {
	var addresses []string
	if err := json.NewDecoder(r.Body).Decode(&addresses); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	// A network policy drops packets, so each closed port takes the whole timeout.
	conns := make([]net.Conn, len(addresses))
	var dials sync.WaitGroup
	for i, address := range addresses {
		dials.Go(func() { conns[i], _ = net.DialTimeout("tcp", address, 4*time.Second) })
	}
	dials.Wait()

	open := map[string]bool{}
	for i, conn := range conns {
		open[addresses[i]] = conn != nil
		if conn != nil {
			_ = conn.Close()
		}
	}
	_ = json.NewEncoder(w).Encode(open) // the caller notices a missing answer
}

func main() {
	address := flag.String("listen", ":8080", "`address` to listen on")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *address); err != nil {
		fmt.Fprintln(os.Stderr, "e2e-client:", err)
		os.Exit(1)
	}
}
