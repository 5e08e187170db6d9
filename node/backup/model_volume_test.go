package backup_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.
//
// It checks that a restore fits on a volume of the size that the cluster ran on. The simulated volumes count the size
// of the store's rows (kv.Store.UsedBytes). TestRestoreOntoAnEqualVolume checks the same with real volumes.

const (
	// bulkyValueBytes is the value size in worlds with small volumes. It is large enough that a cluster's total writes
	// are several times its volume size.
	bulkyValueBytes = 1 << 10
	// A small volume holds this many values. A cluster has five keys, and each write puts at most three.
	minVolumeValues, maxVolumeValues = 16, 28
	// reserveBytes is the part of a volume that a member's data must leave free. A restore can need three more values
	// and a few small rows, because the member may already have purged the values that a delta's first write replaces.
	reserveBytes = 5 * bulkyValueBytes

	// noRoom is a scratch directory in which no file can be created. It proves that a restore needs no temporary files.
	noRoom = os.DevNull
)

// volumeBytesOf returns the volume size for the seed, or 0 for no limit. Odd seeds have no limit, and even seeds cycle
// through all sizes from minVolumeValues to maxVolumeValues.
func volumeBytesOf(seed uint64) int64 {
	if seed%2 == 1 {
		return 0
	}
	return int64(minVolumeValues+seed/2%(maxVolumeValues-minVolumeValues+1)) * bulkyValueBytes
}

// fitIntoVolume enlarges the command's values if volumes are small, and reports whether the command fits. If the
// cluster is low on space, it is compacted first, as a user would do. Compaction does not free history that has not
// been archived.
func (w *world) fitIntoVolume(c *modelCluster, cmd *command.Command) bool {
	if w.volumeBytes == 0 {
		return true
	}

	var bytes int64
	for _, op := range cmd.Txn.Success {
		if op.Put != nil {
			op.Put.Value = bulky(op.Put.Value[0])
			bytes += bulkyValueBytes
		}
	}

	// The command fits if every member, after catching up, would still have its reserve free.
	fits := func() bool {
		return !slices.ContainsFunc(c.members, func(m *modelMember) bool {
			nodetest.NoError(w.t, m.barrier(w.t.Context()))
			return m.store.UsedBytes()+bytes > w.volumeBytes-reserveBytes
		})
	}

	store := c.caughtUpLeader().store
	if !fits() && store.Compacted() < store.Revision() {
		c.commit(command.Command{Compact: &command.Compaction{Revision: store.Revision()}})
		w.logf("cluster %s is low on space, and has compacted at revision %d", c.cluster, store.Revision())
	}
	return fits()
}

// bulky returns a large, incompressible value that starts with letter.
func bulky(letter byte) []byte {
	value := make([]byte, bulkyValueBytes)
	_, _ = rand.NewChaCha8([32]byte{letter}).Read(value) // it never fails
	value[0] = letter
	return value
}

// String prints only the first letter of the value.
func (v version) String() string {
	return fmt.Sprintf("{%.1s %d %d %d %d}", v.value, v.create, v.mod, v.number, v.lease)
}

// newLoader returns an empty store to restore into. The test fails if the store ever exceeds the world's volume size,
// even after a fault.
func (w *world) newLoader() *nodetest.MemoryLoader {
	into := nodetest.NewMemoryLoader(w.t)
	into.OnChange = func(c kv.Changes) {
		if used := into.Store.UsedBytes(); w.volumeBytes > 0 && used > w.volumeBytes {
			w.t.Fatalf("at revision %d the restore uses %d bytes, want at most the volume size %d",
				c.Revision, used, w.volumeBytes)
		}
	}
	return into
}
