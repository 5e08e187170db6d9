//go:build root

package integration

import (
	"fmt"
	"testing"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// These tests check that a member can replace its damaged store although its volume has no room for a second store. A
// member finds the damage when a read hits it, stops, and receives a new store from a peer after its restart.
//
// damageStore (in repair_test.go) damages the value of the key that is named after the member. checkListFails reads all
// keys, and thereby makes the member notice the damage.

// startOnFullVolumes starts three members. The named members run on small volumes, more than half of which their stores
// use.
func startOnFullVolumes(t *testing.T, names ...string) *nodetest.Cluster {
	t.Helper()
	const (
		volumeMiB  = 64
		values     = 136 // 34 MiB in total
		valueBytes = 256 << 10
	)
	volumes := map[string]nodetest.Volume{}
	for _, name := range names {
		volumes[name] = nodetest.MountVolume(t, volumeMiB)
	}

	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.KeepEntries = 10
		cfg.SegmentBytes = 1 << 20
		if volume, ok := volumes[cfg.Name]; ok {
			cfg.DataDir = volume.Dir
		}
	}, "a", "b", "c")

	client := cluster.KV("a")
	for _, name := range names {
		nodetest.Put(t, client, name, repairValue(name))
	}
	for i := range values {
		nodetest.Put(t, client, fmt.Sprint("k", i), string(nodetest.Incompressible(valueBytes)))
	}
	cluster.AwaitEqual()
	return cluster
}

// The volume has no room for two stores, so the member must delete its damaged store before it receives a new one.
func TestRepairOnAFullVolume(t *testing.T) {
	t.Parallel()
	cluster := startOnFullVolumes(t, "c")
	damageStore(t, cluster, "c")
	restartAll(cluster, "a", "b", "c")

	checkListFails(t, cluster.KV("c"))
	restartAll(cluster, awaitMemberStoppingForRepair(t, cluster))
	if nodetest.Get(t, cluster.KV("c"), "c") != repairValue("c") {
		t.Error("the value of c after the repair differs from the value that was written")
	}
}

// Only one member of three is intact, and the other two have no room for a second store.
func TestTwoRepairsOnFullVolumes(t *testing.T) {
	t.Parallel()
	cluster := startOnFullVolumes(t, "b", "c")
	damageStore(t, cluster, "b", "c")
	restartAll(cluster, "a", "b", "c")

	checkListFails(t, cluster.KV("b"))
	checkListFails(t, cluster.KV("c"))
	for range 2 {
		restartAll(cluster, awaitMemberStoppingForRepair(t, cluster))
	}

	for _, name := range []string{"b", "c"} {
		if nodetest.Get(t, cluster.KV(name), name) != repairValue(name) {
			t.Errorf("the value of %s after the repair differs from the value that was written", name)
		}
	}
}
