package members

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestWaitRetries(t *testing.T) {
	asked := 0
	err := Wait{Attempt: time.Minute}.Until(t.Context(), func(context.Context) error {
		asked++
		if asked < 3 {
			return errors.New("not yet")
		}
		return nil
	})
	if err != nil || asked != 3 {
		t.Errorf("after %d calls: %v", asked, err)
	}
}

// TestWaitGivesTheReason: the error names the condition and why it does not hold, not the timeout of the last check.
func TestWaitGivesTheReason(t *testing.T) {
	reason := errors.New("the reason")
	asked := 0
	wait := Wait{Limit: 100 * time.Millisecond}.For("never so")
	err := wait.Until(t.Context(), func(ctx context.Context) error {
		asked++
		if asked == 1 {
			return reason
		}
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, reason) || !strings.Contains(err.Error(), "never so") {
		t.Errorf("the reason is not given: %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	err = Wait{}.Until(ctx, func(context.Context) error { cancel(); return reason })
	if !errors.Is(err, reason) {
		t.Errorf("after a cancellation, %v is not the error of the check", err)
	}
}

func TestWaitLimitsAnAttempt(t *testing.T) {
	Wait{Attempt: time.Millisecond}.Require(t, "a check is interrupted", func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
}

func TestWaitIsAborted(t *testing.T) {
	exited := errors.New("exited")
	err := Wait{Abort: func() error { return exited }}.Until(t.Context(), func(context.Context) error { return nil })
	if !errors.Is(err, exited) {
		t.Errorf("the error is %v, want %v", err, exited)
	}
}
