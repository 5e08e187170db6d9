package outcome

import (
	"errors"
	"fmt"
	"testing"
)

func TestOneLineJoinsLines(t *testing.T) {
	first, second := errors.New("first"), errors.New("second")
	for want, err := range map[string]error{
		"first":                      first,
		"first; second":              errors.Join(first, second),
		"stop: first; second; first": fmt.Errorf("stop: %w", errors.Join(first, errors.Join(second, first))),
	} {
		if got := OneLine(err).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestOneLineKeepsNil matters because callers pass the result of errors.Join, which is nil if nothing failed.
func TestOneLineKeepsNil(t *testing.T) {
	if err := OneLine(errors.Join(nil, nil)); err != nil {
		t.Errorf("got %#v, want nil", err)
	}
}

// TestOneLineKeepsCauses checks that errors.Is and errors.AsType still see the wrapped errors.
func TestOneLineKeepsCauses(t *testing.T) {
	managed := &ManagedError{Instead: "scale the RaftCluster"}
	err := OneLine(errors.Join(ErrNoSpace, fmt.Errorf("add a member: %w", managed)))

	if !errors.Is(err, ErrNoSpace) {
		t.Errorf("%v does not match ErrNoSpace", err)
	}
	if errors.Is(err, ErrUnknown) {
		t.Errorf("%v matches ErrUnknown", err)
	}
	if found, _ := errors.AsType[*ManagedError](err); found != managed {
		t.Errorf("%v has the ManagedError %v, want %v", err, found, managed)
	}
}
