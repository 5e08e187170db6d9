package integration

import (
	"os"
	"path/filepath"
	"testing"

	"raftsman.dev/node/config"
	"raftsman.dev/node/nodetest"
)

// A leader that stops transfers its leadership first, and the cluster accepts writes afterwards.
func TestStopTransfersLeadership(t *testing.T) { inVirtualTime(t, testStopTransfersLeadership) }

func testStopTransfersLeadership(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	old := cluster.Leader()
	term := cluster.Status(old).Term

	cluster.Stop(old)
	next := cluster.Leader()
	if got := cluster.Status(next).Term; got != term+1 {
		t.Errorf("term of the next leader = %d, want %d after a single transfer", got, term+1)
	}

	nodetest.Put(t, cluster.KV(next), "k", "v")
}

// If the store's disk fails, the member stops and reports the reason. Stopping must not hang.
func TestStoreFailureStopsMember(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig("a")
	cfg.InitialCluster = config.Alone(cfg.Name)
	m := cluster.Start(cfg)
	nodetest.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "member", "store")))

	nodetest.Put(t, cluster.KV("a"), "k", "v")
	go func() { _ = m.Disk.Store.Flush() }() // it may never return: Pebble retries forever
	err := nodetest.AwaitFailure(t, m)
	checkErrorContains(t, "member with a failed disk", err, "store")
}
