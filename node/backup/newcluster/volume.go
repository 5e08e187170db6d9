package newcluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/storage/ondisk"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/version"
	"raftsman.dev/node/wait"
)

// volume manages the store of an import, and keeps it within the volume's free space.
//
// Data that fitted on a member's volume must be importable onto a volume of the same size. The store is therefore
// opened like a member's store, with table and memtable sizes that suit the volume, and the import uses the free-space
// thresholds of storage.Space. Each is a fraction of the volume's size, with an upper limit for large volumes:
//
//	threshold   fraction  what happens with less free space
//	LowBound    1/8       a member would reject more data, but an import continues
//	OutBound    1/16      the import reclaims the space of replaced versions, and fails if that is not enough
//	FlushBound  1/32      flushes would wait for space indefinitely
//
// An import writes faster than Pebble compacts. If a pending compaction no longer fitted, Pebble would stall all writes
// until the compaction succeeded, which would be never. makeRoom therefore lets compactions catch up in time.
//
// Invariant: flushing all writes leaves at least OutBound free. A compaction after that flush, which temporarily needs
// space for a second copy of its input, leaves at least FlushBound free.
//
// These sizes are estimates, and other programs may use the volume too. For example, with keys of several kilobytes,
// Pebble's manifest can outgrow the thresholds. The store would then wait for space indefinitely, so the import fails
// after a time limit (see noteWait).
type volume struct {
	dataDir string
	space   *storage.Space
	store   *kv.Store

	// running is canceled when the store is closed, or when it fails, with the failure as the cause.
	running context.Context
	stop    context.CancelCauseFunc

	// waits counts how often the store has waited for space since the import last made progress. measureShortfall
	// resets it.
	waits atomic.Int64
	// stuck receives an error if the store has waited too long.
	stuck chan<- error
}

// maxWaits is the number of consecutive one-second waits for space after which the import fails. A few waits are
// normal, because a compaction that does not fit is retried after other compactions have freed space.
const maxWaits = 20

// noteWait is called whenever the store waits for space. After maxWaits calls, it sends an error to v.stuck.
func (v *volume) noteWait() {
	if v.waits.Add(1) < maxWaits {
		return
	}

	free, _, _ := vfs.OS().Free(v.dataDir) // only for the message, because v.space is outdated
	select {
	case v.stuck <- &SpaceError{
		DataDir:     v.dataDir,
		SizeBytes:   v.space.Size(),
		FreeBytes:   free,
		NeededBytes: free + v.space.OutBound(),
	}:
	default:
	}
}

// openVolume creates the store in storeDir, which is below the data directory. stuck must be buffered.
func openVolume(t Target, storeDir string, stuck chan<- error) (*volume, error) {
	v := &volume{
		dataDir: t.DataDir,
		space:   storage.NewSpace(storage.Config{FS: vfs.OS(), Path: t.DataDir, Bounds: t.Bounds}),
		stuck:   stuck,
	}
	if _, err := v.space.Measure(); err != nil {
		return nil, err
	}

	v.running, v.stop = context.WithCancelCause(context.Background())
	pebble := ondisk.Pebble{Options: smallStore(), Running: v.running, Failed: v.stop, Waiting: v.noteWait}
	pebble.Options.BulkLoad = true
	pebble.Options.MakeRoom = func(bytes int) error { return v.makeRoom(int64(bytes)) }
	if t.Version != 0 {
		pebble.Options.Versions = version.Range{Lowest: version.First, Highest: min(t.Version, version.Highest)}
	}

	var err error
	if v.store, err = pebble.Open(storeDir, v.space); err != nil {
		v.stop(err)
		return nil, err
	}
	return v, nil
}

func (v *volume) close() error {
	v.stop(nil)
	return v.store.Close()
}

// sorting returns the resources with which a load sorts its keys in the directory dir.
func (v *volume) sorting(dir string) kv.Sorting {
	resources := etcdfile.SortingIn(dir)
	// The load ends the sort before the volume is low on space, so the scratch file needs no reserve of its own.
	resources.Scratch.Reserve = func(int64) int64 { return 0 }
	return kv.Sorting{Resources: resources, HasRoom: v.hasRoom}
}

