package node

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/go-logr/logr/testr"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/node/server/etcdapi"
)

// envMember is the environment variable with the data directory for TestMemberProcess, which runs in a process of its own.
const envMember = "RAFTSMAN_TEST_MEMBER"

// processMemory is Go's memory limit of such a process. processQuota is the part of it for the requests and responses
// of clients.
const (
	processMemory = 256 << 20
	processQuota  = 48 << 20
)

// process is a member in a process of its own. addresses are those of its client, peer, metrics and admin ports.
type process struct {
	pid       int
	addresses [4]string
}

// TestMemberProcess is not a test, but the process that memberProcess starts. It runs a member until its standard input ends.
func TestMemberProcess(t *testing.T) {
	dir := os.Getenv(envMember)
	if dir == "" {
		t.Skip("only other tests start it")
	}
	m, err := Start(Config{
		Name: "a", DataDir: dir, Bootstrap: true, Log: testr.New(t),
		Limits:       etcdapi.Limits{QuotaBytes: processQuota},
		ListenClient: "127.0.0.1:0", ListenPeer: "127.0.0.1:0", ListenMetrics: "127.0.0.1:0", ListenAdmin: "127.0.0.1:0",
	})
	if err != nil {
		t.Fatal(err)
	}
	p := m.ports
	addresses := [4]string{p.Client.Addr().String(), p.Peer.Addr().String(), p.Metrics.Addr().String(), p.Admin.Addr().String()}
	if err := json.NewEncoder(os.Stdout).Encode(addresses); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	select {
	case err := <-m.Failed():
		t.Error(err)
	case <-ended:
	}
	if err := m.Stop(context.Background()); err != nil {
		t.Error(err)
	}
}

// memberProcess starts a cluster of one member in a separate process, with a limit that the shell command sets. At
// the end of the test the process must still run, and must end without an error.
func memberProcess(t *testing.T, limit string) process {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", limit+` && exec "$0" "$@"`, os.Args[0], "-test.run=^TestMemberProcess$", "-test.v")
	cmd.Env = append(os.Environ(), envMember+"="+t.TempDir(), fmt.Sprintf("GOMEMLIMIT=%d", processMemory))
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := process{pid: cmd.Process.Pid} // the shell replaces itself with the member
	var output strings.Builder
	lines := bufio.NewScanner(out)
	for p.addresses[0] == "" && lines.Scan() {
		fmt.Fprintln(&output, lines.Text())
		_ = json.Unmarshal(lines.Bytes(), &p.addresses) // other lines are log messages
	}
	rest := make(chan struct{})
	go func() {
		defer close(rest)
		for lines.Scan() {
			fmt.Fprintln(&output, lines.Text())
		}
	}()
	t.Cleanup(func() {
		in.Close()
		<-rest
		if err := cmd.Wait(); err != nil {
			t.Errorf("the member's process: %v", err)
		}
		if t.Failed() {
			t.Log(output.String())
		}
	})
	if p.addresses[0] == "" {
		t.Fatal("the member has not started")
	}
	return p
}

// dial connects to the member.
func (p process) dial(t *testing.T, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	c, err := grpc.NewClient(p.addresses[0], append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// peakMemory returns the peak resident memory of the process, in bytes.
func (p process) peakMemory(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
	if err != nil {
		t.Skip("the peak memory is available only on Linux: ", err)
	}
	_, after, _ := strings.Cut(string(text), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(after, &kib); err != nil {
		t.Fatalf("VmHWM of process %d: %v", p.pid, err)
	}
	return kib << 10
}
