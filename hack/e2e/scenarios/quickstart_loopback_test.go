package scenarios

import (
	"context"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/hack/e2e/lib/kube"
)

// TestQuickstartWithoutRoot runs make quickstart as a user without rights: with its usual port in use, a second time,
// and after its processes were killed. Then make quickstart-down must leave nothing.
func TestQuickstartWithoutRoot(t *testing.T) {
	repo, user := unprivilegedClone(t)
	t.Cleanup(func() { _ = user(context.Background(), "make", "quickstart-down").Run() }) // for a test that fails early

	// An error means that another process uses the port, which serves the test equally well.
	if l, err := net.Listen("tcp", "127.0.0.1:12379"); err == nil {
		defer l.Close()
	}

	text := mustRun(t, user, "make", "quickstart")
	if !strings.Contains(text, "ports 12379 to 12402 is in use") || !strings.Contains(text, "To try the operator") {
		t.Fatalf("make quickstart does not report the port in use, or how to get the operator:\n%s", text)
	}
	checkLastLine(t, user, text, "etcdctl put kept yes")

	t.Log("a second run, in a shell that has sourced the file of the first")
	text = mustRun(t, user, "sh", "-c", ". dist/raftsman/env && make quickstart")
	checkLastLine(t, user, text, "etcdctl get kept | grep yes")

	t.Log("a run after a crash")
	for _, pid := range loopbackProcesses(t, repo, 4) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the members may have exited with their parent
	}
	text = mustRun(t, user, "make", "quickstart")
	checkLastLine(t, user, text, "etcdctl get kept | grep yes")
	loopbackProcesses(t, repo, 4)

	mustRun(t, user, "make", "quickstart-down")
	loopbackProcesses(t, repo, 0)
	if left := children(t, filepath.Join(repo, "dist")); len(left) > 0 {
		t.Errorf("make quickstart-down has left %v in dist", left)
	}
}

// unprivilegedClone copies what the quickstart needs into a new directory, and returns commands that run there: as the
// user nobody if this is root. That user has no Go caches, so the programs are built here, and its go does nothing.
func unprivilegedClone(t *testing.T) (string, commander) {
	t.Helper()
	repo, err := os.MkdirTemp("", "raftsman-quickstart-") // only this user can enter the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(repo) })
	at := func(path string) string { return filepath.Join(repo, path) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	makefile, err := os.ReadFile("../../../Makefile")
	must(err)
	must(os.WriteFile(at("Makefile"), makefile, 0o644))
	must(os.CopyFS(at("hack/scripts"), os.DirFS("../../scripts")))
	must(os.CopyFS(at("charts/raftsman"), os.DirFS("../../../charts/raftsman")))
	must(kube.Build(t.Context(), "../../..", "./cmd/raftsman", at("bin/raftsman")))
	must(kube.Build(t.Context(), "../../devcluster/programs", "go.etcd.io/etcd/etcdctl/v3", at("bin/etcdctl")))
	must(os.Mkdir(at("path"), 0o755))
	must(os.WriteFile(at("path/go"), []byte("#!/bin/sh\n"), 0o755))

	var credential *syscall.Credential
	if os.Geteuid() == 0 {
		const nobody = 65534
		credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		must(filepath.WalkDir(repo, func(path string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			return os.Chown(path, nobody, nobody)
		}))
	}

	return repo, func(ctx context.Context, argv ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Dir = repo
		cmd.Env = []string{"HOME=" + repo, "PATH=" + at("path") + ":" + os.Getenv("PATH")}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
		return cmd
	}
}

// loopbackProcesses returns the processes that use data in repo. It checks their number, and that none runs as root.
func loopbackProcesses(t *testing.T, repo string, want int) []int {
	t.Helper()
	list, err := exec.Command("ps", "-A", "-ww", "-o", "pid=", "-o", "uid=", "-o", "args=").Output()
	if err != nil {
		t.Fatalf("ps: %v", err)
	}

	var pids []int
	pattern := regexp.MustCompile(`(?m)^ *(\d+) +(\d+) .*` + filepath.Base(repo) + `/dist/.*$`)
	for _, match := range pattern.FindAllStringSubmatch(string(list), -1) {
		pid, err := strconv.Atoi(match[1])
		if err != nil || match[2] == "0" {
			t.Fatalf("not a process of an unprivileged user: %s", match[0])
		}
		pids = append(pids, pid)
	}

	if len(pids) != want {
		t.Fatalf("the quickstart has the processes %v, want %d", pids, want)
	}
	return pids
}
