package scenarios

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"raftsman.dev/hack/e2e/lib/kube"
)

// TestQuickstartLeavesNothing runs `make quickstart` and `make quickstart-down`, and compares the machine before and
// after: processes, mounts, control groups, namespaces, network links, state directories and files.
func TestQuickstartLeavesNothing(t *testing.T) {
	if os.Getenv("RAFTSMAN_E2E") == "" {
		t.Skip("NOT RUN: this test starts a Kubernetes cluster on this machine, as root on Linux: " +
			"run `make test-devcluster`")
	}
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		t.Fatal("this needs Linux and root: run `sudo make test-devcluster`")
	}
	before := machineNow(t, nil)
	down := func(ctx context.Context) (string, error) { return makeTarget(ctx, "quickstart-down") }

	began := time.Now()
	text, err := makeTarget(t.Context(), "quickstart")
	if err != nil {
		_, again := down(context.Background())
		t.Fatalf("make quickstart: %v (and down: %v)\n%s", err, again, text)
	}
	t.Logf("make quickstart took %v", time.Since(began).Round(time.Second))

	shell := func(ctx context.Context, argv ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Dir = "../../.."
		return cmd
	}
	checkLastLine(t, shell, text, "kubectl get raftcluster demo && helm status -n raftsman-system raftsman")
	t.Run("with KUBECONFIG", func(t *testing.T) { quickstartWithKubeconfig(t, shell) })

	during := machineNow(t, before.processes)
	for kind, here := range during.things {
		if kind != "network links" && len(addedSince(before.things[kind], here)) == 0 {
			t.Errorf("no new %s while the quickstart's cluster runs: this test checks nothing", kind)
		}
	}
	if text, err := down(t.Context()); err != nil {
		t.Fatalf("make quickstart-down: %v\n%s", err, text)
	}
	err = kube.Wait(20*time.Second, os.Stderr).For("the machine is in the same state as before").Until(t.Context(),
		func(context.Context) error {
			after := machineNow(t, before.processes)
			var left []string
			for kind, here := range after.things {
				if more := addedSince(before.things[kind], here); len(more) > 0 {
					left = append(left, fmt.Sprintf("new %s: %v", kind, more))
				}
				if kind == "processes" || kind == "namespaces" || kind == "mounts" {
					continue // other processes may exit during the test, together with their namespaces and mounts
				}
				if less := addedSince(here, before.things[kind]); len(less) > 0 {
					left = append(left, fmt.Sprintf("%s gone: %v", kind, less))
				}
			}

			if len(left) > 0 {
				return fmt.Errorf("%s", lines(left))
			}
			return nil
		})
	if err != nil {
		t.Error(err)
	}
}

// commander returns a command that runs at the top of a repository.
type commander func(ctx context.Context, argv ...string) *exec.Cmd

// mustRun runs a command and returns its output. The test fails if the command does.
func mustRun(t *testing.T, in commander, argv ...string) string {
	t.Helper()
	text, err := in(t.Context(), argv...).CombinedOutput()
	if err != nil {
		t.Errorf("run %s: %v\n%s", strings.Join(argv, " "), err, text)
	}
	return string(text)
}

// checkLastLine checks the output of make quickstart. In every installed shell, its last line must make etcdctl return
// the value that was read back, and the further commands succeed, in any directory.
func checkLastLine(t *testing.T, in commander, output, further string) {
	t.Helper()
	_, rest, found := strings.Cut(output, "read back: ")
	value, _, _ := strings.Cut(rest, "\n")
	if !found || !strings.HasPrefix(value, "agreed on by three members") {
		t.Errorf("make quickstart does not end with the value read back:\n%s", output)
		return
	}

	output = strings.TrimSpace(output)
	line := output[strings.LastIndex(output, "\n")+1:]
	if len(line) > 40 {
		t.Errorf("the last line is not short: %s", line)
	}

	for _, shell := range []string{"sh", "bash", "zsh"} {
		if _, err := exec.LookPath(shell); err != nil && shell == "zsh" {
			t.Log("NOT TESTED: zsh, which is not installed")
			continue
		}
		got := mustRun(t, in, shell, "-c", line+" && cd / && etcdctl get greeting && "+further)
		if !strings.HasPrefix(got, "greeting\n"+value+"\n") {
			t.Errorf("after %q, %s prints %q, want the value %q", line, shell, got, value)
		}
	}
}

