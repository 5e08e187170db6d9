// Command e2e-client is the client Pod of the end-to-end tests. It accepts commands over HTTP, generates load with
// package load, and returns the history. POST /scan runs package scan.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"raftsman.dev/hack/e2e/internal/scan"
	"raftsman.dev/hack/stress/load"
)

func run(ctx context.Context, address string) error {
	mux := http.NewServeMux()
	mux.Handle("/", (&load.Server{}).Handler())
	mux.HandleFunc("POST /scan", scan.ServeHTTP)
	server := &http.Server{Addr: address, Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stop()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("listen on %s: %w", address, err)
	}
	return nil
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
