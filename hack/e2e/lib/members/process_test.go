package members

import (
	"path/filepath"
	"testing"
)

// errorCounter counts the errors that would fail a test.
type errorCounter struct {
	testing.TB
	errors int
}

func (c *errorCounter) Errorf(string, ...any) { c.errors++ }

// TestProcessMustNotExit: only an exit that the test has neither caused nor expected is an error.
func TestProcessMustNotExit(t *testing.T) {
	counter := &errorCounter{TB: t}
	p := NewProcess(counter, filepath.Join(t.TempDir(), "log"), "sleep", "600")
	p.Start()
	p.Kill()
	p.Kill()
	if counter.errors != 0 {
		t.Errorf("killing a process has caused %d errors", counter.errors)
	}

	p.Command = []string{"true"}
	p.Start()
	p.AwaitExit()
	p.Kill()
	if counter.errors != 1 {
		t.Errorf("an exit by itself has caused %d errors, want 1", counter.errors)
	}
}
