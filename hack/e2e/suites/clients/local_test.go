package clients

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/hack/e2e/lib/members"
)

// These tests use `raftsman local` as a store for tests, and resume it from a data directory.

// eightCopies is a second file for the package of the documented Go test.
const eightCopies = `package store_test

import "testing"

func TestCopies(t *testing.T) {
	for range 8 {
		t.Run("copy", TestFirstWriterWins)
	}
}
`

// The documented test passes only on an empty store, so its copies would fail if two of them shared a store.
func TestDocumentedGoTestInParallel(t *testing.T) {
	p := need(t)
	source := t.TempDir()
	bin := t.TempDir()
	temporary := t.TempDir()
	must(t, os.Symlink(p.path(raftsman), filepath.Join(bin, "raftsman")))

	documented, copies := filepath.Join(source, "store_test.go"), filepath.Join(source, "copies_test.go")
	must(t, os.WriteFile(documented, []byte(documentedProgram(t, "go", 1)), 0o600))
	must(t, os.WriteFile(copies, []byte(eightCopies), 0o600))

	cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-v", "-parallel=8",
		"-run=TestCopies", documented, copies)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "TMPDIR="+temporary)
	out, err := cmd.CombinedOutput()
	if passed := strings.Count(string(out), "--- PASS: TestCopies/"); err != nil || passed != 8 {
		t.Errorf("%d copies passed, want 8: %v\n%s", passed, err, out)
	}
	requireEmptyDirectory(t, temporary)
}

// localRun is a running `raftsman local`.
type localRun struct {
	cmd    *exec.Cmd
	stdout io.Closer
	output string // up to the line "ready:"
}

// runLocal starts `raftsman local` on free ports with the given TMPDIR, and waits until it is ready.
func runLocal(t *testing.T, temporary string, args ...string) *localRun {
	t.Helper()
	args = append([]string{"local", "--base-port=0"}, args...)
	cmd := exec.CommandContext(t.Context(), need(t).path(raftsman), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.Env = append(os.Environ(), "TMPDIR="+temporary)
	cmd.Stderr = t.Output()
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test may have waited already

	run := &localRun{cmd: cmd, stdout: stdout}
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		run.output += lines.Text() + "\n"
		if strings.HasPrefix(lines.Text(), "ready: ") {
			return run
		}
	}
	t.Fatalf("raftsman %v ended before it was ready:\n%s", args, run.output)
	return nil
}

// value returns the rest of the output line that begins with name and a colon.
func (r *localRun) value(name string) string {
	_, rest, _ := strings.Cut(r.output, "\n"+name+": ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func (r *localRun) stop(t *testing.T) {
	t.Helper()
	must(t, r.cmd.Process.Signal(os.Interrupt))
	must(t, r.cmd.Wait())
}

// remove sends the request of the live page's Remove button.
func (r *localRun) remove(t *testing.T, name string) {
	t.Helper()
	body := strings.NewReader(fmt.Sprintf(`{"action":"remove","member":%q}`, name))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, r.value("page")+"commands", body)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	must(t, err)
	if response.StatusCode/100 != 2 {
		t.Fatalf("remove %s: %s: %s", name, response.Status, text)
	}
}

func (r *localRun) requireMembers(t *testing.T, want int) {
	t.Helper()
	if got := strings.Count(r.value("endpoints"), "http://"); got != want {
		t.Fatalf("the cluster has %d members, want %d:\n%s", got, want, r.output)
	}
}

func (r *localRun) requireOutput(t *testing.T, want string) {
	t.Helper()
	if !strings.Contains(r.output, want) {
		t.Fatalf("the output does not contain %q:\n%s", want, r.output)
	}
}

func requireEmptyDirectory(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	must(t, err)
	if len(left) > 0 {
		t.Fatalf("%s contains %v, want it empty", dir, left)
	}
}

func TestLocalResumesWithItsSize(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(args ...string) *localRun { return runLocal(t, dir, append(args, "--data-dir="+dir)...) }

	run := start()
	run.requireMembers(t, 3)
	run.remove(t, "m0")
	run.remove(t, "m2")
	run.stop(t)

	run = start()
	run.requireMembers(t, 1)
	run.stop(t)

	run = start("--members=3")
	run.requireMembers(t, 3)
	run.requireOutput(t, "from 1 to 3 members")
	run.stop(t)

	// A member whose directory is deleted has not left the cluster.
	must(t, os.RemoveAll(filepath.Join(dir, "m2")))
	run = start()
	run.requireMembers(t, 2)
	run.requireOutput(t, "the cluster has a member m2 whose data is not in "+dir)
}

// A directory that the user has specified may have been emptied while members that were added by hand still run.
func TestLocalSkipsStartupDelayOnlyForTemporaryData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runLocal(t, dir, "--members=1")
	runLocal(t, dir, "--members=1", "--data-dir="+filepath.Join(dir, "kept"))

	for pattern, want := range map[string]string{"raftsman-local-*": `"duration":"0s"`, "kept": `"duration":"1.5s"`} {
		logs, err := filepath.Glob(filepath.Join(dir, pattern, "m0.log"))
		must(t, err)
		if len(logs) != 1 {
			t.Fatalf("%s has the logs %v, want one", pattern, logs)
		}

		log, err := os.ReadFile(logs[0])
		must(t, err)
		if !strings.Contains(string(log), want) {
			t.Errorf("%s does not contain %s:\n%s", logs[0], want, log)
		}
	}
}

func TestLocalDeletesItsDataAfterTheOutputIsClosed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := runLocal(t, dir, "--members=1")

	must(t, run.stdout.Close())
	run.stop(t)
	requireEmptyDirectory(t, dir)
}

func TestKilledLocalLeavesLittleBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := runLocal(t, dir, "--members=1")

	var pid int
	_, memberLine, _ := strings.Cut(run.output, "m0  pid ")
	_, err := fmt.Sscan(memberLine, &pid)
	must(t, err)

	must(t, run.cmd.Process.Kill())
	members.Wait{Limit: waitLimit}.Require(t, "the member has exited", func(context.Context) error {
		// A container may have no process that reaps orphans, but a zombie has no executable.
		if _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
			return errors.New("it is still running")
		}
		return nil
	})

	var size int64
	must(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	}))
	if limit := int64(5 << 20); size > limit {
		t.Errorf("%d bytes remain, want at most %d", size, limit)
	}
}
