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

// This file opens a log and repairs it after a crash or after disk corruption. A replay (replay.go) first reads the log
// and decides what is wrong with it. The code here then makes the necessary changes on disk.
//
// These terms describe the layout of the log:
//
//	segment       one file of the log
//	next record   the marker that ends a segment
//	write         a numbered group of records that were synced together
//	head          the first record of a write
//	summary       the index, term and checksum of each entry of a write, which the next write's head repeats
//	proven        a write is proven if a later head states that it was durable
//	seal          to append a head without other records, so that the last write is proven too
//
// They let Open tell a crash from corruption. Take a log with the writes 6, 7 and 8:
//
//	unreadable              conclusion                                 Open
//	part of 8               8 is unproven: a crash has "torn" it       drops write 8
//	an entry of 7           8 has its summary: the entry is "lost"     returns it as lost; a peer can repair it
//	the entry and summary   the entry is "unknown"                     fails, unless the store has the entry
//
// The store is the state machine. Its position (Options.Covered) is the last entry that it has made durable.

// Open reads the log, truncates a torn write at its end, and returns the log's content. The caller must set
// Restored.Applied. An entry whose content is damaged, but whose index, term and checksum are known, is returned as a
// placeholder of kind raft.EntryLost. For worse damage, Open returns a *CorruptionError, which matches ErrCorrupt, and
// leaves the disk unchanged.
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

// open first reads the whole log and decides what to do, and only then changes the disk. A crash may interrupt any
// change, and the next Open must then arrive at the same log.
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

	// Seal the last write, because the member may acknowledge it from now on, and it must never be mistaken for a torn
	// write.
	return r.restored(), l.Seal()
}

// create creates a new log, and makes it durable with a first, empty write. From then on a missing log counts as
// damage, even if nothing was ever appended.
func (l *Log) create() error {
	if !l.opts.Create {
		return fmt.Errorf("log %s: %w", l.dir, ErrMissing)
	}
	if err := errors.Join(l.fs.MkdirAll(l.dir), l.fs.SyncDir(filepath.Dir(l.dir))); err != nil {
		return err
	}
	return l.writeHead(true)
}

// listSegments returns the numbers of all segments in ascending order.
func listSegments(fsys vfs.FS, dir string) ([]uint64, error) {
	names, err := fsys.List(dir)
	var numbers []uint64
	for _, name := range names { // names is sorted
		if n, ok := parseSegmentName(name); ok {
			numbers = append(numbers, n)
		}
	}
	return numbers, err
}

// startRepair specifies how Open removes damage at the start of the log, in entries that the store already contains.
type startRepair int

const (
	keepStart      startRepair = iota
	cutAtStore                 // compact up to the store's position, and keep the later entries
	restartAtStore             // drop all entries, because none follows the store's state
)

// checkStart decides whether the start of the log needs a repair. A damaged entry that the store already contains is
// not needed, so the log can simply start after the store's position. For a log with entries 11 to 20, of which 15 is
// damaged:
//
//	entry 15   store at   result
//	lost       12         keepStart: a peer repairs the entry
//	lost       17         repairAtStore
//	unknown    17         repairAtStore
//	unknown    12         a CorruptionError (r.unknownErr)
//
// r.firstKnown is the index from which on no entry is unknown. r.known holds the entries that the replay has found.
func (r *replay) checkStart() (startRepair, error) {
	covered := r.l.opts.Covered.Position.Index
	start := r.start.Position.Index

	// Nothing needs repair if the membership at the log start and all later entries are known, and no entry that the
	// store has is lost.
	complete := !r.membershipUnknown && r.firstKnown() <= start+1
	if complete && !r.lostUpTo(covered) {
		return keepStart, nil
	}

	// Otherwise the store must stand in for the damaged entries. It cannot if an unknown entry lies after the
	// store's position, or if that position is before the log start, which never moves backward.
	if covered+1 < r.firstKnown() || covered < start {
		return keepStart, r.unknownErr
	}
	return r.repairAtStore()
}

// repairAtStore decides whether the entries after the store's position follow the store's state. They may not, because
// the store switches to a snapshot before the log is restarted at that snapshot, and a crash may happen in between.
//
// Both mistakes are unsafe. Wrongly keeping the entries (cut) joins two histories, and wrongly dropping them (restart)
// loses acknowledged entries. For a store at 5@2 (index 5, term 2), where ? is an unknown entry at index 5:
//
//	the log   decision   reason
//	4@2       restart    the log ends before the store
//	5@2 6@3   cut        the log contains the store's position
//	5@1 6@1   restart    the snapshot has superseded these entries
//	?         restart    no entry follows, so nothing is dropped
//	?   6@2   cut        the leader of term 2 created both 5@2 and 6@2
//	?   6@1   restart    terms never decrease, so 6@1 does not follow 5@2
//	?   6@3   cut        if the commit index is at least 5, because only 5@2 is committed at 5; otherwise Open fails
func (r *replay) repairAtStore() (startRepair, error) {
	store := r.l.opts.Covered.Position
	firstKnown := r.firstKnown()
	firstEntry := r.known.first()

	switch {
	case store.Index > r.lastIndex:
		return restartAtStore, nil
	case store.Index >= firstKnown && r.known.atOrBefore(store.Index).Term == store.Term:
		return cutAtStore, nil
	case store.Index >= firstKnown:
		return restartAtStore, nil
	case store == r.start.Position: // only the membership is unknown, and the cut will record it
		return cutAtStore, nil
	// From here on, the entry at the store's position is unknown: these are the rows with "?" in the table.
	case firstEntry == nil:
		return restartAtStore, nil
	case firstEntry.Term == store.Term || r.hard.Commit >= store.Index:
		return cutAtStore, nil
	case firstEntry.Term < store.Term:
		return restartAtStore, nil
	default:
		return keepStart, r.unknownErr
	}
}

