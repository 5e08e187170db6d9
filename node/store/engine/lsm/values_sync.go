package lsm

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

const (
	// maxUnsyncedMemTables is the amount of appended data, in memtables, at which the writer waits for a sync. Syncs
	// start at one memtable, because a larger burst would delay the next sync of the Raft log.
	maxUnsyncedMemTables = 4
	// maxCollectorDelay is the longest that the writer waits for the collector before it starts a new file. The wait is
	// limited because the collector may be waiting for disk space.
	maxCollectorDelay = time.Second
)

// syncer makes the appended records durable.
type syncer struct {
	wake    chan struct{}
	syncing lock

	mu       sync.Mutex // never held during I/O
	unsynced unsynced
	bytes    int64 // appended bytes for which no sync has finished
	// failure is the error of the first failed sync. The kernel may have dropped the data, so a later sync would prove
	// nothing.
	failure error
}

// unsynced is the work of the next sync.
type unsynced struct {
	finished  []*valuefile.Writer // to be closed afterwards
	newest    *valuefile.Writer
	directory bool // a file was created
}

// wrote records an append to w, and starts a sync in the background once threshold bytes have accumulated.
func (s *syncer) wrote(w *valuefile.Writer, bytes int64, isNew bool, threshold uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unsynced.newest = w
	s.unsynced.directory = s.unsynced.directory || isNew
	s.bytes += bytes
	if s.bytes >= int64(threshold) {
		wait.Wake(s.wake)
	}
}

// finish takes over a file to which nothing more is appended.
func (s *syncer) finish(w *valuefile.Writer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unsynced.finished = append(s.unsynced.finished, w)
	s.unsynced.newest = nil
	wait.Wake(s.wake)
}

// state returns the unsynced bytes, and the error of a failed sync.
func (s *syncer) state() (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, s.failure
}

// close closes the finished files without syncing them. No sync may be running.
func (s *syncer) close() {
	for _, w := range s.unsynced.finished {
		_ = w.Close() // nothing durable refers to the unsynced records
	}
}

// sync makes all records durable that were appended before the call.
func (v *values) sync() error {
	s := &v.syncer
	s.syncing.Lock()
	defer s.syncing.Unlock()

	s.mu.Lock()
	work, bytes := s.unsynced, s.bytes
	failure := s.failure
	if failure == nil {
		s.unsynced = unsynced{}
	}
	s.mu.Unlock()
	if failure != nil {
		return failure
	}

	var err error
	for _, w := range work.finished {
		err = errors.Join(err, w.Sync(), w.Close())
	}
	if work.newest != nil {
		err = errors.Join(err, work.newest.Sync())
	}
	if work.directory {
		err = errors.Join(err, v.directory.Sync())
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.bytes -= bytes
	if err != nil {
		// The cause is not wrapped, because the store would retry forever after ENOSPC instead of stopping.
		s.failure = fmt.Errorf("sync the value files in %s: %s", v.dir, err.Error())
	}
	return s.failure
}

// runSyncer syncs in the background until the database is closed or a sync fails.
func (v *values) runSyncer() {
	for {
		select {
		case <-v.syncer.wake:
		case <-v.stopping.Done():
			return
		}

		if bytes, _ := v.syncer.state(); bytes < int64(v.opts.MemTableBytes) && !v.syncer.hasFinished() {
			continue // the signal was sent during the previous sync
		}
		if err := v.sync(); err != nil {
			v.opts.Logger.Errorf("background error: %s", err)
			return
		}
	}
}

func (s *syncer) hasFinished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.unsynced.finished) > 0
}

// throttle slows the writer down before an append, if the syncs or the collector cannot keep up. It returns the error
// of a failed sync.
func (v *values) throttle() error {
	if caughtUp := v.collector.behind.Load(); caughtUp != nil && v.isNewestFull() {
		select {
		case <-*caughtUp:
		case <-time.After(maxCollectorDelay):
		}
	}

	bytes, err := v.syncer.state()
	if err == nil && bytes >= maxUnsyncedMemTables*int64(v.opts.MemTableBytes) {
		return v.sync()
	}
	return err
}

// isNewestFull reports whether the next append starts a new file because the newest file is full.
func (v *values) isNewestFull() bool {
	v.committing.Lock()
	defer v.committing.Unlock()
	return v.appender.writer != nil && v.isFull(v.appender.writer.Extent())
}

// flushing is Pebble's category for files that a flush writes.
const flushing vfs.DiskWriteCategory = "pebble-memtable-flush"

// valuesFirstFS syncs the value files before a flush writes a table. The flush holds only rows that were committed
// before then, and a batch appends its records before it commits its rows. In the other order, a power loss could leave
// a key without its value.
type valuesFirstFS struct {
	vfs.FS
	values *values
}

func (f valuesFirstFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == flushing {
		if err := f.values.sync(); err != nil {
			return nil, err
		}
	}
	return f.FS.Create(name, category)
}
