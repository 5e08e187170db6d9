package ondisk

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/go-logr/logr/testr"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/replication/storage"
)

// A store without disk space keeps waiting until the member stops. The wait then ends at once with ErrStopped, and
// further retries are throttled.
func TestWaitForSpace(t *testing.T) {
	running, stop := context.WithCancel(t.Context())
	p, space := Pebble{Running: running, Logger: testr.New(t)}, storage.NewSpace(storage.Config{})
	ended := make(chan error, 1)

	go func() {
		for {
			if err := p.waitForSpace(space, syscall.ENOSPC); err != nil {
				ended <- err
				return
			}
		}
	}()

	<-space.MeasureRequested() // the goroutine is now waiting
	stop()
	if err := <-ended; !errors.Is(err, outcome.ErrStopped) || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("waitForSpace = %v, want an error that matches both ErrStopped and ENOSPC", err)
	}

	// A stopping member no longer waits for space, but must not let the store retry in a busy loop.
	start := time.Now()
	if p.waitForSpace(space, syscall.ENOSPC) == nil {
		t.Error("waitForSpace on a stopping member = nil, want an error")
	}
	if took := time.Since(start); took < stoppingPause {
		t.Errorf("waitForSpace on a stopping member took %v, want at least %v", took, stoppingPause)
	}
}

// Errors that go away without a restart, such as a full disk, count as transient. The store retries after those, and
// any other error stops the member. transient takes the arguments of one of Pebble's log messages.
func TestTransientErrors(t *testing.T) {
	for err, want := range map[error]bool{
		syscall.ENOSPC: true,
		syscall.EDQUOT: true,
		syscall.EMFILE: true,
		syscall.EIO:    false,
	} {
		if got := transient([]any{"flush", err}); got != want {
			t.Errorf("%v: transient %v, want %v", err, got, want)
		}
	}
}
