//go:build linux

package netns

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// TestKept: only directories below a private directory need a bind mount.
func TestKept(t *testing.T) {
	n := Node{
		Dir:  "/var/lib/clusters/a/node-1",
		Keep: []string{"/var/lib/clusters", "/root/.cache/programs", "/run/user/0/cache", "/var/library", "/var/lib"},
	}
	want := map[string]string{
		"/var/lib/clusters": "/var/lib/clusters/a/node-1/var-lib/clusters",
		"/run/user/0/cache": "/var/lib/clusters/a/node-1/run/user/0/cache",
	}
	if got := n.kept(); !maps.Equal(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
}

// TestJoin uses an ordinary file as cgroup.procs.
func TestJoin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cgroup.procs")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if err := Join(""); err != nil {
		t.Error(err)
	}
	if err := Join(file); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(file); err != nil || len(data) == 0 {
		t.Errorf("cgroup.procs contains %q, %v", data, err)
	}

	if err := Join(filepath.Join(t.TempDir(), "none", "cgroup.procs")); err == nil {
		t.Error("Join succeeds for a missing group")
	}
}

// TestWire connects two nodes. A refused connection shows that the other node responds.
func TestWire(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: creating network namespaces needs root")
	}

	var ports []Port
	for _, address := range []string{"172.29.250.10/24", "172.29.250.11/24"} {
		holder := exec.Command("/bin/sleep", "600")
		holder.SysProcAttr = Attributes()
		if err := holder.Start(); err != nil {
			t.Fatal(err)
		}

		t.Cleanup(func() {
			_ = holder.Process.Kill()
			_ = holder.Wait()
		})

		ports = append(ports, Port{
			Holder:  holder.Process.Pid,
			Address: netip.MustParsePrefix(address),
			Pods:    netip.MustParsePrefix("10.250.0.0/24"),
		})
	}

	if err := Wire(ports, netip.MustParsePrefix("10.251.0.0/16")); err != nil {
		t.Fatal(err)
	}

	reach := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := Dial(ctx, ports[1].Holder, "172.29.250.10:1")
		return err
	}

	if err := reach(); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the first node does not respond: %v", err)
	}
	if err := SetPort(ports[0].Holder, 1, false); err != nil {
		t.Fatal(err)
	}
	if err := reach(); err == nil || errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a node responds although the link is down: %v", err)
	}
}
