package launch

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Every member must get the peer addresses of all members. Each member listens on four ports, and no two of the listen
// addresses may be the same.
func TestArgs(t *testing.T) {
	group, taken := Layout("dir", 2379, 3), map[string]bool{}
	for _, m := range group {
		args := m.Args(group)
		for _, arg := range args {
			if strings.HasPrefix(arg, "--listen-") {
				_, address, _ := strings.Cut(arg, "=")
				taken[address] = true
			}
		}
		want := "--initial-cluster=m0=http://127.0.0.1:2380,m1=http://127.0.0.1:2390,m2=http://127.0.0.1:2400"
		if !slices.Contains(args, want) {
			t.Errorf("member %s: Args = %q, want it to contain %q", m.Name, args, want)
		}
	}
	if len(taken) != 4*len(group) {
		t.Errorf("the members listen on %d different addresses, want %d", len(taken), 4*len(group))
	}
}

// run starts a shell command, and waits until it has printed "begun".
func run(t *testing.T, command string) (*Process, Member) {
	t.Helper()
	m := Member{Log: filepath.Join(t.TempDir(), "m0.log")}
	p, err := Start(m.Log, "/bin/sh", "-c", command)
	if err != nil {
		t.Fatal(err)
	}

	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for m.Tail(100) != "begun\n" {
		select {
		case <-tick.C:
		case <-p.Ended():
			t.Fatalf("the process exited with the output %q, want it to print \"begun\" and keep running", m.Tail(100))
		}
	}

	return p, m
}

// A process runs until it is killed, writes to its log, and reports how it exited.
func TestProcess(t *testing.T) {
	p, m := run(t, "echo begun; exec sleep 1000")
	if state, done := p.State(); done {
		t.Errorf("the process exited (%s), want it still running", state)
	}

	// The second signal goes to a process that has already exited, which is not an error.
	for range 2 {
		if err := p.Signal(syscall.SIGKILL); err != nil {
			t.Errorf("Signal: error = %v, want nil", err)
		}
		<-p.Ended()
	}

	if state, done := p.State(); !done || !strings.Contains(state, "killed") {
		t.Errorf("State = %q, %t, want a state that contains \"killed\", true", state, done)
	}
	if got, want := m.Tail(3), "un\n"; got != want {
		t.Errorf("Tail(3) = %q, want %q", got, want)
	}
}

// Stop interrupts the processes first, and kills those that do not exit.
func TestStop(t *testing.T) {
	polite, _ := run(t, "trap 'exit 7' INT; echo begun; while :; do sleep 0.01; done")
	stubborn, _ := run(t, "trap '' INT; echo begun; while :; do sleep 0.01; done")
	if err := Stop(time.Second, stubborn, polite); err != nil {
		t.Errorf("Stop: error = %v, want nil", err)
	}
	if state, done := polite.State(); !done || state != "exit status 7" {
		t.Errorf("process that handles the interrupt: State = %q, %t, want \"exit status 7\", true", state, done)
	}
	if state, done := stubborn.State(); !done || state != "signal: "+os.Kill.String() {
		t.Errorf("process that ignores the interrupt: State = %q, %t, want \"signal: killed\", true", state, done)
	}
}

func TestEtcdVariablesAreNotInherited(t *testing.T) {
	t.Setenv("ETCD_NAME", "other")
	t.Setenv("ETCDCTL_API", "3")

	m := Member{Log: filepath.Join(t.TempDir(), "m0.log")}
	p, err := Start(m.Log, "/bin/sh", "-c", `echo "name=$ETCD_NAME api=$ETCDCTL_API"`)
	if err != nil {
		t.Fatal(err)
	}

	<-p.Ended()
	if got, want := m.Tail(100), "name= api=3\n"; got != want {
		t.Errorf("the child's output = %q, want %q", got, want)
	}
}
