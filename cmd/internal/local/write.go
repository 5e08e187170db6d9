package local

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// This file implements the live page's write buttons, which send either a single write or a continuous write load.

const (
	// writeTimeout is long enough for a write to wait out an election.
	writeTimeout = 3 * time.Second
	// loadInterval is the interval between writes while the load is enabled. loadPause is used instead after a failed
	// write, and while the load is disabled.
	loadInterval = 10 * time.Millisecond
	loadPause    = 250 * time.Millisecond
)

// write increments the counter, and describes what it has written. It keeps using one member until that member fails a
// read, so a member that hangs delays only one write.
func (g *group) write(ctx context.Context) (result string, err error) {
	running := g.running()
	switch {
	case len(running) == 0:
		return "", errors.New("cannot write: no member is running")
	case g.cfg.clientScheme() != "http":
		return "", fmt.Errorf("cannot write, because the client port uses TLS: use raftsman put %s",
			g.cfg.clientFlags())
	}

	first := g.gateway.Load()
	for i := range uint64(len(running)) {
		m := running[(first+i)%uint64(len(running))]

		var n uint64
		n, err = incrementCounter(ctx, m.Client)
		if err == nil {
			g.gateway.Store(first + i)
			return fmt.Sprintf("The key %s now has the value %d.", counterKey, n), nil
		}

		// After any other error the write may be committed, and a retry would count the click twice.
		mayRetry := errors.Is(err, errCounterUnread)
		err = explainWriteError(m.Name, err)
		if !mayRetry {
			break
		}
	}
	return "", err
}

// explainWriteError converts an error of incrementCounter on the named member to a message for the page.
func explainWriteError(name string, err error) error {
	timedOut := errors.Is(err, context.DeadlineExceeded)
	switch {
	case errors.Is(err, rpctypes.ErrUserEmpty):
		return errors.New("cannot write, because authentication is enabled: use raftsman put --user NAME")
	case timedOut && errors.Is(err, errCounterUnread):
		return fmt.Errorf("cannot write, because %s did not answer within %v: "+
			"start the members that are down", name, writeTimeout)
	case timedOut:
		return fmt.Errorf("%s did not confirm the write within %v: it may still be committed", name, writeTimeout)
	}
	return fmt.Errorf("write through %s: %w", name, err)
}

// runLoad writes the counter continuously while the load is enabled, until ctx is done.
func (g *group) runLoad(ctx context.Context) {
	for {
		next := time.After(loadInterval)
		if !g.writeIfEnabled(ctx) {
			next = time.After(loadPause)
		}

		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

// writeIfEnabled makes one write of the load and updates g.writeProblem. It reports whether it has written.
func (g *group) writeIfEnabled(ctx context.Context) bool {
	if !g.writing.Load() {
		g.writeProblem.Store(nil)
		return false
	}

	if _, err := g.write(ctx); err != nil {
		g.writeProblem.Store(new(fmt.Sprintf("The last write of “Keep writing” has failed: %v.", err)))
		return false
	}
	g.writeProblem.Store(nil)
	return true
}
