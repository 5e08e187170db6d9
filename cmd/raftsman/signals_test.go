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

// runSignaledJob runs a command that receives some signals, and returns the reason why its context has ended.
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

// TestJobsEndInOrder: a signal ends the context instead of the process. SIGPIPE, and SIGHUP under nohup, end neither.
func TestJobsEndInOrder(t *testing.T) {
	wantEndedBy := func(signals ...syscall.Signal) {
		want := signals[len(signals)-1].String() + " signal received"
		if cause := runSignaledJob(t, signals...); cause.Error() != want {
			t.Errorf("after %v: %v", signals, cause)
		}
	}

	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // the test itself may run under nohup
	defer signal.Reset(syscall.SIGHUP)
	for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT} {
		wantEndedBy(s)
	}

	signal.Ignore(syscall.SIGHUP)
	wantEndedBy(syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGTERM)
}
