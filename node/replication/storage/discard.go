package storage

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
)

// A member that needs a snapshot may not have room for it next to its outdated store. It then stops, restarts with
// Config.DiscardStore, and deletes the store before it receives the snapshot.

// ErrOutdated means that the member has stopped in order to restart with Config.DiscardStore.
var ErrOutdated = errors.New("the outdated store must make room for a snapshot")

// SnapshotRoom returns how many bytes are currently available for an incoming snapshot: the free space, minus the part
// that must stay free for the log and for the store's compactions. The result is negative if the volume is nearly full.
// Errors come from the file system.
func (d *Disk) SnapshotRoom() (int64, error) {
	free, _, err := d.Space.readFree()
	if err != nil {
		return 0, fmt.Errorf("read the free disk space of %s: %w", d.cfg.Path, err)
	}
	return free - d.Space.FlushBound(), nil
}

// DiscardableBytes estimates how much space a start with Config.DiscardStore would free: the store, and all log
// segments except the newest. It returns 0 if the store is empty.
func (d *Disk) DiscardableBytes() int64 {
	if d.Store.Applied().Index == 0 {
		return 0
	}
	return d.Store.Size() + int64(d.Log.Stats().Segments-1)*d.Log.SegmentBytes()
}

// discardStore deletes the open store and closes the log. logStart is the index after which the log begins.
//
// The log is first compacted up to the last entry that the store has applied. Otherwise the member could replay its own
// log and rebuild the same outdated store. After a crash at any step, the member has either its old store or an empty
// one, and a log that works with both.
func (d *Disk) discardStore(logStart raft.Index) error {
	covered, err := CoveredBy(d.Store)
	if err != nil {
		return err
	}
	if covered.Position.Index > logStart {
		if err := d.Log.Compact(covered); err != nil {
			return err
		}
	}

	err = d.Close()
	d.Store = nil
	d.Log = nil
	if err != nil {
		return err
	}

	// Move the store aside before deleting it, because a partly deleted store would look damaged after a crash.
	if err := d.cfg.Dir.QuarantineStore(); err != nil {
		return err
	}
	return d.DeleteQuarantined()
}
