package mvcc

import (
	"errors"

	"raftsman.dev/node/store/engine"
)

// A storage quota that was chosen for etcd must still hold the same data here, and etcd stores each version once.
// State.UsedBytes would not do, because it counts a small value twice: in its version row and in its history block.
// The "data size" is therefore UsedBytes without the "overhead": the history blocks, and the rows of deletions.
//
// Deletions do not count because GC keeps those of the compacted revision. A user who deletes all keys and compacts
// could otherwise remain above the quota, with no write left that could create the next revision.
//
// The overhead is not stored, so Open reads all history blocks to count it. That is why it is optional.

// DataBytes returns the data size: the size of all stored puts, with large values compressed. It requires
// Options.MeasureData. Like Keys, it may be called after Close.
func (s *Snapshot) DataBytes() int64 { return max(s.state.UsedBytes-s.overheadBytes, 0) }

// overheadOf returns the overhead that is written with a history block, and removed with it. It returns 0 without
// Options.MeasureData.
func (o *Options) overheadOf(block []byte) int64 {
	if !o.MeasureData {
		return 0
	}

	bytes := blockRowBytes(block)
	// Readers and GC report a block that cannot be decoded.
	_ = EachEvent(block, func(e Event) bool {
		if e.Deletion() {
			bytes += versionLocation{}.rowBytes(e.KV.Key)
		}
		return true
	})
	return bytes
}

// loadOverhead counts the overhead of the stored history.
func (s *Store) loadOverhead() error {
	if !s.opts.MeasureData {
		return nil
	}

	err := eachBlock(s.db, eventPosition{}, func(_ eventPosition, block []byte) error {
		s.overheadBytes += s.opts.overheadOf(block)
		return nil
	})
	if errors.Is(err, engine.ErrCorrupt) {
		return nil // a store with damaged history opens without a quota too, and is then repaired
	}
	return err
}
