package members

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"raftsman.dev/cmd/raftsman/launch"
)

// exitTimeout is how long a test waits for a process to exit after a signal.
const exitTimeout = 30 * time.Second

// Process is a server, usually a member, that a test starts, kills and starts again. Group and Limited suit members
// with equal flags that run from the beginning; a Process suits a test that prepares disks or changes command lines.
//
// The process must not exit by itself, unless the test calls ExpectExit: the next End or Kill would fail the test.
type Process struct {
	// Command is the program with its arguments, for the next Start.
	Command []string

	t   testing.TB
	log string
	mu  struct {
		sync.Mutex
		current  *launch.Process // nil before the first Start
		expected bool            // the exit of current
	}
}

// NewProcess returns a process that does not run yet, and whose output is appended to the file log. It is killed when
// the test ends. If the test has failed, the end of the output is printed.
func NewProcess(t testing.TB, log string, command ...string) *Process {
	p := &Process{Command: command, t: t, log: log}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s ends with:\n%s", log, p.tail())
		}
	})
	return p
}

func (p *Process) tail() string { return launch.Member{Log: p.log}.Tail(8 << 10) }

// Start starts the process, which must not be running. It does not wait until it is ready.
func (p *Process) Start() {
	p.t.Helper()
	started, err := launch.Start(p.log, p.Command...)
	if err != nil {
		p.t.Fatal(err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.current = started
	p.mu.expected = false
}

func (p *Process) current() *launch.Process {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.current
}

// Signal sends a signal to the process, if it runs.
func (p *Process) Signal(s os.Signal) {
	if current := p.current(); current != nil {
		if err := current.Signal(s); err != nil {
			p.t.Errorf("the process of %s: %v", filepath.Base(p.log), err)
		}
	}
}

// End sends a signal that ends the process, and does not wait for the exit.
func (p *Process) End(s os.Signal) {
	if state, crashed := p.Crashed(); crashed {
		p.t.Errorf("the process of %s has exited unexpectedly: %s; its output ends with:\n%s",
			filepath.Base(p.log), state, p.tail())
	}
	p.ExpectExit()
	p.Signal(s)
}

// Kill kills the process, if it runs, and waits for its exit.
func (p *Process) Kill() {
	p.End(os.Kill)
	p.AwaitExit()
}

// Stop shuts the process down gracefully, and waits for its exit.
func (p *Process) Stop() {
	p.End(os.Interrupt)
	p.AwaitExit()
}

// AwaitExit waits until the process does not run. It fails the test after 30 s.
func (p *Process) AwaitExit() {
	current := p.current()
	if current == nil {
		return
	}

	select {
	case <-current.Ended():
	case <-time.After(exitTimeout):
		p.t.Errorf("the process of %s does not exit", filepath.Base(p.log))
	}
}

// Runs reports whether the process has been started, and has not exited since.
func (p *Process) Runs() bool {
	current := p.current()
	if current == nil {
		return false
	}

	_, done := current.State()
	return !done
}

// Crashed reports whether the process has exited unexpectedly, and how.
func (p *Process) Crashed() (state string, crashed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.mu.current == nil {
		return "", false
	}
	state, done := p.mu.current.State()
	return state, done && !p.mu.expected
}

// ExpectExit allows the process to exit, or to have exited, until the next Start.
func (p *Process) ExpectExit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.expected = true
}