// hasRoom reports whether the volume would not be low on space after the given number of bytes, the pending flush and
// the pending compaction have been written. It returns false if the measurement fails, which makeRoom then reports.
func (v *volume) hasRoom(bytes int64) bool {
	_, err := v.space.Measure()
	return err == nil && v.space.Free()-bytes-v.store.Unflushed()-v.store.Unmerged() >= v.space.LowBound()
}

// isLow reports whether a member would have rejected more data at the last measurement.
func (v *volume) isLow() bool { return v.space.State().Low }

// Pebble deletes obsolete tables in the background, and some file systems free the space even later. makeRoom therefore
// measures repeatedly, with pauses that double between these values, and add up to about 2.5 s.
const (
	firstRoomPause = 5 * time.Millisecond
	lastRoomPause  = 256 * firstRoomPause
)

// makeRoom waits until the given number of bytes can be written, and reclaims space if necessary. It returns a
// *SpaceError if the bytes do not fit.
func (v *volume) makeRoom(bytes int64) error {
	// Compute the space that the invariant requires on top of OutBound. The flush needs all of its bytes there. The
	// compaction may also use the space between OutBound and FlushBound. FlushBound is half of OutBound, so that space
	// has the size FlushBound, and only the rest of the compaction counts.
	//
	// For example, on a volume of 320 MiB, OutBound is 20 MiB and FlushBound is 10 MiB. With 4 MiB to flush and a
	// compaction of 15 MiB, the volume needs 20 + 4 + (15 - 10) = 29 MiB free.
	unflushed := bytes + v.store.Unflushed()
	compaction := v.store.Unmerged() + unflushed
	pendingBytes := unflushed + max(compaction-v.space.FlushBound(), 0)
	// Return if the measurement has failed, or if everything fits, in which case err is nil.
	if spaceErr, err := v.measureShortfall(pendingBytes); err != nil || spaceErr == nil {
		return err
	}

	// Space is short, so do the flush and the compactions now. After that, no earlier write is pending, and only the
	// new bytes must fit.
	if err := v.store.Flush(); err != nil {
		return err
	}
	for pause := firstRoomPause; ; pause *= 2 {
		// A key range that cannot be compacted for lack of space is retried in the next round, after other ranges have
		// freed some.
		if err := v.store.Reclaim(v.running); err != nil && !errors.Is(err, syscall.ENOSPC) {
			return err
		}

		spaceErr, err := v.measureShortfall(bytes)
		switch {
		case err != nil || spaceErr == nil:
			return err
		case pause > lastRoomPause:
			return spaceErr
		}
		_ = wait.Sleep(v.running, pause) // the next round reports the cancellation
	}
}

// measureShortfall measures the free space. It returns a SpaceError if writing the given number of bytes would leave
// less than OutBound free, and nil otherwise. The second result is set if the store or the measurement has failed.
//
// It also resets v.waits, because a call shows that the import is not blocked inside the store.
func (v *volume) measureShortfall(bytes int64) (*SpaceError, error) {
	if err := context.Cause(v.running); err != nil {
		return nil, err
	}
	v.space.SetStoreBytes(v.store.Size())
	if _, err := v.space.Measure(); err != nil {
		return nil, err
	}
	v.waits.Store(0)

	needed := bytes + v.space.OutBound()
	if v.space.Free() >= needed {
		return nil, nil
	}
	return &SpaceError{
		DataDir:     v.dataDir,
		SizeBytes:   v.space.Size(),
		FreeBytes:   v.space.Free(),
		NeededBytes: needed,
	}, nil
}

// SpaceError means that the data directory's volume is too small for an import. It wraps syscall.ENOSPC.
type SpaceError struct {
	DataDir              string
	SizeBytes, FreeBytes int64
	// NeededBytes is the free space that the next step needs. The whole import may need more.
	NeededBytes int64
}

// Error implements error.
func (e *SpaceError) Error() string {
	missingMiB := (e.NeededBytes-e.FreeBytes)>>20 + 1
	return fmt.Sprintf("the volume of %s has %d MiB free, and the import needs at least %d MiB more: "+
		"use a larger volume: %v", e.DataDir, e.FreeBytes>>20, missingMiB, syscall.ENOSPC)
}

// Unwrap returns syscall.ENOSPC.
func (e *SpaceError) Unwrap() error { return syscall.ENOSPC }
