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

// The volumes of the model count the rows of a store (kv.Store.UsedBytes). TestRestoreOntoAnEqualVolume has real ones.

const (
	// bulkyValueBytes is the size of the values on a small volume. With it, a cluster writes its volume several times.
	bulkyValueBytes = 1 << 10
	// A small volume holds this many values. A cluster has five keys, and a write puts three at most.
	minVolumeValues, maxVolumeValues = 16, 28
	// reserveBytes is the part of a volume that a member's data may not use. A member may have purged the values that
	// the first write of a delta replaces, so a restore holds three values more, and a few small rows.
	reserveBytes = 5 * bulkyValueBytes

	// noRoom is a directory for temporary files in which none can be created.
	noRoom = os.DevNull
)

// volumeBytesOf returns the size of the volumes of a seed; 0 is unlimited.
func volumeBytesOf(seed uint64) int64 {
	if seed%2 == 1 {
		return 0
	}
	return int64(minVolumeValues+seed/2%(maxVolumeValues-minVolumeValues+1)) * bulkyValueBytes
}

// fitIntoVolume enlarges the values of a command if volumes are small, and reports whether the cluster accepts it. A
// cluster that lacks room compacts first, as its user would. That frees nothing that is not archived.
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

	fits := func() bool {
		return !slices.ContainsFunc(c.members, func(m *modelMember) bool {
			nodetest.NoError(w.t, m.barrier(w.t.Context()))
			return m.store.UsedBytes()+bytes > w.volumeBytes-reserveBytes
		})
	}

	store := c.leading().store
	if !fits() && store.Compacted() < store.Revision() {
		c.commit(command.Command{Compact: &command.Compaction{Revision: store.Revision()}})
		w.logf("cluster %s is low on space, and has compacted at revision %d", c.cluster, store.Revision())
	}
	return fits()
}

// bulky returns the large value that begins with a letter. It cannot be compressed.
func bulky(letter byte) []byte {
	value := make([]byte, bulkyValueBytes)
	_, _ = rand.NewChaCha8([32]byte{letter}).Read(value) // it never fails
	value[0] = letter
	return value
}

// String leaves out all of the value but its letter.
func (v version) String() string {
	return fmt.Sprintf("{%.1s %d %d %d %d}", v.value, v.create, v.mod, v.number, v.lease)
}

// newLoader returns an empty store on a volume of the world's size. The test fails if the store ever exceeds that, also
// after a fault.
func (w *world) newLoader() *nodetest.MemoryLoader {
	into := nodetest.NewMemoryLoader(w.t)
	into.OnChange = func(c kv.Changes) {
		if used := into.Store.UsedBytes(); w.volumeBytes > 0 && used > w.volumeBytes {
			w.t.Fatalf("at revision %d a restore needs %d bytes, but the cluster ran on a volume of %d",
				c.Revision, used, w.volumeBytes)
		}
	}
	return into
}
