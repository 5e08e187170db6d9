package outcome

import (
	"strings"
	"testing"
)

// TestErrorsSayWhatToDo checks that the error messages, which are sent to clients, contain the remedy.
func TestErrorsSayWhatToDo(t *testing.T) {
	const remedy = "start the new member first"
	for _, err := range []error{&ManagedError{Instead: remedy}, &JoinError{Problem: remedy}} {
		if !strings.Contains(err.Error(), remedy) {
			t.Errorf("%T: Error = %q, want it to contain %q", err, err, remedy)
		}
	}
}