// quickstartWithKubeconfig uses the development cluster of the first quickstart like any other cluster.
func quickstartWithKubeconfig(t *testing.T, in commander) {
	const first = ". dist/e2e-quickstart/env && "
	image := imageOf(appVersion(t, "../../.."))

	// The RaftCluster of the first quickstart stands for one of the user's: it is neither adopted nor removed.
	adopt := in(t.Context(), "sh", "-c", first+"make quickstart CLUSTER=e2e-second IMG="+image)
	if text, err := adopt.CombinedOutput(); err == nil || !strings.Contains(string(text), "already has a RaftCluster") {
		t.Errorf("make quickstart beside an existing RaftCluster demo: %v\n%s", err, text)
	}
	mustRun(t, in, "sh", "-c", first+"make quickstart-down CLUSTER=e2e-second && etcdctl get greeting | grep agreed")

	mustRun(t, in, "sh", "-c", first+"kubectl create namespace second")
	text := mustRun(t, in, "sh", "-c",
		first+"make --no-print-directory quickstart CLUSTER=e2e-second NAMESPACE=second IMG="+image)
	checkLastLine(t, in, text, "true")
	mustRun(t, in, "sh", "-c", first+"make quickstart-down CLUSTER=e2e-second")

	left := mustRun(t, in, "sh", "-c", first+"kubectl get -n second raftclusters,pods,pvc,secrets -o name")
	if left != "" {
		t.Errorf("make quickstart-down has left:\n%s", left)
	}
	mustRun(t, in, "sh", "-c", first+"kubectl get -n raftsman-system deployment/raftsman") // the first still needs it
}

// makeTarget runs make in the repository for a cluster with its own name. It ignores KUBECONFIG.
func makeTarget(ctx context.Context, target string) (string, error) {
	cmd := exec.CommandContext(ctx, "make", "--no-print-directory", "-C", "../../..", target, "CLUSTER=e2e-quickstart")
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KUBECONFIG=") })
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// machine is the state in which a cluster could leave traces.
type machine struct {
	processes map[int]process
	things    map[string][]string // by kind
}

type process struct {
	parent  int
	started uint64
	command string
}

// machineNow records the state of the machine. If known is set, it ignores processes that descend from known ones,
// because they are unrelated. An orphan of the cluster is a child of process 1 and therefore counted.
func machineNow(t *testing.T, known map[int]process) machine {
	t.Helper()
	m := machine{processes: processes(t), things: map[string][]string{}}
	counted := m.processes
	if known != nil {
		counted = maps.Clone(m.processes)
		maps.DeleteFunc(counted, func(pid int, _ process) bool { return hasOlderAncestor(m.processes, known, pid) })
	}

	namespaces, mounts := map[string]bool{}, map[string]int{} // one process of each mount namespace
	for pid, p := range counted {
		m.things["processes"] = append(m.things["processes"], fmt.Sprintf("%d since %d: %s", pid, p.started, p.command))
		links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/ns/*", pid)) // empty if the process has just exited
		for _, link := range links {
			if target, err := os.Readlink(link); err == nil {
				namespaces[target] = true
				if strings.HasPrefix(target, "mnt:") {
					mounts[target] = pid
				}
			}
		}
	}

	m.things["namespaces"] = slices.Collect(maps.Keys(namespaces))
	for _, pid := range mounts {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid)) // empty if the process has just exited
		for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
			if fields := strings.Fields(line); len(fields) > 2 {
				m.things["mounts"] = append(m.things["mounts"], strings.Join(fields[2:], " "))
			}
		}
	}

	m.things["control groups"] = directories(t, "/sys/fs/cgroup")
	m.things["state directories"] = directories(t, "/var/lib/raftsman-devcluster")
	m.things["files"], _ = filepath.Glob("../../../dist/e2e-*") // the pattern is valid
	m.things["network links"] = children(t, "/sys/class/net")
	return m
}

// hasOlderAncestor reports whether a process descends from one that existed before, except process 1 and this one.
func hasOlderAncestor(now, known map[int]process, pid int) bool {
	for range 64 {
		p, ok := now[pid]
		if !ok || p.parent <= 1 || p.parent == os.Getpid() {
			return false
		}
		if old, ok := known[p.parent]; ok && old.started == now[p.parent].started {
			return true
		}
		pid = p.parent
	}
	return false
}

func processes(t *testing.T) map[int]process {
	t.Helper()
	running, err := procfs.AllProcs()
	if err != nil {
		t.Fatal(err)
	}

	all := map[int]process{}
	for _, p := range running {
		stat, err := p.Stat()
		if err != nil || stat.PPID == 2 || p.PID == 2 { // it has exited, or is a kernel thread
			continue
		}

		command, _ := p.CmdLine() // empty if it has exited
		all[p.PID] = process{
			parent:  stat.PPID,
			started: stat.Starttime,
			command: stat.Comm + " " + strings.Join(command, " "),
		}
	}

	return all
}

func children(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// directories returns all directories below top, which need not exist.
func directories(t *testing.T, top string) []string {
	t.Helper()
	var all []string

	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			all = append(all, path)
		}
		if os.IsNotExist(err) {
			return nil // removed in the meantime
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return all
}

// addedSince returns the elements of now that are not in before, considering duplicates.
func addedSince(before, now []string) []string {
	count := map[string]int{}
	for _, x := range before {
		count[x]++
	}

	var more []string
	for _, x := range now {
		count[x]--
		if count[x] < 0 {
			more = append(more, x)
		}
	}

	return more
}

func TestNews(t *testing.T) {
	got := addedSince([]string{"a", "b", "b"}, []string{"b", "b", "b", "c"})
	if !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("got %v", got)
	}
}
