package storage

import (
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
)

// ErrOutdated: the member has stopped, to start again with Config.DiscardStore.
var ErrOutdated = errors.New("the outdated store must make room for a snapshot")

// SnapshotRoom returns how many bytes a received snapshot may take now. It is negative if the volume is nearly full.
// It returns the error of the file system.
func (d *Disk) SnapshotRoom() (int64, error) {
	free, _, err := d.Space.readFree()
	if err != nil {
		return 0, fmt.Errorf("read the free disk space of %s: %w", d.cfg.Path, err)
	}
	return free - d.Space.FlushBound(), nil
}

// DiscardableBytes returns about how much space a start with Config.DiscardStore frees: the store, and the log except
// for its newest segment. It returns 0 if the store is empty.
func (d *Disk) DiscardableBytes() int64 {
	if d.Store.Applied().Index == 0 {
		return 0
	}
	return d.Store.Size() + int64(d.Log.Stats().Segments-1)*d.Log.SegmentBytes()
}

// discardStore deletes the open store, and closes the log. logStart is the index after which the log begins.
//
// The log is compacted first. Otherwise the member could apply its own log again, and get back the same outdated store.
// After a crash at any step, the member has its old store or an empty one, and a log that suits either.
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

	// A store that is deleted in place would look damaged after a crash.
	if err := d.cfg.Dir.QuarantineStore(); err != nil {
		return err
	}
	return d.DeleteQuarantined()
}
