package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"
)

const (
	defaultInterval  = 20 * time.Millisecond
	progressInterval = 15 * time.Second
)

// Wait polls a condition. The zero value checks it every 20 ms until the context ends.
type Wait struct {
	// Limit bounds the whole wait, and Attempt one check, which a fault can leave without a response. 0 is no limit.
	Limit   time.Duration
	Attempt time.Duration
	// Interval is the time from the start of one check to the next.
	Interval time.Duration
	// Abort, unless it is nil, is called after each check. Its error ends the wait, also if the check has succeeded.
	Abort func() error
	// Progress, unless it is nil, gets a line every 15 s.
	Progress io.Writer

	what string
}

// For returns the wait with a name for its condition, which appears in the error and in the progress lines.
func (w Wait) For(what string) Wait {
	w.what = what
	return w
}

// Until calls check until it returns nil. If the time is over first, it returns the last error of check.
func (w Wait) Until(ctx context.Context, check func(context.Context) error) error {
	began := time.Now()
	err := w.poll(ctx, check)
	if err == nil || w.what == "" {
		return err
	}
	return fmt.Errorf("waited %v until %s: %w", time.Since(began).Round(time.Second), w.what, err)
}

// Require is Until for a test, which ends if the wait fails.
func (w Wait) Require(t testing.TB, what string, check func(context.Context) error) {
	t.Helper()
	if err := w.For(what).Until(t.Context(), check); err != nil {
		t.Fatal(err)
	}
}

// Holds returns a check for a condition that has no reason to give.
func Holds(condition func() bool) func(context.Context) error {
	return func(context.Context) error {
		if !condition() {
			return errors.New("it has not happened")
		}
		return nil
	}
}

func (w Wait) poll(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := withLimit(ctx, w.Limit)
	defer cancel()

	began := time.Now()
	next := time.Tick(cmp.Or(w.Interval, defaultInterval))
	report := time.Tick(progressInterval)

	var last error
	for {
		attempt, cancel := withLimit(ctx, w.Attempt)
		err := check(attempt)
		cancel()

		if w.Abort != nil {
			if aborted := w.Abort(); aborted != nil {
				return aborted
			}
		}
		if err == nil {
			return nil
		}

		// The end of the wait interrupts the last check. The error before that says why the condition does not hold.
		interrupted := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
		if last == nil || !interrupted {
			last = err
		}

		if w.Progress != nil {
			select {
			case <-report:
				fmt.Fprintf(w.Progress, "  waiting for %ds: %s (%v)\n", int(time.Since(began).Seconds()), w.what, last)
			default:
			}
		}

		select {
		case <-ctx.Done():
			return last
		case <-next:
		}
	}
}

// withLimit is context.WithTimeout, except that 0 is no limit. Its cancel does nothing then, so that a stream which a
// check has opened outlives the wait.
func withLimit(ctx context.Context, limit time.Duration) (_ context.Context, cancel func()) {
	if limit == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, limit)
}
