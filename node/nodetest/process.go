package nodetest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/go-logr/logr/funcr"
	"google.golang.org/grpc"

	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/config/memorylimit"
)

// ProcessMemory is the memory limit of a Process, in bytes. The member sizes its caches and configures its garbage
// collector as it would in a container with this limit.
const ProcessMemory = 256 << 20

// envDataDir is the environment variable that makes Main run a member on this data directory.
const envDataDir = "RAFTSMAN_TEST_MEMBER"

// Process is a single-member cluster in a child process, for tests that measure memory or set resource limits. The
// child is the test binary itself, so the test package needs
//
//	func TestMain(m *testing.M) { nodetest.Main(m) }
type Process struct {
	ClientAddress  string
	PeerAddress    string
	MetricsAddress string
	AdminAddress   string

	t   testing.TB
	pid int
}

// Main runs the tests or, in a child process that StartProcess has started, a member. It does not return.
func Main(m *testing.M) {
	dir := os.Getenv(envDataDir)
	if dir == "" {
		os.Exit(m.Run())
	}

	if err := runMember(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// runMember starts a member, prints its addresses as JSON, and runs it until standard input is closed.
func runMember(dir string) error {
	cfg := node.Config{
		Name:           "a",
		DataDir:        dir,
		InitialCluster: config.Alone("a"),
		ListenClient:   "127.0.0.1:0",
		ListenPeer:     "127.0.0.1:0",
		ListenMetrics:  "127.0.0.1:0",
		ListenAdmin:    "127.0.0.1:0",
		Log:            funcr.New(func(_, line string) { fmt.Fprintln(os.Stderr, line) }, funcr.Options{}),
	}
	memorylimit.InControlGroup(ProcessMemory).Apply()
	cfg.Sizes = config.SizesFor(ProcessMemory)
	m, err := node.Start(cfg)
	if err != nil {
		return err
	}

	err = json.NewEncoder(os.Stdout).Encode(Process{
		ClientAddress:  m.ClientAddress(),
		PeerAddress:    m.PeerAddress(),
		MetricsAddress: m.MetricsAddress(),
		AdminAddress:   m.AdminAddress(),
	})
	if err != nil {
		return errors.Join(err, m.Stop(context.Background()))
	}

	inputEnded := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		inputEnded <- err
	}()
	select {
	case err = <-m.Failed():
	case err = <-inputEnded:
	}
	return errors.Join(err, m.Stop(context.Background()))
}

// StartProcess starts a Process. The shell commands in setup, such as "ulimit -n 256", run in the child first. The test
// fails if the member exits with an error, either during the test or when it is stopped at the end.
func StartProcess(t testing.TB, setup ...string) *Process {
	t.Helper()
	var script string
	for _, command := range setup {
		script += command + " && "
	}

	// The shell replaces itself with the member. If TestMain does not call Main, the child runs no tests and exits.
	cmd := exec.Command("/bin/sh", "-c", script+`exec "$0" "$@"`, os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), envDataDir+"="+t.TempDir())
	var log strings.Builder
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	NoError(t, err)

	NoError(t, cmd.Start())
	t.Cleanup(func() {
		stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the member's process: %v", err)
		}
		if t.Failed() {
			t.Log(log.String())
		}
	})

	p := &Process{t: t, pid: cmd.Process.Pid}
	if err := json.NewDecoder(stdout).Decode(p); err != nil {
		t.Fatalf("the member has not started; does TestMain call nodetest.Main? %v", err)
	}
	return p
}

// Dial returns a new connection to the client port.
func (p *Process) Dial(options ...grpc.DialOption) *grpc.ClientConn {
	p.t.Helper()
	conn, err := grpc.NewClient(p.ClientAddress, append(options, withTLS(nil))...)
	NoError(p.t, err)

	p.t.Cleanup(func() { conn.Close() })
	return conn
}

// PeakMemory returns the peak resident memory of the process, in bytes. It skips the test unless it runs on Linux.
func (p *Process) PeakMemory() int {
	p.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
	if err != nil {
		p.t.Skip("NOT TESTED: the peak memory is available only on Linux:", err)
	}

	_, value, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(value, &kib); err != nil {
		p.t.Fatalf("VmHWM of process %d: %v", p.pid, err)
	}
	return kib << 10
}

// CheckPeakMemory checks that the process has never exceeded ProcessMemory.
func (p *Process) CheckPeakMemory() {
	p.t.Helper()
	if peak := p.PeakMemory(); peak > ProcessMemory {
		p.t.Errorf("peak memory of the member = %d MiB, want at most %d MiB", peak>>20, ProcessMemory>>20)
	}
}
