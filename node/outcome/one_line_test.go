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
			t.Errorf("OneLine(%q) = %q, want %q", err, got, want)
		}
	}
}

// TestOneLineKeepsNil matters because callers pass the result of errors.Join, which is nil if nothing failed.
func TestOneLineKeepsNil(t *testing.T) {
	if err := OneLine(errors.Join(nil, nil)); err != nil {
		t.Errorf("OneLine(nil) = %#v, want nil", err)
	}
}

// TestOneLineKeepsCauses checks that errors.Is and errors.AsType still see the wrapped errors.
func TestOneLineKeepsCauses(t *testing.T) {
	managed := &ManagedError{Instead: "scale the RaftCluster"}
	err := OneLine(errors.Join(ErrNoSpace, fmt.Errorf("add a member: %w", managed)))

	if !errors.Is(err, ErrNoSpace) {
		t.Errorf("errors.Is(%v, ErrNoSpace) = false, want true", err)
	}
	if errors.Is(err, ErrUnknown) {
		t.Errorf("errors.Is(%v, ErrUnknown) = true, want false", err)
	}
	if found, _ := errors.AsType[*ManagedError](err); found != managed {
		t.Errorf("errors.AsType(%v) = %v, want %v", err, found, managed)
	}
}
