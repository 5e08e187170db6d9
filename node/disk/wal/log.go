package wal

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/raft"
)

// This file has the Log type and its write operations. doc.go describes the format.
//
// The log consists of segment files, which hold checksummed records. Each Append is one numbered "write": a head record
// and the records that are synced with it. The head states which earlier write was durable, and summarizes the previous
// write, so that recovery can tell a torn write from corruption. A "seal" is a write that consists only of a head, and
// does this for the last write when no other write follows.
//
// An entry whose content is damaged on disk is "lost", and a "fill" is a peer's copy that repairs it. An index in
// memory locates the entries on disk. It is a list of "runs", each of which is a range of consecutive entries.

// DefaultKeepBytes is the default for Options.KeepBytes. It is small because the offline commands use it, and they must
// fit into the memory of the smallest member.
const DefaultKeepBytes = 1 << 20

// Options configures a log.
type Options struct {
	// SegmentBytes is the size of a segment file. A write that does not fit gets a larger segment. The default is 64
	// MiB.
	SegmentBytes int64
	// LeaveBytes is the free disk space that full-size segments must leave for the store, which has to flush before the
	// log can be compacted. With less free space, small writes continue in short segments. 0 leaves nothing.
	LeaveBytes int64
	// Create creates a new log if none exists, or if its creation was interrupted. Without Create, Open returns
	// ErrMissing or a CorruptionError in those cases.
	Create bool
	// Salt is a secret that distinguishes this log's records from all other bytes (see the package documentation). It
	// is required, must be the same every time the log is opened, and must not appear in errors or other output.
	Salt uint64
	// Covered is the position up to which the store is durable, or the zero value if the store is empty. Entries at or
	// before it are not needed, so if some of them are damaged, Open compacts the log up to Covered.
	Covered raft.LogStart
	// KeepBytes limits the payload of the committed commands that Open keeps in memory, so that its memory use does not
	// grow with the log. Older commands stay on disk (see raft.Restored.OnDisk). The default is DefaultKeepBytes.
	KeepBytes int
	// Clock measures the write and sync latency for the metrics. It may be nil.
	Clock metrics.Clock
}

// Stats holds counters since Open.
type Stats struct {
	Syncs     uint64 // fdatasyncs for appended batches
	Entries   uint64 // entries appended
	Bytes     uint64 // bytes written
	Lost      uint64 // entries that Open found with damaged content
	Repaired  uint64 // damaged entries that have been restored since then
	TornBytes int64  // bytes of a torn write that Open removed from the end
	Segments  int    // segments on disk
}

// Log is one member's write-ahead log. Append, Compact, Seal, Reserve, Release and Close must all be called from one
// goroutine, the writing goroutine. Read and Stats may be called concurrently.
type Log struct {
	opts   Options
	writes *metrics.Histogram
	syncs  *metrics.Histogram
	// syncBegan is the start of the current sync, as a duration since opened. It is 0 if no sync is running.
	syncBegan atomic.Int64
	opened    time.Time

	// These fields are owned by the writing goroutine, except for the constant fields of directory.
	directory
	state
	file   vfs.File // the last segment
	number uint64   // the last segment's number
	offset int64    // where the next write goes
	size   int64    // the size of file
	// zeroed and meanWrite, both in bytes, are used by writeZerosAhead.
	zeroed    int64
	meanWrite int64
	// durable is the number of the newest durable write. Between calls, only an unsynced seal can be newer.
	durable uint64
	buf     []byte // reused by each write
	failed  error  // see fail

	mu struct {
		sync.RWMutex
		index
		segments map[uint64]vfs.File // nil if the file exists but cannot be opened
		stats    Stats
	}
}

// directory is a log's directory, together with the open files that are not part of the log.
type directory struct {
	fs         vfs.FS
	dir        string
	spare      vfs.File   // the preallocated next segment, or nil
	unreleased []vfs.File // removed segments that still occupy disk space
}

// state is the state of the log after its last write. The next write's head record contains it.
type state struct {
	write     uint64 // the number of the next write
	hard      raft.HardState
	start     raft.LogStart
	lastIndex raft.Index // the index of the last entry, or of start if there is none
	summary   []byte     // the summary of the last write, for the next head
	needsSeal bool       // the last write is not a seal, and no later head states yet that it is durable
}

