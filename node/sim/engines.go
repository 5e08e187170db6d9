package sim

import (
	"bytes"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// backend is the storage backend of one store: what survives the process. The store uses the simulated disk of the
// deterministic in-memory engine or, with FaultPlan.Pebble, the file system of a real Pebble. Faults of the disk have
// no effect on Pebble.
type backend struct {
	*memory.Disk
	pebble *pebblefs.MemFS
}

func newBackend() backend { return backend{memory.New(), pebblefs.NewCrashableMem()} }

// exportChunkBytes is the size of a snapshot chunk. It is small, so that a snapshot has many chunks and can be resumed.
const exportChunkBytes = 512

// valueSeparationThreshold is the smallest value that is stored in a separate row. About half of the values are that
// large.
const valueSeparationThreshold = 5

// partialBatchBytes is so small that each key of a large deletion is a partial batch.
const partialBatchBytes = 1

// options returns the options that open the store.
func (b backend) options(pebble bool) kv.Options {
	o := kv.Options{
		CacheSlots:               64,
		ValueSeparationThreshold: valueSeparationThreshold,
		RegionKeys:               2, // so that they are split and merged
		PartialBatchBytes:        partialBatchBytes,
		ExportChunkBytes:         exportChunkBytes,
		Versions:                 version.Range{Lowest: version.First, Highest: nextVersion},
	}
	if pebble {
		o.FS = b.pebble
		o.MemTableBytes = 256 << 10
		o.BlockCacheBytes = 1 << 20
	} else {
		o.Engine, o.Hash = b.Disk, memory.Hash
	}
	return o
}

// flushSometimes makes some of the pending data durable now and then. Pebble decides about this itself.
func (b backend) flushSometimes(w *World) {
	if w.rng.IntN(64) == 0 {
		b.FlushSome(w.rng)
	}
}

// crash returns the backend as it is found after a power loss at this moment. The dying process keeps the old one.
func (b backend) crash(w *World) backend {
	return backend{b.Disk.Crash(w.rng), b.pebble.CrashClone(pebblefs.CrashCloneCfg{})}
}

// alter changes the last byte of a version's value without the store's knowledge, and returns its key; ok is false if
// it cannot. Separated values are left alone: the store finds such a change itself, by their checksum.
func (b backend) alter(w *World) (key []byte, ok bool) {
	row, ok := b.Alter(w.rng, func(key, row []byte) []byte {
		hasValue := key[0] == engine.VersionedKind && len(row) >= 5 && row[0] != 0
		if !hasValue {
			return nil
		}
		row = bytes.Clone(row)
		row[len(row)-1] ^= 1
		return row
	})
	if !ok {
		return nil, false
	}
	return row[1 : engine.Split(row)-len(engine.PrefixEnd)], true // no key of the simulator has a zero byte
}
