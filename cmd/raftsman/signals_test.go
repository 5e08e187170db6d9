package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
)

// runSignaledJob runs a command that sends the signals to its own process, and returns the cause of the cancellation of
// the command's context.
func runSignaledJob(t *testing.T, signals ...syscall.Signal) (cause error) {
	cmd := asJob(&cobra.Command{}, func(ctx context.Context) (admin.JobResult, error) {
		for _, s := range signals {
			nodetest.NoError(t, syscall.Kill(os.Getpid(), s))
		}
		<-ctx.Done()
		cause = context.Cause(ctx)
		return admin.JobResult{}, nil
	})

	cmd.SetArgs([]string{})
	nodetest.NoError(t, cmd.ExecuteContext(nodetest.Context(t)))
	return cause
}

// A shutdown signal must cancel the command's context instead of killing the process. SIGPIPE, and SIGHUP under nohup,
// must do neither.
func TestSignalsCancelJobContext(t *testing.T) {
	// wantEndedBy checks that only the last of the signals cancels the context.
	wantEndedBy := func(signals ...syscall.Signal) {
		want := signals[len(signals)-1].String() + " signal received"
		if cause := runSignaledJob(t, signals...); cause.Error() != want {
			t.Errorf("signals %v: cancellation cause = %q, want %q", signals, cause, want)
		}
	}

	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // stop ignoring SIGHUP if the test runs under nohup
	defer signal.Reset(syscall.SIGHUP)
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT} {
		wantEndedBy(s)
	}

	signal.Ignore(syscall.SIGHUP)
	wantEndedBy(syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGTERM)
}
