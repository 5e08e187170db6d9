//go:build root

package newcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/nodetest"
)

func TestRootLeavesTheDataOfAnotherUser(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.Stop("a")
	cfg := cluster.Config("a")
	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}
	store := filepath.Join(cfg.DataDir, "store")
	before := nodetest.DescribeDir(t, cfg.DataDir)

	nodetest.NoError(t, os.Chown(store, 65532, 65532))
	_, err := newcluster.FromSurvivor(survivor)
	if !strings.Contains(fmt.Sprint(err), "sudo -u '#65532'") || nodetest.DescribeDir(t, cfg.DataDir) != before {
		t.Fatalf("the error is %v, or the directory has changed", err)
	}

	nodetest.NoError(t, os.Chown(store, 0, 0))
	_, err = newcluster.FromSurvivor(survivor)
	nodetest.NoError(t, err)
}
