package sim

import (
	"bytes"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
)

// backend holds the data of one store, which survives process restarts. The store normally uses the simulated disk of
// the deterministic in-memory engine. With FaultPlan.Pebble it uses real Pebble on an in-memory file system instead,
// which injected disk faults do not affect.
type backend struct {
	*memory.Disk
	pebble *pebblefs.MemFS
}

func newBackend() backend { return backend{memory.New(), pebblefs.NewCrashableMem()} }

// exportChunkBytes is the size of a snapshot chunk. It is small, so that a snapshot has many chunks and can be resumed.
const exportChunkBytes = 512

// valueSeparationThreshold is the smallest value size, in bytes, that is stored in a separate row. About half of the
// simulated values reach it.
const valueSeparationThreshold = 5

// partialBatchBytes is so small that a large deletion is committed one key at a time.
const partialBatchBytes = 1

// options returns the options for opening a store on this backend.
func (b backend) options(pebble bool) kv.Options {
	o := kv.Options{
		CacheSlots:               64,
		ValueSeparationThreshold: valueSeparationThreshold,
		RegionKeys:               2, // tiny, so that the store's key regions are often split and merged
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

// flushSometimes occasionally makes some of the in-memory engine's pending data durable. Pebble schedules its own
// flushes.
func (b backend) flushSometimes(w *World) {
	if w.rng.IntN(64) == 0 {
		b.FlushSome(w.rng)
	}
}

// crash returns a copy of the backend as it would be after a power loss at this moment. The dying process keeps using
// the original.
func (b backend) crash(w *World) backend {
	return backend{b.Disk.Crash(w.rng), b.pebble.CrashClone(pebblefs.CrashCloneCfg{})}
}

// alter silently flips a bit in the value of a random key version, and returns the key. ok is false if there is no
// suitable row. Values that are stored in separate rows are skipped, because the store detects changes to them through
// their own checksum.
func (b backend) alter(w *World) (key []byte, ok bool) {
	row, ok := b.Alter(w.rng, func(key, row []byte) []byte {
		// Only rows of key versions with an inline value qualify. Such a row has four numbers followed by the value, so
		// it has at least 5 bytes. A leading zero byte means that the value is stored in a separate row.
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
	// Extract the user's key from the row's key, which is the kind byte, the escaped key, a terminator and the
	// revision. Simulated keys contain no zero bytes, so nothing is escaped.
	return row[1 : engine.Split(row)-len(engine.PrefixEnd)], true
}
