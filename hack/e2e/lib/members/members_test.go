package members

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestReserve: reserved ports cannot be reserved again, even if no member listens on them, until they are released.
func TestReserve(t *testing.T) {
	p, err := Reserve(0)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := reserve(p.base); err == nil {
		t.Errorf("%v are reserved twice", again)
	}
	if err := p.Release(); err != nil {
		t.Fatal(err)
	}

	again, err := reserve(p.base)
	if err != nil {
		t.Fatalf("released ports are not free: %v", err)
	}
	if err := again.Release(); err != nil {
		t.Error(err)
	}
}

// TestPortsInUse: a range with a port in use is not reserved, and the error names the port.
func TestPortsInUse(t *testing.T) {
	p, err := Reserve(0)
	if err != nil {
		t.Fatal(err)
	}

	last := p.Members("")[Size-1].Admin
	l, err := net.Listen("tcp", last)
	if err = errors.Join(err, p.Release()); err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if _, err := Reserve(p.base); err == nil || !strings.Contains(err.Error(), last) {
		t.Errorf("%s is in use: %v", last, err)
	}
}

// TestGroup: if a process exits, the group is not ready, the error contains its log, and its data is removed.
func TestGroup(t *testing.T) {
	root := t.TempDir()
	_, err := Start(t.Context(), Raftsman([]string{"/bin/sh", "-c", "echo no members"}), root, 0, nil)
	if err == nil || !strings.Contains(err.Error(), "has exited: exit status 0") ||
		!strings.Contains(err.Error(), "no members") {
		t.Errorf("it was started: %v", err)
	}
	if left, err := os.ReadDir(root); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestMeasure measures this process and a child.
func TestMeasure(t *testing.T) {
	child := exec.Command("cat") // runs until its standard input is closed
	in, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}

	pids, err := children(os.Getpid())
	if err != nil || !slices.Contains(pids, child.Process.Pid) {
		t.Errorf("children are %v (%v), want %d among them", pids, err, child.Process.Pid)
	}

	g := Group{pids: []int{os.Getpid()}}
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		t.Fatal(err)
	}
	if cpu, err := g.CPU(); err != nil || cpu+50*time.Millisecond < time.Duration(used.Utime.Nano()+used.Stime.Nano()) {
		t.Errorf("CPU time is %v, %v; want at least %v", cpu, err, used)
	}
	if peak, anonymous, err := g.Memory(); err != nil || peak < anonymous || anonymous == 0 {
		t.Errorf("memory is %d at its peak, %d anonymous, %v", peak, anonymous, err)
	}

	if err := errors.Join(in.Close(), child.Wait()); err != nil {
		t.Error(err)
	}
}

// TestCgroups: the group of this process comes first, for both versions of control groups.
func TestCgroups(t *testing.T) {
	for text, want := range map[string][2]string{
		"9:name=systemd:/\n4:cpu,memory:/a/b\n0::/\n": {"/a/b/x", "/a/x"},
		"4:memory:/a\n": {"/a/x", "/x"},
	} {
		all, err := cgroups("memory", "x", text, true)
		if err != nil || all[0].dir != "/sys/fs/cgroup/memory"+want[0] ||
			all[1].dir != "/sys/fs/cgroup/memory"+want[1] {
			t.Errorf("the cgroups for %q are %v (error %v), want %v", text, all, err, want)
		}
	}

	all, err := cgroups("memory", "x", "0::/user.slice/y.scope\n", false)
	if err != nil || all[0].dir != "/sys/fs/cgroup/user.slice/y.scope/x" ||
		all[1].dir != "/sys/fs/cgroup/user.slice/x" || all[2].dir != "/sys/fs/cgroup/x" {
		t.Errorf("the cgroups v2 are %v (error %v), want x below y.scope, user.slice and the root", all, err)
	}
	if _, err := cgroups("memory", "x", "0::/\n", true); err == nil {
		t.Error("a group without the memory controller was found")
	}
}

// TestCommand: a shell enters the control group before it executes the program. A nil group does not change the
// command.
func TestCommand(t *testing.T) {
	plain := []string{"echo", "a b"}
	var none *Cgroup
	if got := none.Command(plain); !slices.Equal(got, plain) {
		t.Errorf("a nil group changed the command to %q", got)
	}

	dir := t.TempDir() // an ordinary directory, in which cgroup.procs is an ordinary file
	held := (&Cgroup{dir: dir}).Command(plain)
	if out, err := exec.Command(held[0], held[1:]...).Output(); err != nil || string(out) != "a b\n" {
		t.Errorf("it printed %q, %v", out, err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "cgroup.procs")); err != nil || string(text) != "0\n" {
		t.Errorf("cgroup.procs contains %q, %v", text, err)
	}
}
