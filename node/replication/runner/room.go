package runner

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/replication/snapshot"
	"raftsman.dev/node/replication/wait"
	"raftsman.dev/node/store/kv"
)

// A snapshot is received beside the store that it replaces, so that the member has a store at every moment. But a
// store that takes more than half of its volume leaves no room for that:
//
//	volume 128 MiB:  | outdated store 73 | log 4 | free 51 |      the snapshot needs 73
//
// The member then gives up its store first, and waits for the snapshot like a member whose store was damaged: it keeps
// its log and its vote. It does so only if the snapshot fits afterwards, and if a quorum of the other members confirms
// that it holds the snapshot's state intact. Otherwise the outdated store may be one of the last copies, and it stays.

// The sum of these times is below the 30 s for which the sender of a snapshot waits.
const (
	// confirmTimeout bounds the wait for the other members' confirmation, whatever the election timeout is.
	confirmTimeout = 20 * time.Second
	// noRoomPause is how long a member that cannot make room delays its refusal, and so the sender's next attempt.
	noRoomPause = 5 * time.Second
)

// errNoRoom: the volume has no room for a snapshot at the moment.
var errNoRoom = errors.New("the volume has no room for the snapshot")

// snapshotRoom records which snapshots did not fit.
type snapshotRoom struct {
	ranOut     atomic.Bool   // the last snapshot filled the volume, although its estimated size did fit
	unfitBytes atomic.Int64  // see Stats.UnfitSnapshotBytes
	index      atomic.Uint64 // of the last snapshot; the other fields count only until the member has applied it
}

// needsLastSnapshot reports whether the member is still behind the last snapshot that a peer has offered. It may catch
// up without it, from the longer log of a new leader.
func (r *Runner) needsLastSnapshot() bool { return uint64(r.Status().Applied) < r.room.index.Load() }

// unfitSnapshotBytes returns Stats.UnfitSnapshotBytes.
func (r *Runner) unfitSnapshotBytes() int64 {
	if !r.needsLastSnapshot() {
		return 0
	}
	return r.room.unfitBytes.Load()
}

// DiskFull reports whether this member has no room for new entries, or for the snapshot that it needs.
func (r *Runner) DiskFull() bool { return r.disk.Space.State().Out || r.unfitSnapshotBytes() > 0 }

// beginImport prepares the store for a snapshot. If the snapshot does not fit, it tries to make room for the sender's
// next attempt, and returns an error that matches errNoRoom. Other errors come from the disk.
func (r *Runner) beginImport(meta snapshot.Meta) (*kv.Import, error) {
	err := r.checkRoom(meta)
	if errors.Is(err, errNoRoom) {
		_ = wait.Sleep(r.running, noRoomPause)
	}
	if err != nil {
		return nil, err
	}
	return r.disk.Store.BeginImport()
}

// checkRoom returns nil if a snapshot fits. Otherwise it acts and fails as beginImport describes.
func (r *Runner) checkRoom(meta snapshot.Meta) error {
	needed := int64(meta.Bytes)
	free, err := r.disk.SnapshotRoom()
	if err != nil {
		return err
	}

	if !r.needsLastSnapshot() {
		r.room.ranOut.Store(false)
		r.room.unfitBytes.Store(0)
	}
	r.room.index.Store(uint64(meta.LogStart.Position.Index))

	if r.room.ranOut.Swap(false) {
		needed = max(needed, free+1)
	}
	if needed <= free {
		r.room.unfitBytes.Store(0)
		return nil
	}

	shortage := fmt.Errorf("%w: it needs %d bytes, and %d are free", errNoRoom, needed, max(free, 0))
	if err := r.makeRoom(meta, needed-free); err != nil {
		shortage = fmt.Errorf("%w; %w", shortage, err)
		if r.room.unfitBytes.Swap(needed) == 0 {
			r.cfg.Logger.Error(shortage, "this member cannot catch up")
		}
	}
	return shortage
}

// makeRoom gives up the store for a snapshot that lacks some bytes of room. The error says why it does not.
func (r *Runner) makeRoom(meta snapshot.Meta, missing int64) error {
	discardable := r.disk.DiscardableBytes()
	if discardable == 0 {
		return errors.New("a quarantined store is deleted once another member has checked its own; " +
			"if there is none, enlarge the volume")
	}
	if discardable < missing {
		return errors.New("the snapshot would not fit even if this member's store were deleted: enlarge the volume")
	}

	ctx, cancel := context.WithTimeout(r.running, confirmTimeout)
	defer cancel()
	if !r.env.OthersHold(ctx, meta.LogStart.Position.Index) {
		return errors.New("the outdated store is kept until a quorum of the other members has confirmed intact " +
			"stores: start the members that are down, or enlarge the volume; if neither is possible and the leader " +
			"is intact, stop this member and delete the store subdirectory of its data directory")
	}

	logging.Warn(r.cfg.Logger, "restarting without the outdated store to make room for a snapshot",
		"bytes", meta.Bytes, "applied", uint64(r.Status().Applied), "index", uint64(meta.LogStart.Position.Index))
	r.env.DiscardStore()
	<-r.running.Done() // no other snapshot begins meanwhile
	return nil
}
