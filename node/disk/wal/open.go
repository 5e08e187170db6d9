package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/raft"
)

// Open reads the log, truncates a torn write at its end, and returns its content. Restored.Applied is left to the
// caller. An entry whose content is damaged, but whose index, term and checksum are known, is returned as a placeholder
// of kind raft.EntryLost. Damage beyond that is returned as *CorruptionError, which matches ErrCorrupt. The disk is
// unchanged in this case.
func Open(fsys vfs.FS, dir string, opts Options) (*Log, raft.Restored, error) {
	opts.SegmentBytes = cmp.Or(opts.SegmentBytes, 64<<20)
	opts.KeepBytes = cmp.Or(opts.KeepBytes, 32<<20)
	l := &Log{
		opts:      opts,
		syncs:     metrics.NewHistogram(metrics.DiskBounds()),
		opened:    opts.Clock.Now(),
		directory: directory{fs: fsys, dir: dir},
	}
	l.write = 1
	l.mu.segments = map[uint64]vfs.File{}

	restored, err := l.open()
	if err != nil {
		if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrMissing) {
			err = fmt.Errorf("open log %s: %w", dir, err)
		}
		return nil, raft.Restored{}, errors.Join(err, l.Close())
	}

	invariants.Check(l.CheckInvariants)
	return l, restored, nil
}

func (l *Log) open() (raft.Restored, error) {
	numbers, err := listSegments(l.fs, l.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return raft.Restored{}, err
	}
	if len(numbers) == 0 {
		return raft.Restored{}, l.create()
	}

	r := &replay{l: l, numbers: numbers}
	if err := r.run(); r.readErr != nil || err != nil {
		return raft.Restored{}, cmp.Or(r.readErr, err)
	}

	if r.missing {
		if err := l.removeSegments(numbers); err != nil {
			return raft.Restored{}, err
		}
		return raft.Restored{}, l.create()
	}

	if err := r.checkStart(); err != nil {
		return raft.Restored{}, err
	}
	if err := r.prepareWriting(); err != nil {
		return raft.Restored{}, err
	}
	return r.restored(), l.Seal()
}

// create makes a new log durable with its first, empty write. From then on a missing log is damage, even if nothing was
// appended.
func (l *Log) create() error {
	if !l.opts.Create {
		return fmt.Errorf("log %s: %w", l.dir, ErrMissing)
	}
	if err := errors.Join(l.fs.MkdirAll(l.dir), l.fs.SyncDir(filepath.Dir(l.dir))); err != nil {
		return err
	}
	return l.writeHead(true)
}

// listSegments returns the numbers of all segments in order.
func listSegments(fsys vfs.FS, dir string) ([]uint64, error) {
	names, err := fsys.List(dir)
	var numbers []uint64
	for _, name := range names { // sorted
		if n, ok := parseSegmentName(name); ok {
			numbers = append(numbers, n)
		}
	}
	return numbers, err
}

// checkStart checks that all entries after the log start, or after the position of the store, are known. Otherwise it
// returns damage. It decides whether the log must be cut or restarted at the position of the store.
func (r *replay) checkStart() error {
	covered := r.l.opts.Covered.Position
	from := r.firstKnown()
	complete := !r.membershipUnknown && from <= r.start.Position.Index+1
	if complete && (covered.Index <= r.start.Position.Index || !r.lostUpTo(covered.Index)) {
		return nil
	}
	if covered.Index+1 < from || covered.Index < r.start.Position.Index {
		return r.unknownErr
	}

	switch {
	case covered.Index > r.lastIndex: // the store is ahead of the log
		r.restartAtStore = true
	case covered.Index >= from:
		// After another term, the store switched to a snapshot, and the log was not restarted for it yet.
		r.restartAtStore = r.entries[covered.Index-from].Term != covered.Term
	case covered == r.start.Position:
	case len(r.entries) == 0: // the log has no entry after it
		r.restartAtStore = true
	case r.entries[0].Term == covered.Term || r.hard.Commit >= covered.Index:
		// The same term in the next entry, or the commit index, proves that the log contains this position.
	case r.entries[0].Term > covered.Term:
		return r.unknownErr
	default:
		r.restartAtStore = true
	}

	r.cutAtStore = !r.restartAtStore
	return nil
}

