package node

import (
	"errors"
	"io"
	"strings"
	"testing"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/kv"
)

// TestFailureIsOneLine checks that a failed member's error is a single line, and still matches each of the joined
// errors.
func TestFailureIsOneLine(t *testing.T) {
	m := newLifecycle()
	m.fail(errors.Join(io.ErrUnexpectedEOF, kv.ErrCorrupt))
	err := <-m.Failed()
	if strings.Contains(err.Error(), "\n") {
		t.Errorf("error = %q, want a single line", err)
	}
	for _, want := range []error{io.ErrUnexpectedEOF, kv.ErrCorrupt} {
		if !errors.Is(err, want) {
			t.Errorf("error = %v, want it to match %v", err, want)
		}
	}
	if got := outcome.OneLine(nil); got != nil {
		t.Errorf("OneLine(nil) = %v, want nil", got)
	}
}
