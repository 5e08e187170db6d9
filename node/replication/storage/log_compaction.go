package storage

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// The log can be compacted only up to the index that is durable in the store. The store, an LSM tree, flushes on its
// own when a memtable is full, and flushing earlier causes extra work. A flush is therefore forced only if the disk is
// low on space, or if too much log is waiting for it:
//
//   - The entries that are not durable in the store number at least flushEntries times those that the log retains
//     anyway.
//   - Or the log has more than flushSegments segments (files).
const (
	flushEntries  = 4
	flushSegments = 3
)

// LogRoom returns how many segments the log may use, based on the last free-space measurement. Entries that are
// retained only for other members must not push the free space below Space.LowBound, at which the volume counts as low
// on space. The log therefore leaves 1.5 times that amount free, where the extra half is for the writes until the next
// log compaction.
func (d *Disk) LogRoom() int {
	spare := d.Space.Free() - d.Space.LowBound()*3/2
	return max(d.Log.Stats().Segments+int(spare/d.Log.SegmentBytes()), flushSegments)
}

// PrepareCompaction makes everything up to start durable in the store, so that the log can be compacted up to that
// point. keep is the number of applied entries that the log retains. The error matches replica.ErrNotDurable if a flush
// is needed but is not worthwhile yet.
func (d *Disk) PrepareCompaction(start raft.LogStart, keep uint64) error {
	needed := uint64(start.Position.Index)
	durable, err := d.Store.DurableIndex()
	if err != nil {
		return fmt.Errorf("flush the store: %w", err)
	}
	if durable >= needed {
		return nil
	}

	behind := needed - durable
	logIsSmall := behind < flushEntries*keep && d.Log.Stats().Segments <= flushSegments
	if logIsSmall && !d.Space.State().Low {
		return fmt.Errorf("%d entries are not durable in the store yet: %w", behind, replica.ErrNotDurable)
	}
	return d.flushUpTo(needed)
}

// flushUpTo flushes the store, and verifies that the store is then durable up to index.
func (d *Disk) flushUpTo(index uint64) error {
	if err := d.Store.Flush(); err != nil {
		return fmt.Errorf("flush the store: %w", err)
	}

	durable, err := d.Store.DurableIndex()
	if err != nil {
		return fmt.Errorf("flush the store: %w", err)
	}
	if durable < index {
		return fmt.Errorf("after a flush the store is durable up to entry %d, not up to %d: the log is not compacted",
			durable, index)
	}
	return nil
}

// CompactLog compacts the log up to start. It must run on the log writer's goroutine. If the disk is full, the error
// matches replica.ErrNotDurable.
func (d *Disk) CompactLog(start raft.LogStart) error {
	err := d.Log.Compact(start)
	if d.Space.NoteLogFull(err) {
		return errors.Join(err, replica.ErrNotDurable)
	}
	return err
}
