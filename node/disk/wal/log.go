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

// DefaultKeepBytes is the default of Options.KeepBytes. The offline commands use it, and must fit into the memory of
// the smallest member.
const DefaultKeepBytes = 1 << 20

// Options configure a log. Covered is the durable state of the store.
type Options struct {
	// SegmentBytes is the size of a segment. A write that does not fit gets a larger segment. Default 64 MiB.
	SegmentBytes int64
	// LeaveBytes is the free disk space that whole segments leave to the store, whose flush must precede a compaction
	// of the log. Small writes continue below it, in short segments. 0 leaves nothing.
	LeaveBytes int64
	// Create makes a new log where none exists, or where its creation was interrupted. Without it, Open returns
	// ErrMissing or damage.
	Create bool
	// Salt tells the records of this log from all other bytes; see the package doc. It is required, and must be the
	// same in every Open of a log. It must not appear in errors or other output.
	Salt uint64
	// Covered is the position that the store holds durably, the zero value if it is empty. Entries at or before it are
	// not needed: if some of them are damaged, Open cuts the log there.
	Covered raft.LogStart
	// KeepBytes bounds the payload of the committed commands that Open holds, so that its memory use does not grow with
	// the log. Older commands stay on disk (raft.Restored.OnDisk). The default is DefaultKeepBytes.
	KeepBytes int
	// Clock times the writes and syncs for the metrics. It may be nil.
	Clock metrics.Clock
}

// Stats are counters since Open.
type Stats struct {
	Syncs     uint64 // fdatasyncs of appended batches
	Entries   uint64 // entries appended
	Bytes     uint64 // bytes written
	Lost      uint64 // lost entries that Open found
	Repaired  uint64 // lost entries that were filled since
	TornBytes int64  // bytes of a torn write that Open removed from the end
	Segments  int    // segments on disk
}

// Log is the log of one member. Append, Compact, Seal, Reserve, Release and Close must be called from one goroutine.
// Read and Stats may be called concurrently.
type Log struct {
	opts   Options
	writes *metrics.Histogram
	syncs  *metrics.Histogram
	// syncBegan is when the running sync began, as the time since opened; 0 if none runs.
	syncBegan atomic.Int64
	opened    time.Time

	// Owned by the writing goroutine, except for the constant fields of directory.
	directory
	state
	file   vfs.File // the last segment
	number uint64   // its number
	offset int64    // of the next write
	size   int64    // of the file
	// zeroed and meanWrite, in bytes, belong to writeZerosAhead.
	zeroed    int64
	meanWrite int64
	// durable is the number of the newest durable write. Between two calls, only a seal can be newer.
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

// directory is the directory of a log, with the files in it that hold no part of the log.
type directory struct {
	fs         vfs.FS
	dir        string
	spare      vfs.File   // the preallocated next segment, nil if there is none
	unreleased []vfs.File // removed segments that still occupy disk space
}

// state is the state of a log after its last write, as the head of the next write describes it.
type state struct {
	write     uint64 // number of the next write
	hard      raft.HardState
	start     raft.LogStart
	lastIndex raft.Index // index of the last entry, or of start if there is none
	summary   []byte     // summary of the last write, for the next head
	needsSeal bool       // no head proves the last write yet, and it is not a seal
}

// Append makes batches durable with one write and one fdatasync. Batches that do not fit the log are rejected before
// anything is written, for example after a gap, or if a fill (a peer's copy of an entry that is damaged here) does not
// match the lost entry. ErrNoSpace leaves the log usable. After any other error every later call returns the same
// error.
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

	// Read finds entries through the index, on other goroutines. An earlier update would point it at bytes that are not
	// written yet.
	l.updateIndex(w, batches)

	// The check visits the whole index, which is too slow for every write.
	if invariants.Enabled && slices.ContainsFunc(w.runs, func(r run) bool { return r.fill }) {
		invariants.Check(l.CheckInvariants)
	}
	return nil
}

