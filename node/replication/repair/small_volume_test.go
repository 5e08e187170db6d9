//go:build root

package repair_test

import (
	"fmt"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// TestRepairOnAFullVolume: the store takes more than half of the volume, so the damaged one must go first.
func TestRepairOnAFullVolume(t *testing.T) {
	const (
		volumeMiB  = 64
		values     = 136
		valueBytes = 256 << 10
	)
	volume := nodetest.MountVolume(t, volumeMiB)
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.KeepEntries = 10
		cfg.SegmentBytes = 1 << 20
		if cfg.Name == "c" {
			cfg.DataDir = volume.Dir
		}
	}, "a", "b", "c")

	client := cluster.KV("a")
	nodetest.Put(t, client, "c", valueOf("c"))
	for i := range values {
		nodetest.Put(t, client, fmt.Sprint("k", i), string(nodetest.Incompressible(valueBytes)))
	}
	cluster.AwaitEqual()
	damage(t, cluster, "c")
	restart(cluster, "a", "b", "c")

	wantListFails(t, cluster.KV("c"))
	restart(cluster, awaitDecision(t, cluster))
	if nodetest.Get(t, cluster.KV("c"), "c") != valueOf("c") {
		t.Error("c has another value")
	}
}
