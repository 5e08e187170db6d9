package guides

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

const (
	// downloadsVariable names the directory of download.sh, and enables the tests.
	downloadsVariable = "RAFTSMAN_GUIDES"

	waitLimit = time.Minute
	// commandLimit allows for `make test` with empty caches.
	commandLimit = 20 * time.Minute
)

// sandbox is a running sandbox.sh, with one terminal: its scripts share their directory and their exported variables.
type sandbox struct {
	t    *testing.T
	dir  string
	pid  int // of its process 1
	user string
}

func skipUnlessEnabled(t *testing.T) {
	if os.Getenv(downloadsVariable) == "" {
		t.Skip("NOT TESTED: run make test-guides as root")
	}
}

// newSandbox starts a sandbox whose process 1 only collects orphans.
func newSandbox(t *testing.T) sandbox {
	return bootSandbox(t, "bash", "-c", "sleep infinity & wait")
}

// bootSandbox starts a sandbox with a command as its process 1. The end of the test removes it.
func bootSandbox(t *testing.T, command ...string) sandbox {
	t.Helper()
	skipUnlessEnabled(t)

	dir := t.TempDir()
	var output strings.Builder
	cmd := exec.Command("./sandbox.sh", append([]string{dir, os.Getenv(downloadsVariable)}, command...)...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	nodetest.NoError(t, cmd.Start())

	running, end := context.WithCancelCause(context.Background())
	go func() {
		err := cmd.Wait()
		end(fmt.Errorf("the sandbox has ended (%v): %s", err, &output))
	}()

	s := sandbox{t: t, dir: dir, user: "root"}
	start := members.Wait{Limit: waitLimit, Abort: func() error { return context.Cause(running) }}
	start.Require(t, "the sandbox runs", func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(dir, "pid"))
		if err != nil {
			return err
		}
		s.pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
		return err
	})

	t.Cleanup(func() {
		if running.Err() != nil {
			t.Error(context.Cause(running))
			return
		}
		nodetest.NoError(t, syscall.Kill(s.pid, syscall.SIGKILL))
		<-running.Done()
	})
	return s
}

// terminal precedes each script. It continues where the previous script has ended.
const terminal = `set -eo pipefail
[ ! -e ~/.terminal ] || . ~/.terminal
trap '{ export -p; echo "cd $PWD"; } > ~/.terminal' EXIT
`

// try runs a script, and returns its standard output. The error contains both outputs.
func (s sandbox) try(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "./enter.sh", s.dir, s.user, "-c", terminal+script)
	cmd.Stderr = &stderr
	cmd.WaitDelay = 5 * time.Second

	stdout, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s\nfails with %w:\n%s%s", script, err, stdout, &stderr)
	}
	return string(stdout), err
}

// run runs a script that must succeed, and returns its standard output.
func (s sandbox) run(script string) string {
	s.t.Helper()
	out, err := s.try(s.t.Context(), script)
	nodetest.NoError(s.t, err)
	return out
}

// await repeats a script until it prints a text, whatever its exit status.
func (s sandbox) await(script, want string) {
	s.t.Helper()
	wait := members.Wait{Limit: waitLimit, Interval: 200 * time.Millisecond}
	wait.Require(s.t, fmt.Sprintf("%s prints %q", script, want), func(ctx context.Context) error {
		if out, _ := s.try(ctx, "exec 2>&1\n"+script); !strings.Contains(out, want) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

// follow runs a block of a page once. Its output must end with the text that the page shows.
func (s sandbox) follow(block docpage.Block) {
	s.t.Helper()
	began := time.Now()
	if out := s.run(block.Text); !strings.HasSuffix(out, block.Output) {
		s.t.Fatalf("%sprints:\n%sbut the page shows:\n%s", block.Text, out, block.Output)
	}
	s.t.Logf("%s (%v)", block.Heading, time.Since(began).Round(time.Second))
}

// path returns where this machine finds a file of the sandbox.
func (s sandbox) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", s.pid, name) }

// connect links sandboxes to a bridge in the first of them, under these host names.
func connect(machines []sandbox, hosts ...string) {
	hub := machines[0]
	hub.run("ip link add hub up type bridge")

	for i, s := range machines {
		// Only this machine knows both process IDs, but it may lack the program ip.
		link := fmt.Sprintf("link add eth0 netns %d type veth peer name port%d netns %d", s.pid, i, hub.pid)
		args := append([]string{"--mount", "--net", "--target", fmt.Sprint(hub.pid), "ip"}, strings.Fields(link)...)
		if out, err := exec.Command("nsenter", args...).CombinedOutput(); err != nil {
			s.t.Fatalf("ip %s: %v\n%s", link, err, out)
		}

		hub.run(fmt.Sprintf("ip link set port%d master hub up", i))
		s.run(fmt.Sprintf("ip address add 192.0.2.%d/24 dev eth0 && ip link set eth0 up", i+1))
		for _, other := range machines {
			other.run(fmt.Sprintf("echo 192.0.2.%d %s >> /etc/hosts", i+1, hosts[i]))
		}
	}
}

// page has the commands of a page that have not run yet.
type page struct {
	t      *testing.T
	blocks []docpage.Block
}

// openPage reads the blocks of commands in a page. The test fails if it leaves any out.
func openPage(t *testing.T, name string) *page {
	t.Helper()
	blocks, err := docpage.Blocks(filepath.Join("../../../..", name))
	nodetest.NoError(t, err)

	p := &page{t: t}
	for _, block := range blocks {
		if block.Language != "yaml" {
			p.blocks = append(p.blocks, block)
		}
	}

	t.Cleanup(func() {
		if len(p.blocks) > 0 && !t.Failed() {
			t.Errorf("the commands of %s from %q on have not run", name, p.blocks[0].Heading)
		}
	})
	return p
}

// keep leaves only the blocks whose heading satisfies a condition, for a page that several tests share.
func (p *page) keep(wanted func(heading string) bool) {
	p.blocks = slices.DeleteFunc(p.blocks, func(block docpage.Block) bool { return !wanted(block.Heading) })
}

// keepChapter leaves only the blocks below a heading of level two, including its subsections.
func (p *page) keepChapter(chapter string) {
	p.blocks = slices.DeleteFunc(p.blocks, func(block docpage.Block) bool { return block.Chapter != chapter })
}

// next returns the next block, which must be in the section with this heading.
func (p *page) next(heading string) docpage.Block {
	p.t.Helper()
	if len(p.blocks) == 0 || p.blocks[0].Heading != heading {
		p.t.Fatalf("the next commands are not in the section %q: %+v", heading, p.blocks)
	}

	block := p.blocks[0]
	p.blocks = p.blocks[1:]
	return block
}
