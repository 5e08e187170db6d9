package storage

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
)

// The store flushes by itself when a memory table is full. Flushes of full tables cause the least work, also for the
// store's compactions. The store is flushed earlier only if it delays the compaction of too much log: flushEntries
// times the entries that the log keeps anyway, or more than flushSegments segments.
const (
	flushEntries  = 4
	flushSegments = 3
)

// LogRoom returns how many segments the log may have, going by the last measurement. Entries that are only kept for
// others must not make the volume low on space, so the log leaves that bound free, and half as much again for the
// writes until the next compaction.
func (d *Disk) LogRoom() int {
	spare := d.Space.Free() - d.Space.LowBound()*3/2
	return max(d.Log.Stats().Segments+int(spare/d.Log.SegmentBytes()), flushSegments)
}

// PrepareCompaction makes everything up to start durable in the store, so that the log can be compacted up to there.
// keep is the number of applied entries that the log keeps. The error matches replica.ErrNotDurable if it is too
// early for a flush.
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

// flushUpTo flushes the store, and verifies that it is durable up to an index.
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

// CompactLog compacts the log up to start. It must run on the goroutine of the log writer. If the disk is full, the
// error matches replica.ErrNotDurable.
func (d *Disk) CompactLog(start raft.LogStart) error {
	err := d.Log.Compact(start)
	if d.Space.NoteLogFull(err) {
		return errors.Join(err, replica.ErrNotDurable)
	}
	return err
}
