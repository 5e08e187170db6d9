package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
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
	if opts.Salt == 0 {
		return nil, raft.Restored{}, fmt.Errorf("open log %s: Options.Salt is required", dir)
	}

	opts.Salt = fitSalt(opts.Salt)
	opts.SegmentBytes = cmp.Or(opts.SegmentBytes, 64<<20)
	opts.KeepBytes = cmp.Or(opts.KeepBytes, DefaultKeepBytes)
	l := &Log{
		opts:      opts,
		writes:    metrics.NewHistogram(metrics.DiskBounds()),
		syncs:     metrics.NewHistogram(metrics.DiskBounds()),
		opened:    opts.Clock.Now(),
		directory: directory{fs: fsys, dir: dir},
	}
	l.write = firstWriteNumber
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

// open first reads and decides, and only then changes the disk. A crash may interrupt each change, and the next Open
// must come to the same log.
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

	if r.neverCreated {
		if err := l.removeSegments(numbers); err != nil {
			return raft.Restored{}, err
		}
		return raft.Restored{}, l.create()
	}

	repair, err := r.checkStart()
	if err != nil {
		return raft.Restored{}, err
	}

	if err := r.prepareWriting(); err != nil {
		return raft.Restored{}, err
	}
	if err := r.writeFirst(repair); err != nil {
		return raft.Restored{}, err
	}

	// The member may acknowledge the last write from now on, so that write must not count as torn later.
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

// startRepair is how Open removes damage at the beginning of the log, where the store makes the entries unnecessary.
type startRepair int

const (
	keepStart      startRepair = iota
	cutAtStore                 // the entries after the position of the store stay
	restartAtStore             // no entry stays, because none follows the state of the store
)

// checkStart returns damage unless all entries after the log start, or after the position of the store, are known.
func (r *replay) checkStart() (startRepair, error) {
	covered := r.l.opts.Covered.Position.Index
	start := r.start.Position.Index

	complete := !r.membershipUnknown && r.firstKnown() <= start+1
	if complete && !r.lostUpTo(covered) {
		return keepStart, nil
	}

	// The store must reach the known entries. It must reach the log start too, which never moves back.
	if covered+1 < r.firstKnown() || covered < start {
		return keepStart, r.unknownErr
	}
	return r.repairAtStore()
}

// repairAtStore decides whether the entries after the position of the store follow its state. They may not: the store
// switches to a snapshot before the log restarts at it, and a crash may come in between.
//
// Both mistakes are unsafe. A wrong cut joins two histories, and a wrong restart drops acknowledged entries. For a
// store at 5@2 (index 5, term 2):
//
//	4@2              restart    the log ends before the store
//	5@2 6@3          cut
//	5@1 6@1          restart    the snapshot has overruled these entries
//	?                restart    no entry follows, so nothing is dropped
//	?   6@2          cut        the leader of term 2 created both 5@2 and 6@2
//	?   6@1          restart    terms never fall, so 6@1 does not follow 5@2
//	?   6@3          cut if the commit index is 5 or more, because only 5@2 is committed at 5; else damage
func (r *replay) repairAtStore() (startRepair, error) {
	covered := r.l.opts.Covered.Position
	from := r.firstKnown()
	first := r.known.first()

	switch {
	case covered.Index > r.lastIndex:
		return restartAtStore, nil
	case covered.Index >= from && r.known.atOrBefore(covered.Index).Term == covered.Term:
		return cutAtStore, nil
	case covered.Index >= from:
		return restartAtStore, nil
	case covered == r.start.Position: // only the membership is unknown, and the cut records it
		return cutAtStore, nil
	case first == nil:
		return restartAtStore, nil
	case first.Term == covered.Term || r.hard.Commit >= covered.Index:
		return cutAtStore, nil
	case first.Term < covered.Term:
		return restartAtStore, nil
	default:
		return keepStart, r.unknownErr
	}
}

// lostUpTo reports whether an entry after the log start and up to index is lost.
func (r *replay) lostUpTo(index raft.Index) bool {
	return slices.ContainsFunc(r.known.all(), func(e raft.Entry) bool {
		return e.Lost() && e.Index > r.start.Position.Index && e.Index <= index
	})
}

