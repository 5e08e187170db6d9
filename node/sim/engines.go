package sim

import (
	"bytes"
	"encoding/binary"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/kv/memory"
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

// pieceBytes is the size of a piece of a large deletion. It is so small that each key is a piece.
const pieceBytes = 1

// options returns the options that open the store.
func (b backend) options(pebble bool) kv.Options {
	o := kv.Options{
		CacheSlots:               64,
		ValueSeparationThreshold: valueSeparationThreshold,
		PieceBytes:               pieceBytes,
		ExportChunkBytes:         exportChunkBytes,
		StateHashInterval:        stateHashInterval,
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

// alter changes the last byte of a key's newest value without the store's knowledge; ok is false if it cannot. The
// value is the end of the key's row, or of a separate row.
func (b backend) alter(w *World) (key []byte, ok bool) {
	row, ok := b.Alter(w.rng, func(key, row []byte, newest func([]byte) []byte) []byte {
		inKeyRow := key[0] == 'k' && len(row) >= 5 && row[0] != 0
		inValueRow := key[0] == 'v' && isOf(newest(append([]byte("k"), key[9:]...)), key[1:9])
		if !inKeyRow && !inValueRow {
			return nil
		}
		row = bytes.Clone(row)
		row[len(row)-1] ^= 1
		return row
	})
	switch {
	case !ok:
		return nil, false
	case row[0] == 'v':
		return row[9:], true
	}
	return row[1:], true
}

// isOf reports whether a key's row refers to the separate value row of this revision. row is nil if the key has none.
func isOf(row, revision []byte) bool {
	if len(row) == 0 || row[0] != 0 {
		return false
	}
	_, n := binary.Uvarint(row[1:])
	mod, _ := binary.Uvarint(row[1+n:])
	return mod == binary.BigEndian.Uint64(revision)
}