// Seal writes a head record that proves the last write durable. It does not sync. Call it when the log is idle. Errors
// are as for Append.
//
// Open needs that proof when a write fails its checksum:
//
//	write 7, bad write 8           a crash may have torn 8 before it was acknowledged: the log is cut there
//	write 7, bad write 8, head     8 was synced, and may be acknowledged: it is damaged, and must be repaired
func (l *Log) Seal() error {
	// A new segment would cost syncs, and may find no space. The last write then stays unproven until the next write.
	fits := l.offset+l.headSize()+nextRecordSize <= l.size
	if l.failed != nil || !l.needsSeal || !fits {
		return l.failed
	}
	return l.fail(l.writeHead(false))
}

// writeHead writes a head without other records. It holds the summary of the last write.
func (l *Log) writeHead(sync bool) error {
	w, err := l.beginWrite(0)
	if err != nil {
		return err
	}
	return l.finishWrite(w, sync)
}

// fail returns the error of a write, nil for none. ErrNoSpace leaves the log usable, because nothing has changed. Any
// other error stops the log: every later call returns it. After a failed fsync it is unknown which data is on disk, so
// it is never retried: Linux may mark the unwritten pages as clean, and a second fsync would then succeed without them.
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

// checkBatches rejects batches that do not fit the log. On disk they would pass their checksums, and every later Open
// would report them as damage.
func (l *Log) checkBatches(batches []raft.Batch) error {
	start, end := l.start.Position.Index, l.lastIndex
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

			// Entries may begin before the end: a new leader replaces a conflicting suffix (thesis §3.5). A log with
			// the entries 5 to 9 accepts a first index from 5 to 10.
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

// checkContiguous rejects entries with a gap.
func checkContiguous(entries []raft.Entry) error {
	for i := 1; i < len(entries); i++ {
		if entries[i].Index != entries[i-1].Index+1 {
			return fmt.Errorf("entry %v does not follow %v: %w",
				entries[i].Position(), entries[i-1].Position(), raft.ErrMalformed)
		}
	}
	return nil
}

// checkFills rejects fills that do not match a lost entry by term and checksum. Entries from replacedFrom on are being
// replaced, so none of them can be filled.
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

// Compact moves the log start, durably, and removes the segments that are no longer needed. The store must hold
// everything up to start durably. Release frees the disk space. A start at or before the current log start changes
// nothing. Errors are as for Append; a start after the last entry is raft.ErrMalformed.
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
	// The start is set first, because the first write of a new segment repeats it. After ErrNoSpace the log stays in
	// use, so the old start must return.
	before := l.start
	l.start = start
	w, err := l.beginWrite(recordOverhead + logStartSize(start))
	if err != nil {
		l.start = before
		return l.fail(err)
	}

	// The new start is synced before a segment is removed. In the other order, a crash would leave a log that lacks
	// entries after its recorded start, which looks like damage.
	w.add(kindCut, func(b []byte) []byte { return appendLogStart(b, start) })
	if err := l.finishWrite(w, true); err != nil {
		return l.fail(err)
	}
	return l.fail(l.dropCompacted())
}

// dropCompacted removes the entries up to the log start from the index, and the segments before the first segment that
// is still needed.
func (l *Log) dropCompacted() error {
	l.mu.Lock()
	l.mu.compact(l.start.Position)
	needed := l.number
	if len(l.mu.runs) > 0 { // no later entry needs an older segment (invariant 5)
		needed = l.mu.runs[0].origin
	}

	numbers := slices.Sorted(maps.Keys(l.mu.segments))
	l.mu.Unlock()

	gone, _ := slices.BinarySearch(numbers, needed)
	if gone == 0 {
		return nil
	}
	return l.removeSegments(numbers[:gone])
}

// removeSegments removes segments, oldest first, so that a crash leaves no gap. Their files stay open, so they keep
// their disk space until Release frees it in small steps.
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

// path returns the file name of a segment. Errors contain it.
func (d *directory) path(number uint64) string { return filepath.Join(d.dir, segmentName(number)) }

// Stats returns the counters.
func (l *Log) Stats() Stats {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.mu.stats
	s.Segments = len(l.mu.segments)
	return s
}

// HardState returns the hard state that is durable. It must be called from the goroutine that appends.
func (l *Log) HardState() raft.HardState { return l.hard }

// SegmentBytes returns Options.SegmentBytes. It may be called concurrently.
func (l *Log) SegmentBytes() int64 { return l.opts.SegmentBytes }

// Close closes all files. Everything that Append has returned for is durable already. Afterwards, writes return
// ErrClosed.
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
