//go:build linux

package cgroup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/opencontainers/cgroups"
)

// TestControllers: version 1 has a hierarchy for each controller, version 2 lists them in a file of each group.
func TestControllers(t *testing.T) {
	cgroups.TestMode = true
	needed := []string{"cpu", "cpuset", "memory", "pids"}
	one := Tree{"cpu": "/g/cpu", "cpuset": "/g/cpuset", "pids": "/g/pids", "": "/g/unified"}
	if missing := one.Missing("/"); !slices.Equal(missing, []string{"memory"}) {
		t.Errorf("missing %v, want memory", missing)
	}
	if got := one.ProcsFile("/a/b"); got != "/g/pids/a/b/cgroup.procs" {
		t.Errorf("processes are tracked at %s", got)
	}

	two := Tree{"": t.TempDir()}
	if missing := two.Missing("/"); !slices.Equal(missing, needed) {
		t.Errorf("missing %v, want %v", missing, needed)
	}

	err := os.WriteFile(filepath.Join(two[""], "cgroup.controllers"), []byte("cpuset cpu io memory pids\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if missing := two.Missing("/"); len(missing) != 0 {
		t.Errorf("missing %v", missing)
	}
	if got := two.ProcsFile("/x"); got != filepath.Join(two[""], "x/cgroup.procs") {
		t.Errorf("processes are tracked at %s", got)
	}
}

// TestThisMachine kills a frozen process in a real control group and removes the group.
func TestThisMachine(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("NOT TESTED: creating control groups needs root")
	}

	cgroups.TestMode = false
	tree, err := Find()
	if err != nil {
		t.Fatal(err)
	}

	top := fmt.Sprintf("/devcluster-test-%d", os.Getpid())
	t.Cleanup(func() { tree.RemoveIfEmpty(top) })
	if err := tree.Create(top + "/below"); err != nil {
		t.Fatal(err)
	}

	sleeper := exec.Command("/bin/sleep", "600")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() { ended <- sleeper.Wait() }()
	t.Cleanup(func() { _ = sleeper.Process.Kill() })
	pid := []byte(strconv.Itoa(sleeper.Process.Pid))
	if err := os.WriteFile(tree.ProcsFile(top+"/below"), pid, 0); err != nil {
		t.Fatal(err)
	}

	if dir, ok := tree["freezer"]; ok {
		if err := os.WriteFile(filepath.Join(dir, top, "below/cgroup.procs"), pid, 0); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, top, "below/freezer.state"), []byte(cgroups.Frozen), 0); err != nil {
			t.Fatal(err)
		}
	}

	if pids, err := tree.Pids(top); err != nil || !slices.Equal(pids, []int{sleeper.Process.Pid}) {
		t.Errorf("processes %v, %v; want %d", pids, err, sleeper.Process.Pid)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()

	if err := tree.Kill(ctx, top); err != nil {
		t.Fatal(err)
	}

	<-ended
	if err := tree.Remove(ctx, top); err != nil || tree.Exists(top) {
		t.Errorf("the group is left: %v", err)
	}
}

// TestTreeOfFiles uses ordinary directories and files in place of control groups.
func TestTreeOfFiles(t *testing.T) {
	cgroups.TestMode = true
	tree := Tree{"pids": t.TempDir(), "memory": t.TempDir()}
	if err := tree.Create("/p/c/node-0/deep"); err != nil {
		t.Fatal(err)
	}
	if err := tree.Create("/p/c/node-1"); err != nil {
		t.Fatal(err)
	}

	write := func(controller, group, text string) string {
		file := filepath.Join(tree[controller], group, "cgroup.procs")
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return file
	}

	files := []string{write("memory", "/p/c", "7\n9\n"), write("pids", "/p", "1\n")}
	for group, pids := range map[string]string{
		"/p/c":             "",
		"/p/c/node-0":      "0\n",
		"/p/c/node-0/deep": "7\n5\n",
		"/p/c/node-1":      "",
	} {
		files = append(files, write("pids", group, pids))
	}

	for _, group := range []string{"/p/c/node-0", "/p/c/node-0/deep", "/p/c/node-1"} {
		files = append(files, write("memory", group, ""))
	}

	if pids, err := tree.Pids("/p/c"); err != nil || !slices.Equal(pids, []int{5, 7, 9}) {
		t.Errorf("processes %v, %v; want 5, 7 and 9", pids, err)
	}
	if pids, err := tree.Pids("/other"); err != nil || len(pids) != 0 {
		t.Errorf("a missing group has the processes %v, %v", pids, err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	if err := tree.Remove(ctx, "/p/c"); err == nil {
		t.Error("a group that is not empty was removed")
	}

	for _, f := range files {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}

	if err := tree.Remove(t.Context(), "/p/c"); err != nil {
		t.Error(err)
	}
	if tree.Exists("/p/c") || !tree.Exists("/p") {
		t.Error("too little or too much was removed")
	}

	tree.RemoveIfEmpty("/p")
	if tree.Exists("/p") {
		t.Error("an empty group was left")
	}
}

// TestCpusetIsInherited: Create copies the cpuset settings that a group of version 1 does not inherit.
func TestCpusetIsInherited(t *testing.T) {
	cgroups.TestMode = true
	root := t.TempDir()
	child := filepath.Join(root, "a")
	if err := os.Mkdir(child, 0o755); err != nil {
		t.Fatal(err)
	}

	for file, text := range map[string]string{
		"cpuset.cpus":   "0-1\n",
		"cpuset.mems":   "0\n",
		"a/cpuset.cpus": "\n",
		"a/cpuset.mems": "1\n",
	} {
		if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	if err := (Tree{"cpuset": root}).Create("/a"); err != nil {
		t.Fatal(err)
	}

	for file, want := range map[string]string{"cpuset.cpus": "0-1\n", "cpuset.mems": "1\n"} {
		if got, err := os.ReadFile(filepath.Join(child, file)); err != nil || string(got) != want {
			t.Errorf("%s is %q, %v; want %q", file, got, err, want)
		}
	}
}
