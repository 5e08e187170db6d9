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
		t.Errorf("more than one line: %q", err)
	}
	if !errors.Is(err, io.ErrUnexpectedEOF) || !errors.Is(err, kv.ErrCorrupt) {
		t.Errorf("%v does not match the joined errors", err)
	}
	if outcome.OneLine(nil) != nil {
		t.Error("nil became an error")
	}
}