// lostUpTo reports whether any entry between the log start and index is lost.
func (r *replay) lostUpTo(index raft.Index) bool {
	return slices.ContainsFunc(r.known.all(), func(e raft.Entry) bool {
		return e.Lost() && e.Index > r.start.Position.Index && e.Index <= index
	})
}

// prepareWriting clears everything after the end of the log, and transfers the replay's state to the Log.
func (r *replay) prepareWriting() error {
	l := r.l
	// The replay has stopped at the end of the log, at r.offset in the segment r.seg, whose number is r.numbers[r.i].
	if err := l.removeSegments(r.numbers[r.i+1:]); err != nil {
		return err
	}

	// Clear the torn write, because the next write will have the same number and offset. If that write were torn too,
	// the old records could fill its holes and pass their checksums.
	if !r.mustKeepTornWrite() {
		if err := r.seg.clearFrom(r.offset); err != nil {
			return err
		}
	}

	// The writes that were just read may exist only in the page cache, left there by a process that crashed. The next
	// head will list them as durable, so make them durable first.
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

// errEvicted is returned if the end of the log changes between two reads. It does not mean corruption, because the next
// Open will find a torn write there.
var errEvicted = errors.New("it has changed since it was read, probably after a disk error: start the member again")

// rewriteUnproven writes the unproven end of the log again, with the same bytes, so that the next sync covers it.
//
// After a failed sync, Linux keeps the pages in its cache but marks them as clean. The next process can read them, and
// its own sync succeeds without writing them. The log would then continue after a hole that only a power loss reveals.
//
// Dropping the file from the page cache is not an alternative. If the failed write went to preallocated blocks, ext4
// may then fail all reads of those blocks, and the log would count as damaged.
func (r *replay) rewriteUnproven() error {
	// r.unproven is the offset of the first unproven write. If that is the segment's first write, include the header.
	from := r.unproven
	if from == segmentHeaderSize && r.seg.headerOK {
		from = 0 // the header's sync may have failed too
	}
	if from == r.offset {
		return nil
	}

	// The kernel may evict clean pages at any time, so verify the bytes again. verifyWrite reads from the same
	// in-memory window as b.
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

// mustKeepTornWrite reports whether the torn write at the end of the log must not be cleared yet. r.tornHead is set if
// the head of that write holds the only summary of a damaged write (see writeFirst).
//
// If an interrupted Open has already created the next segment, the log ends in that new segment. Clearing the end of
// the log then leaves the torn head in the previous segment untouched, so the result is false.
func (r *replay) mustKeepTornWrite() bool {
	return r.tornHead != nil && r.tornHead.seg.number == r.seg.number
}

// writeFirst performs the first write after opening, if one is needed: to repair the start of the log, to finish
// creating the log, or to save a summary from a torn head.
//
// The hard case is a damaged write 7 whose only summary is in the head of a torn write 8. Clearing 8 and rewriting it
// in place would leave a moment without that head. After a crash at that moment, 7 would be unproven and would be
// dropped as torn. The new write 8 therefore goes to a new segment first:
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

	// Each of these writes starts with a head that holds the summary.
	var err error
	switch {
	case repair == cutAtStore:
		err = l.compact(l.opts.Covered)
	case repair == restartAtStore:
		r.known = replayedEntries{}
		err = l.restartAt(l.opts.Covered)
	case r.tornHead != nil || r.write == firstWriteNumber: // the second condition completes an interrupted create
		err = l.writeHead(true)
	}

	if err != nil || r.tornHead == nil {
		return err
	}
	return l.replaceTornWrite(r.tornHead)
}

// restartAt empties the log, and makes it start at the store's position.
func (l *Log) restartAt(start raft.LogStart) error {
	// Package raft rejects a log whose term is above the hard state's term, so raise the term. The old vote does not
	// apply to the new term.
	hard := l.hard
	if hard.Term < start.Position.Term {
		hard = raft.HardState{Term: start.Position.Term}
	}
	if err := l.Append([]raft.Batch{{LogStart: &start, Hard: &hard}}); err != nil {
		return err
	}
	return l.dropCompacted()
}

// replaceTornWrite overwrites a torn write with the marker that ends a segment (a "next record"). Call it only once a
// head in the next segment has repeated the torn write's summary.
func (l *Log) replaceTornWrite(torn *laterHead) error {
	if l.mu.segments[torn.seg.number] == nil { // the compaction has removed that segment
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

// restored returns the log's content, as it is after writeFirst.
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