// lostUpTo reports whether an entry after the log start and up to index is lost.
func (r *replay) lostUpTo(index raft.Index) bool {
	return slices.ContainsFunc(r.entries, func(e raft.Entry) bool {
		return e.Lost() && e.Index > r.start.Position.Index && e.Index <= index
	})
}

// prepareWriting clears everything after the end of the log, so that it cannot reappear, and prepares the log for
// writing. Data that was read may exist only in the page cache, written by a process that crashed. It is synced first.
func (r *replay) prepareWriting() error {
	l := r.l
	if err := l.removeSegments(r.numbers[r.i+1:]); err != nil {
		return err
	}
	if !r.mustKeepTornWrite() {
		if err := r.seg.clearFrom(r.offset); err != nil {
			return err
		}
	}
	if err := errors.Join(r.seg.file.Sync(), l.fs.SyncDir(l.dir)); err != nil {
		return fmt.Errorf("sync segment %s: %w", l.path(r.seg.number), err)
	}

	l.state, l.durable = r.state, r.write-1
	l.file = r.seg.file
	l.number = r.seg.number
	l.offset = r.offset
	l.size = r.seg.size
	l.mu.index = r.index
	l.mu.index.compact(r.start.Position)
	return r.writeFirst()
}

// mustKeepTornWrite reports whether the head of the torn write at the end of the log is the only one that describes
// lost entries. It must stay until another head describes them.
func (r *replay) mustKeepTornWrite() bool {
	return r.described != nil && r.described.seg.number == r.seg.number
}

// writeFirst makes the first write after a start, if one is needed before the log can be used.
func (r *replay) writeFirst() error {
	l, torn := r.l, r.described
	if r.mustKeepTornWrite() {
		l.file = nil // the first head of the next segment will describe them
	}

	var err error
	covered := l.opts.Covered
	switch {
	case r.cutAtStore:
		err = l.compact(covered)
	case r.restartAtStore:
		r.replace(0, nil)
		err = l.restartAt(covered)
	case torn != nil || r.write == 1:
		err = l.writeHead(true)
	}

	if err != nil || torn == nil {
		return err
	}
	return l.replaceTornWrite(torn)
}

// restartAt empties the log, which then starts at the position of the store.
func (l *Log) restartAt(start raft.LogStart) error {
	hard := l.hard
	if hard.Term < start.Position.Term {
		hard = raft.HardState{Term: start.Position.Term}
	}
	if err := l.Append([]raft.Batch{{LogStart: &start, Hard: &hard}}); err != nil {
		return err
	}
	return l.dropCompacted()
}

// replaceTornWrite replaces a torn write by a next record, once a head in the next segment describes its lost entries.
func (l *Log) replaceTornWrite(torn *laterHead) error {
	if l.mu.segments[torn.seg.number] == nil { // the cut has removed it
		return nil
	}

	if err := torn.seg.clearFrom(torn.offset); err != nil {
		return err
	}
	if err := l.writeNextRecord(torn.seg.file, location{torn.seg.number, torn.offset}); err != nil {
		return err
	}
	if err := torn.seg.file.Sync(); err != nil {
		return fmt.Errorf("sync segment %s: %w", l.path(torn.seg.number), err)
	}

	return nil
}

// restored returns the content of the log after the first write.
func (r *replay) restored() raft.Restored {
	l := r.l
	for len(r.entries) > 0 && r.entries[0].Index <= l.start.Position.Index {
		r.entries = r.entries[1:]
	}
	l.mu.stats = Stats{TornBytes: r.tornBytes}
	for _, e := range r.entries {
		if e.Lost() {
			l.mu.stats.Lost++
		}
	}
	return raft.Restored{LogStart: l.start, Hard: l.hard, Entries: slices.Clip(r.entries), OnDisk: r.onDisk}
}

// firstKnown returns the first known index. entries holds everything from there to end.
func (r *replay) firstKnown() raft.Index { return r.lastIndex + 1 - raft.Index(len(r.entries)) }

// unknownEnd is the last index of a log of which nothing is known yet. An entry of any index may follow.
const unknownEnd = raft.Index(math.MaxInt64)
