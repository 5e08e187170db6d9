package clients

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"raftsman.dev/api/pki"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/e2e/lib/members"
)

const repository = "../../../.."

func blocksOf(t *testing.T, page string) []docpage.Block {
	t.Helper()
	blocks, err := docpage.Blocks(filepath.Join(repository, page))
	must(t, err)
	return blocks
}

// TestFirstSteps runs the commands of the tutorial in their order. Each must print exactly what the page shows.
func TestFirstSteps(t *testing.T) {
	p := need(t, "etcdctl")
	t.Parallel()
	blocks := blocksOf(t, "docs/get-started/first-steps.md")
	g := startLocal(t, p, blocks[0].Text)

	// The second block puts etcdctl on the PATH.
	setup := exec.CommandContext(t.Context(), "bash", "-ec", blocks[1].Text+"command -v etcdctl")
	setup.Dir = repository
	etcdctl, err := setup.Output()
	must(t, err)

	adapt := strings.NewReplacer(
		"etcdctl --endpoints 127.0.0.1:2379,127.0.0.1:2389,127.0.0.1:2399",
		"ETCDCTL_ENDPOINTS="+strings.Join(addresses(g.members), ",")+" etcdctl",
		"etcdctl watch", "exec etcdctl watch", // so that signals reach it
	)
	prelude := fmt.Sprintf("export PATH=%q:$PATH ETCDCTL_ENDPOINTS=%s\n",
		filepath.Dir(string(etcdctl)), g.members[0].Client)

	for _, block := range blocks[2:] {
		block.Text = prelude + adapt.Replace(block.Text)
		g.awaitOutput(block)
	}
}

// startLocal runs a script that ends with `raftsman local` on free ports, and waits for the members.
func startLocal(t *testing.T, p programs, script string) *group {
	g := reserveGroup(t, raftsman, size)
	script = strings.Replace(strings.TrimSpace(script), "make build\nbin/raftsman", "exec "+p.path(raftsman), 1)
	local := members.NewProcess(t, filepath.Join(g.dir, "local.log"),
		"env", "BROWSER=true", "TMPDIR="+g.dir, "bash", "-ec", fmt.Sprint(script, " --base-port=", g.ports.Base()))
	local.Start()
	t.Cleanup(local.Stop) // after SIGKILL it would not wait for its members

	g.identify()
	return g
}

// awaitOutput runs a block until it has printed its output. A watch is then interrupted; anything else must end.
func (g *group) awaitOutput(block docpage.Block) {
	g.t.Helper()
	log := filepath.Join(g.t.TempDir(), "output")
	process, err := launch.Start(log, "bash", "-ec", block.Text)
	must(g.t, err)
	defer func() { _ = launch.Stop(waitLimit, process) }() // the output decides, not the exit status

	isWatch := strings.Contains(block.Text, "etcdctl watch")
	g.until(block.Heading, func(context.Context) error {
		state, ended := process.State()
		out, err := os.ReadFile(log)
		matches := strings.TrimSpace(string(out)) == strings.TrimSpace(block.Output)
		if err == nil && (!matches || ended == isWatch) {
			err = fmt.Errorf("%s: - page, + output\n%s", state, cmp.Diff(block.Output, string(out)))
		}
		return err
	})
}

func TestConnectFromGo(t *testing.T) {
	runProgram(t, need(t), "go", "go", "run")
}

func TestConnectFromNode(t *testing.T) {
	p := need(t)
	modules, err := nodeModules(t)
	must(t, err)

	runProgram(t, p, "js", "env", "NODE_PATH="+filepath.Join(modules, "node_modules"), "node")
}

func TestConnectFromPython(t *testing.T) {
	p := need(t)
	needPython(t)

	runProgram(t, p, "python", python)
}

// runProgram runs the documented program in a language against members that require certificates.
func runProgram(t *testing.T, p programs, language string, command ...string) {
	t.Parallel()
	g := newGroup(t, raftsman, p)
	g.requireCertificates()
	file := g.writeProgram(language, documentedProgram(t, language, 0), g.members[0].Client)

	cmd := exec.CommandContext(t.Context(), command[0], append(command[1:], file)...)
	cmd.Stderr = os.Stderr
	if out, err := cmd.Output(); err != nil || string(out) != "hello\n" {
		t.Errorf("the program prints %q: %v", out, err)
	}
}

// documentedProgram returns a code block of connect.md, by its index among the blocks in the same language.
func documentedProgram(t *testing.T, language string, index int) string {
	t.Helper()
	blocks := blocksOf(t, "docs/get-started/connect.md")
	blocks = slices.DeleteFunc(blocks, func(b docpage.Block) bool { return b.Language != language })
	if index >= len(blocks) {
		t.Fatalf("the page has only %d programs in %s", len(blocks), language)
	}
	return blocks[index].Text
}

// writeProgram points a documented program at a local address, issues its certificate, and returns its file.
func (g *group) writeProgram(language, text, address string) string {
	dir := g.t.TempDir()
	g.issue(pki.Leaf{CommonName: "root", Client: true}, dir)
	_, port, err := net.SplitHostPort(address)
	must(g.t, err)

	file := filepath.Join(dir, "hello."+language)
	adapt := strings.NewReplacer("demo.default.svc", "localhost", "2379", port, "/certs", dir)
	must(g.t, os.WriteFile(file, []byte(adapt.Replace(text)), 0o600))
	return file
}