// prepareWriting clears everything after the end of the log, and hands the state of the replay to the log.
func (r *replay) prepareWriting() error {
	l := r.l
	if err := l.removeSegments(r.numbers[r.i+1:]); err != nil {
		return err
	}

	// The next write has the number and the offset of the torn write. If it were torn too, the old records could fill
	// its holes: they would pass their checksums.
	if !r.mustKeepTornWrite() {
		if err := r.seg.clearFrom(r.offset); err != nil {
			return err
		}
	}

	// The writes that were read may exist only in the page cache, left by a process that crashed. The next head names
	// them as durable, so that must be true first.
	if err := r.rewriteUnproven(); err != nil {
		return fmt.Errorf("write the end of segment %s again: %w", l.path(r.seg.number), err)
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
	return nil
}

// errEvicted is not damage: the next Open finds a torn write there.
var errEvicted = errors.New("it has changed since it was read, probably after a disk error: start the member again")

// rewriteUnproven writes the unproven end of the log again, with the same bytes, so that the next sync covers it.
//
// After a failed sync, Linux keeps the pages in its cache but marks them as clean. The next process reads them, and its
// own sync succeeds without writing them. The log would then continue after a hole, which only a power loss reveals.
//
// Dropping the file from the cache is no alternative. If the failed write went to preallocated blocks, ext4 may then
// fail all reads of these blocks, and the log would count as damaged.
func (r *replay) rewriteUnproven() error {
	from := r.unproven
	if from == segmentHeaderSize && r.seg.headerOK {
		from = 0 // the sync of the header may have failed
	}
	if from == r.offset {
		return nil
	}

	// The kernel may evict clean pages at any time, so the bytes are verified again. verifyWrite uses the same window.
	b := r.seg.bytesAt(from, r.offset-from)[:r.offset-from]
	if _, ok, _ := readSegmentHeader(b, r.seg.number); from == 0 && !ok {
		return cmp.Or(r.readErr, errEvicted)
	}
	for at := r.unproven; at < r.offset; {
		h, _, _, ok := r.seg.verifyWrite(at)
		if !ok {
			return cmp.Or(r.readErr, errEvicted)
		}
		at += int64(h.size)
	}

	_, err := r.seg.file.WriteAt(b, from)
	return err
}

// mustKeepTornWrite reports whether the log ends at tornHead. If an interrupted Open has already created the next
// segment, the log ends there instead, and clearing that segment destroys no summary that is needed.
func (r *replay) mustKeepTornWrite() bool {
	return r.tornHead != nil && r.tornHead.seg.number == r.seg.number
}

// writeFirst makes the first write after a start, if one is needed before the log can be used.
//
// The hard case is a damaged write 7 whose only summary is in the head of a torn write 8. To clear 8 and write it again
// in place would leave a moment without that head. After a crash there, 7 would be unproven and dropped as torn. So the
// new write 8 goes to a new segment first:
//
//	           segment 1                  segment 2
//	found      damaged 7, torn 8
//	step 1     damaged 7, torn 8          8, with the same summary
//	step 2     damaged 7, next record     8
func (r *replay) writeFirst(repair startRepair) error {
	l := r.l
	if r.mustKeepTornWrite() {
		l.file = nil // makes beginWrite create a segment
	}

	// Each of these writes begins with a head that holds the summary.
	var err error
	switch {
	case repair == cutAtStore:
		err = l.compact(l.opts.Covered)
	case repair == restartAtStore:
		r.known = replayedEntries{}
		err = l.restartAt(l.opts.Covered)
	case r.tornHead != nil || r.write == firstWriteNumber: // the latter completes an interrupted create
		err = l.writeHead(true)
	}

	if err != nil || r.tornHead == nil {
		return err
	}
	return l.replaceTornWrite(r.tornHead)
}

// restartAt empties the log, which then starts at the position of the store.
func (l *Log) restartAt(start raft.LogStart) error {
	// Package raft rejects a log with a term above the hard state's term. The old vote does not count in the new term.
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
	entries := r.known.all()
	entries = entries[countUpTo(entries, l.start.Position.Index):]

	l.mu.stats = Stats{TornBytes: r.tornBytes}
	for _, e := range entries {
		if e.Lost() {
			l.mu.stats.Lost++
		}
	}

	return raft.Restored{
		LogStart: l.start,
		Hard:     l.hard,
		Entries:  slices.Clip(entries),
		OnDisk:   r.known.onDisk(),
	}
}