// Append makes the batches durable with one write and one fdatasync. It rejects batches that do not fit the log before
// anything is written. Examples are entries after a gap, and a repair (raft.Batch.Repairs) that does not match the
// damaged entry. The log stays usable after ErrNoSpace. After any other error, every later call returns the same error.
func (l *Log) Append(batches []raft.Batch) error {
	if l.failed != nil {
		return l.failed
	}
	if err := l.checkBatches(batches); err != nil {
		return l.fail(err)
	}

	w, err := l.beginWrite(sizeOf(batches))
	if err != nil {
		return l.fail(err)
	}

	for i := range batches {
		l.encode(w, &batches[i])
	}

	if err := l.finishWrite(w, true); err != nil {
		return l.fail(err)
	}

	// Update the index only now. Read uses it from other goroutines, and must not be pointed at unwritten bytes.
	l.updateIndex(w, batches)

	// The check visits the whole index, which is too slow for every write, so run it only after repairs.
	if invariants.Enabled && slices.ContainsFunc(w.runs, func(r run) bool { return r.fill }) {
		invariants.Check(l.CheckInvariants)
	}
	return nil
}

// Seal writes a head record which states that the last write was durable. It does not sync. Call it when the log is
// idle. It returns the same errors as Append.
//
// Open needs that statement when a write fails its checksum:
//
//	write 7, bad write 8           8 may be a torn write that was never acknowledged, so it is dropped
//	write 7, bad write 8, head     8 was synced and may have been acknowledged, so it is damaged and must be repaired
func (l *Log) Seal() error {
	// Skip the seal if it does not fit, because a new segment would cost syncs and may find no space. The head of the
	// next write then serves the same purpose. nextRecordSize is kept free for the record that ends the segment.
	fits := l.offset+l.headSize()+nextRecordSize <= l.size
	if l.failed != nil || !l.needsSeal || !fits {
		return l.failed
	}
	return l.fail(l.writeHead(false))
}

// writeHead writes a head record without any other records.
func (l *Log) writeHead(sync bool) error {
	w, err := l.beginWrite(0)
	if err != nil {
		return err
	}
	return l.finishWrite(w, sync)
}

// fail wraps the error from a write, and returns nil for nil. ErrNoSpace leaves the log usable, because nothing has
// changed. Any other error stops the log, and every later call returns it. In particular, a failed fsync is never
// retried. Linux may mark the unwritten pages as clean, so a second fsync would succeed without writing them.
func (l *Log) fail(err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("log %s: %w", l.dir, err)
	if !errors.Is(err, ErrNoSpace) {
		l.failed = err
	}
	return err
}

// checkBatches rejects batches that do not fit the log. If they were written, they would pass their checksums, and
// every later Open would report the log as corrupt.
func (l *Log) checkBatches(batches []raft.Batch) error {
	start, end := l.start.Position.Index, l.lastIndex
	// start and end follow the bounds of the log through the batches. A batch with a LogStart discards the whole log,
	// as after a snapshot.
	replacedFrom := raft.Index(maxIndex) // the batches so far replace the entries from this index on
	for i := range batches {
		b := &batches[i]
		if b.LogStart != nil {
			start = b.LogStart.Position.Index
			end = b.LogStart.Position.Index
			replacedFrom = 0
		}
		if start > maxIndex {
			return fmt.Errorf("log start %d is out of range: %w", start, raft.ErrMalformed)
		}

		if n := len(b.Entries); n > 0 {
			if err := checkContiguous(b.Entries); err != nil {
				return err
			}

			// Entries may start before the end of the log, because a new leader replaces a conflicting suffix (Raft
			// thesis §3.5). For example, a log with entries 5 to 9 accepts a first index from 5 to 10.
			first, last := b.Entries[0].Position(), b.Entries[n-1].Index
			if first.Index > end+1 || first.Index <= start || last > maxIndex {
				return fmt.Errorf("entry %v does not fit a log that starts after %d and ends at %d: %w",
					first, start, end, raft.ErrMalformed)
			}
			end = last
			replacedFrom = min(replacedFrom, first.Index)
		}

		if err := l.mu.checkFills(b.Repairs, replacedFrom); err != nil {
			return err
		}
	}

	return nil
}

// checkContiguous returns an error if there is a gap between the entries.
func checkContiguous(entries []raft.Entry) error {
	for i := 1; i < len(entries); i++ {
		if entries[i].Index != entries[i-1].Index+1 {
			return fmt.Errorf("entry %v does not follow %v: %w",
				entries[i].Position(), entries[i-1].Position(), raft.ErrMalformed)
		}
	}
	return nil
}

// checkFills validates fills, which are a peer's copies of entries that are damaged ("lost") on this disk. Each fill
// must match a lost entry's term and checksum. Entries from replacedFrom on are being replaced, and cannot be filled.
func (x *index) checkFills(fills []raft.Entry, replacedFrom raft.Index) error {
	for i := range fills {
		e := &fills[i]
		lost := x.lostEntry(e.Index)
		switch {
		case lost == nil || e.Index >= replacedFrom:
			return fmt.Errorf("fill of entry %v, which is not damaged: %w", e.Position(), raft.ErrMalformed)
		case lost.Term != e.Term || lost.Sum != e.Sum:
			return fmt.Errorf("fill of entry %v with checksum %08x does not match damaged entry %v with %08x: %w",
				e.Position(), e.Sum, lost.Position(), lost.Sum, raft.ErrMalformed)
		case i > 0 && e.Index <= fills[i-1].Index:
			return fmt.Errorf("fills are not in order: entry %v follows %v: %w",
				e.Position(), fills[i-1].Position(), raft.ErrMalformed)
		}

		if err := e.Check(); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
	}
	return nil
}

