//go:build integration

package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// etcdToCheck is a real single-member etcd. Its batch interval is so long that it commits its database only when a
// snapshot is requested.
type etcdToCheck struct {
	*clientv3.Client
	t       *testing.T
	dataDir string
	kill    func()
}

func startEtcdToCheck(t *testing.T) etcdToCheck {
	e := etcdToCheck{t: t, dataDir: t.TempDir()}
	url := "http://" + nodetest.FreeAddress(t)
	e.kill = programs.Start(t, "etcd",
		"--data-dir="+e.dataDir,
		"--listen-client-urls="+url,
		"--advertise-client-urls="+url,
		"--listen-peer-urls=http://"+nodetest.FreeAddress(t),
		"--backend-batch-interval=1h",
		"--log-level=error",
	)

	var err error
	e.Client, err = etcdclient.Config{}.Dial(url)
	nodetest.NoError(t, err)
	t.Cleanup(func() { e.Close() })
	e.put("k") // waits until etcd is serving
	return e
}

func (e etcdToCheck) put(key string) {
	nodetest.Expect(e.t, nil)(e.Put(nodetest.Context(e.t), key, "v"))
}

// snapshot saves a snapshot, and returns its path.
func (e etcdToCheck) snapshot() string {
	snapshot, err := e.SnapshotWithVersion(nodetest.Context(e.t))
	nodetest.NoError(e.t, err)
	defer snapshot.Snapshot.Close()
	content, err := io.ReadAll(snapshot.Snapshot)
	nodetest.NoError(e.t, err)

	path := filepath.Join(e.t.TempDir(), "snapshot.db")
	nodetest.WriteFile(e.t, path, content)
	return path
}

// The outcomes that wantCheck can expect.
const (
	checkPasses = true
	checkFails  = false
)

// wantCheck runs `raftsman check-conversion` on path. It checks that the command succeeds if and only if passes is set,
// and that its output or error contains want.
func (e etcdToCheck) wantCheck(path string, passes bool, want string) {
	e.t.Helper()
	out, err := execute(e.t.Context(), "raftsman check-conversion "+path)
	if err != nil {
		out += err.Error()
	}
	if (err == nil) != passes {
		e.t.Errorf("check-conversion: error = %v, want success = %t; output:\n%s", err, passes, out)
	}
	if !strings.Contains(out, want) {
		e.t.Errorf("check-conversion: output:\n%s\nwant it to contain %q", out, want)
	}
}

// `raftsman check-conversion` reports whether Raftsman could take over etcd's data. It must reject a key that exceeds
// Raftsman's limit of 8 KiB, and a cluster with a learner.
func TestCheckConversionOfASnapshot(t *testing.T) {
	e := startEtcdToCheck(t)
	e.wantCheck(e.snapshot()+" --data-dir "+e.dataDir, checkPasses, "no problem found")

	longKey := strings.Repeat("k", 9000)
	e.put(longKey)
	e.wantCheck(e.snapshot(), checkFails, "exceeds fixed limits")

	// After its deletion, the long key remains only in the history, which causes just a warning.
	nodetest.Expect(t, nil)(e.Delete(nodetest.Context(t), longKey))
	e.wantCheck(e.snapshot(), checkPasses, "cannot be imported with its history")

	nodetest.Expect(t, nil)(e.MemberAddAsLearner(nodetest.Context(t), []string{"http://127.0.0.1:1"}))
	e.wantCheck(e.snapshot(), checkFails, "is a learner")
}

func TestCheckConversionOfADataDirectory(t *testing.T) {
	// A directory whose database has all writes passes once etcd has stopped, and is not modified.
	flushed := startEtcdToCheck(t)
	flushed.snapshot()
	flushed.wantCheck(flushed.dataDir, checkFails, "a running etcd")
	flushed.kill()

	before := nodetest.DescribeDir(t, flushed.dataDir)
	flushed.wantCheck(flushed.dataDir, checkPasses, "no problem found")
	if after := nodetest.DescribeDir(t, flushed.dataDir); after != before {
		t.Errorf("the directory is now:\n%s\nwant it unchanged:\n%s", after, before)
	}

	// A directory with a write that has not reached the database fails.
	behind := startEtcdToCheck(t)
	behind.snapshot()
	behind.put("only in the log")
	behind.kill()
	behind.wantCheck(behind.dataDir, checkFails, "only in its log")
}
