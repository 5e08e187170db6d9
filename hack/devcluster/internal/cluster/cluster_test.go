//go:build linux

package cluster

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"raftsman.dev/hack/devcluster/internal/cgroup"
	"raftsman.dev/hack/devcluster/internal/layout"
	"raftsman.dev/hack/devcluster/internal/process"
)

// on returns a cluster that uses ordinary directories for its files and control groups.
func on(t *testing.T, base, name string) (*Cluster, *bytes.Buffer) {
	t.Helper()
	var out bytes.Buffer
	c := &Cluster{Cluster: layout.Cluster{Base: base, Name: name}, Out: &out}
	c.tree = cgroup.Tree{"pids": t.TempDir()}
	c.store = process.Store{Records: c.Path("processes"), Logs: c.Path("log")}
	return c, &out
}

// TestClearAfterUncleanEnd creates the remains of a killed cluster: a running process, the record of one that ended, a
// truncated record, control groups, a mount and files. Down removes all of them and nothing else.
func TestClearAfterUncleanEnd(t *testing.T) {
	base := filepath.Join(t.TempDir(), "clusters")
	c, out := on(t, base, "a")
	for _, dir := range []string{"processes", "log", "node-0/run", "../b"} {
		if err := os.MkdirAll(c.Path(dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	if err := c.tree.Create(c.SystemCgroup(0)); err != nil {
		t.Fatal(err)
	}

	ours, err := c.store.Start("etcd", exec.Command("/bin/sleep", "600"))
	if err != nil {
		t.Fatal(err)
	}

	unrelated := exec.Command("/bin/sleep", "600")
	if err := unrelated.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = ours.Signal(syscall.SIGKILL)
		_ = unrelated.Process.Kill()
		_ = unrelated.Wait()
	})
	if os.Geteuid() == 0 {
		if err := unix.Mount("none", c.Path("node-0/run"), "tmpfs", 0, ""); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(c.Path("node-0/run"), unix.MNT_DETACH) })
	}

	// The PID of this record now belongs to another process.
	record, err := json.Marshal(process.Record{
		Name:  "kubelet-node-0",
		PID:   unrelated.Process.Pid,
		Start: 1,
		Boot:  ours.Boot,
	})
	if err != nil {
		t.Fatal(err)
	}

	for file, text := range map[string]string{
		"processes/kubelet-node-0.json": string(record),
		"processes/cut.json":            `{"pid":`,
		"cluster.json":                  `{"slot": 3, "nod`,
	} {
		if err := os.WriteFile(c.Path(file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if !c.Exists() || c.Running() || c.MustRun() == nil {
		t.Fatal("a cluster whose processes ended is reported as running or as missing")
	}
	if err := c.Down(t.Context()); err != nil {
		t.Fatal(err)
	}
	if ours.Alive() {
		t.Error("its process still runs")
	}
	if r, err := process.Look("unrelated", unrelated.Process.Pid); err != nil || !r.Alive() {
		t.Error("a process outside of the cluster was killed")
	}

	if c.Exists() || c.tree.Exists("/raftsman-devcluster") {
		t.Error("files or groups are left")
	}
	if _, err := os.Stat(filepath.Join(base, "b")); err != nil {
		t.Errorf("the other cluster was removed too: %v", err)
	}
	if err := c.Down(t.Context()); err != nil || !strings.Contains(out.String(), "does not exist") {
		t.Errorf("down of nothing: %v, %q", err, out)
	}
}

// TestSlots: a new cluster gets the slot of a removed one.
func TestSlots(t *testing.T) {
	base := t.TempDir()
	for i, name := range []string{"a", "b", "c"} {
		c, _ := on(t, base, name)
		if err := os.MkdirAll(c.Dir(), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := c.takeSlot(); err != nil || c.Slot != i {
			t.Fatalf("%s gets slot %d, %v; want %d", name, c.Slot, err, i)
		}
		if err := c.saveState(); err != nil {
			t.Fatal(err)
		}

		if s, err := readState(c.stateFile()); err != nil || s.Slot != i {
			t.Fatalf("the stored state of %s is %+v, %v", name, s, err)
		}
	}

	if err := os.RemoveAll(filepath.Join(base, "b")); err != nil {
		t.Fatal(err)
	}

	c, _ := on(t, base, "d")
	if err := c.takeSlot(); err != nil || c.Slot != 1 {
		t.Errorf("d gets slot %d, %v; want 1, which b had", c.Slot, err)
	}
}

// TestLockExcludes: one cluster holds the lock while another waits for it.
func TestLockExcludes(t *testing.T) {
	base := filepath.Join(t.TempDir(), "clusters")
	if err := os.Mkdir(base, 0o755); err != nil {
		t.Fatal(err)
	}

	a, _ := on(t, base, "a")
	b, _ := on(t, base, "b")
	unlock, err := a.lock()
	if err != nil {
		t.Fatal(err)
	}

	got := make(chan error, 1)
	go func() {
		second, err := b.lock()
		if err == nil {
			second()
		}
		got <- err
	}()

	select {
	case err := <-got:
		t.Fatalf("two processes got the lock at the same time (%v)", err)
	case <-time.After(100 * time.Millisecond):
	}

	if err := os.Remove(base); err != nil { // as the removal of the last cluster does
		t.Fatal(err)
	}

	unlock()
	if err := <-got; err != nil {
		t.Error(err)
	}
}

func TestNodeListReady(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 600, time.UTC)
	var l nodeList
	text := `{"items":[
{"metadata":{"name":"node-0"},"status":{"conditions":[
  {"type":"MemoryPressure","status":"False"},
  {"type":"Ready","status":"True","lastHeartbeatTime":"2026-01-02T03:04:05Z"}]}},
{"metadata":{"name":"node-1"},"status":{"conditions":[{"type":"Ready","status":"False","message":"no network"}]}}]}`
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name  string
		since time.Time
		why   string
	}{
		{"node-0", time.Time{}, ""},
		{"node-0", now, ""},
		{"node-0", now.Add(time.Second), "not reported"},
		{"node-1", time.Time{}, "no network"},
		{"node-2", time.Time{}, "has not registered"},
	} {
		err := l.ready(c.name, c.since)
		if (err == nil) != (c.why == "") || (err != nil && !strings.Contains(err.Error(), c.why)) {
			t.Errorf("%s since %s: %v, want %q", c.name, c.since, err, c.why)
		}
	}
}

func TestParseSignal(t *testing.T) {
	for text, want := range map[string]syscall.Signal{
		"KILL":    syscall.SIGKILL,
		"sigstop": syscall.SIGSTOP,
		"SIGCONT": syscall.SIGCONT,
		"15":      syscall.SIGTERM,
	} {
		if got, err := ParseSignal(text); err != nil || got != want {
			t.Errorf("%s is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, bad := range []string{"", "0", "-9", "999", "FOO", "9x"} {
		if got, err := ParseSignal(bad); err == nil {
			t.Errorf("%q is parsed as %v", bad, got)
		}
	}
}

// TestOtherNodesOnly: the node with the control plane, and nodes that do not exist, cannot be stopped.
func TestOtherNodesOnly(t *testing.T) {
	c, _ := on(t, t.TempDir(), "a")
	c.State.Nodes = 3
	for node, ok := range map[int]bool{
		-1: false,
		0:  false,
		1:  true,
		2:  true,
		3:  false,
	} {
		if err := c.checkOther(node); (err == nil) != ok {
			t.Errorf("node %d: %v", node, err)
		}
	}
}

// TestChooseKubernetes: the version of an existing cluster takes precedence over the default, but not over a choice.
func TestChooseKubernetes(t *testing.T) {
	for _, x := range []struct{ existing, chosen, want string }{
		{"", "", "1.37.2"},
		{"1.30.3", "", "1.30.3"},
		{"1.30.3", "1.31", "1.31.4"},
	} {
		c, _ := on(t, t.TempDir(), "a")
		c.State.Kubernetes = x.existing

		err := c.ChooseKubernetes(x.chosen)
		if err != nil || c.Cache.Kubernetes.String() != x.want {
			t.Errorf("%+v: got %s, %v", x, c.Cache.Kubernetes, err)
		}
	}
}