// updateIndex adds a durable write to the index and to the counters.
func (l *Log) updateIndex(w *pendingWrite, batches []raft.Batch) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if w.restarts {
		l.mu.index = index{start: l.start.Position}
	}

	for _, r := range w.runs {
		l.mu.add(r)
	}

	for i := range batches {
		l.mu.stats.Entries += uint64(len(batches[i].Entries))
		l.mu.stats.Repaired += uint64(len(batches[i].Repairs))
	}

	l.mu.stats.Syncs++
	l.mu.stats.Bytes += uint64(len(w.b))
}

// Compact durably moves the log start to start, and removes the segments that are no longer needed. Everything up to
// start must be durable in the store. The disk space is freed later, by Release. A start at or before the current log
// start has no effect, and a start after the last entry fails with raft.ErrMalformed. Other errors are the same as for
// Append.
func (l *Log) Compact(start raft.LogStart) error {
	if l.failed != nil || start.Position.Index <= l.start.Position.Index {
		return l.failed
	}
	if start.Position.Index > l.lastIndex {
		return l.fail(fmt.Errorf("cannot cut at %v: the log ends at %d: %w",
			start.Position, l.lastIndex, raft.ErrMalformed))
	}

	err := l.compact(start)
	invariants.Check(l.CheckInvariants)
	return err
}

func (l *Log) compact(start raft.LogStart) error {
	// Set the start first, because the first write of a new segment repeats it. Restore the old start on error, because
	// the log stays in use after ErrNoSpace.
	before := l.start
	l.start = start
	w, err := l.beginWrite(recordOverhead + logStartSize(start))
	if err != nil {
		l.start = before
		return l.fail(err)
	}

	// Sync the new start before removing any segment. In the other order, a crash would leave a log that lacks entries
	// after its recorded start, which looks like corruption.
	// A cut record moves the log start.
	w.add(kindCut, func(b []byte) []byte { return appendLogStart(b, start) })
	if err := l.finishWrite(w, true); err != nil {
		return l.fail(err)
	}
	return l.fail(l.dropCompacted())
}

// dropCompacted removes the entries up to the log start from the index, and removes the segments that are no longer
// needed.
func (l *Log) dropCompacted() error {
	l.mu.Lock()
	l.mu.compact(l.start.Position)
	needed := l.number
	if len(l.mu.runs) > 0 { // the first run's origin is the oldest segment that any entry still needs
		needed = l.mu.runs[0].origin
	}

	numbers := slices.Sorted(maps.Keys(l.mu.segments))
	l.mu.Unlock()

	// numbers[:gone] are the segments before the oldest needed segment.
	gone, _ := slices.BinarySearch(numbers, needed)
	if gone == 0 {
		return nil
	}
	return l.removeSegments(numbers[:gone])
}

// removeSegments unlinks segments, oldest first, so that a crash leaves no gap. The files stay open, and keep their
// disk space until Release frees it in small steps.
func (l *Log) removeSegments(numbers []uint64) error {
	l.mu.Lock()
	for _, number := range numbers {
		if f := l.mu.segments[number]; f != nil {
			l.unreleased = append(l.unreleased, f)
		}
		delete(l.mu.segments, number)
	}
	l.mu.Unlock()

	for _, number := range numbers {
		if err := l.fs.Remove(l.path(number)); err != nil {
			return err
		}
	}

	return l.fs.SyncDir(l.dir)
}

// path returns a segment's file path.
func (d *directory) path(number uint64) string { return filepath.Join(d.dir, segmentName(number)) }

// Stats returns the counters.
func (l *Log) Stats() Stats {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.mu.stats
	s.Segments = len(l.mu.segments)
	return s
}

// HardState returns the durable hard state. It must be called from the writing goroutine.
func (l *Log) HardState() raft.HardState { return l.hard }

// SegmentBytes returns Options.SegmentBytes. It may be called concurrently.
func (l *Log) SegmentBytes() int64 { return l.opts.SegmentBytes }

// Close closes all files. It does not need to sync, because every successful Append is already durable. Later writes
// return ErrClosed.
func (l *Log) Close() error {
	l.failed = cmp.Or(l.failed, ErrClosed)
	l.mu.Lock()
	defer l.mu.Unlock()
	errs := []error{l.releaseAll()}
	for _, f := range append(slices.Collect(maps.Values(l.mu.segments)), l.spare) {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	l.mu.segments = nil
	return errors.Join(errs...)
}
