//go:build integration

package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// TestRevertOnEtcd runs the shared revert test cases against a real etcd.
func TestRevertOnEtcd(t *testing.T) {
	url := "http://" + nodetest.FreeAddress(t)
	programs.Start(t, "etcd",
		"--data-dir="+t.TempDir(),
		"--listen-client-urls="+url,
		"--advertise-client-urls="+url,
		"--listen-peer-urls=http://"+nodetest.FreeAddress(t),
		"--log-level=error",
	)

	client, err := etcdclient.Config{}.Dial(url)
	nodetest.NoError(t, err)
	defer client.Close()
	nodetest.Expect(t, nil)(client.Put(nodetest.Context(t), "k", "v")) // waits until etcd is serving

	runRevertCases(t, client.ActiveConnection())
	revertStore{T: t, conn: client.ActiveConnection()}.requireNoTimes("etcd and Raftsman 0.2 do not record them")
}

// envMeasured is the environment variable that passes a command line to a child process of TestRevertOfManyKeys.
const envMeasured = "RAFTSMAN_TEST_MEASURED"

// Reverting 100,000 keys must take at most a minute and 100 MiB. The keys are followed by 120 values of 1 MiB each,
// which would exceed the memory limit if pages were limited only by their number of keys. Each command runs in a child
// process, so that its peak memory can be measured.
func TestRevertOfManyKeys(t *testing.T) {
	nodetest.SkipUnderRace(t)
	if line := os.Getenv(envMeasured); line != "" {
		runMeasured(t, line)
		return
	}

	cluster := nodetest.StartCluster(t, nil, "a")
	s := revertStore{T: t, conn: cluster.Dial("a")}
	s.fill("p/a", 100_000, string(nodetest.Incompressible(256)))
	good := s.fill("p/b", 120, strings.Repeat("v", 1<<20))
	s.deleteAll()

	line := "raftsman revert --prefix p/ --endpoints " + cluster.Member("a").ClientAddress()
	for _, run := range []struct{ flags, want string }{
		{"", "deleted 100120 keys"},
		{fmt.Sprint(" -y --to-revision ", good), "Reverted 100120 keys, skipped 0."},
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), envMeasured+"="+line+run.flags)
		out, err := child.CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Errorf("revert%s: child process error = %v, want nil", run.flags, err)
		}
		if !strings.Contains(string(out), run.want) {
			t.Errorf("revert%s: the output logged above does not contain %q", run.flags, run.want)
		}
	}
}

// runMeasured runs a command line, and checks this process's peak memory. execute enforces the one-minute limit.
func runMeasured(t *testing.T, line string) {
	began := time.Now()
	out, err := execute(t.Context(), line)
	nodetest.NoError(t, err)

	status, err := os.ReadFile("/proc/self/status")
	nodetest.NoError(t, err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	nodetest.Expect(t, nil)(fmt.Sscan(peak, &kib))

	t.Logf("%stook %v and %d MiB", out, time.Since(began), kib>>10)
	if kib > 100<<10 {
		t.Errorf("peak memory = %d MiB, want at most 100 MiB", kib>>10)
	}
}
