package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// This file has the in-memory index that maps log indexes to locations on disk, and the reads that use it. The log
// consists of numbered files, called segments, and a segment consists of records. A record of kindEntries holds
// consecutive entries.
//
// An entry is "lost" if its content is damaged on this disk, and a "fill" is a later record that restores that content
// from a peer. In a Log, l.mu embeds the index.

// index maps entries to their locations on disk, as a list of runs. Records are never rewritten, so a run may cover
// only part of its records:
//
//	on disk    record A: 1 2    record B: 3 4    record C: 4 5, from a new leader
//	runs       1 to 3 in A and B                 4 to 5 in C
type index struct {
	start raft.Position // the log start
	runs  []run         // sorted by index, without gaps
}

// run is the location of a range of consecutive entries. It is either consecutive records in one segment, one fill, or
// one lost entry.
type run struct {
	first, last raft.Index
	segment     uint64
	offset      int64       // the first record's offset; for a fill, the entry's offset
	bytes       uint32      // the size from offset on, including replaced entries after last
	fill        bool        // the run is one formerly lost entry that is stored in a fill
	closed      bool        // damaged bytes follow the run, so it must not be extended
	lost        *raft.Entry // for a lost entry, its index, term and checksum; otherwise nil
	// origin is the oldest segment that must be kept as long as the run is needed. For a fill, that is the segment that
	// describes the lost entry, because recovery applies a fill only to an entry that it has found to be lost.
	origin uint64
}

// maxRunBytes is the size up to which a run is extended with further records. It is a trade-off, because Read loads a
// whole run to return one of its entries. A run takes 56 bytes of memory, so the index for a 10 GB log takes less than
// 10 MB. With one run per record, it would take 1 GB if every write had one small entry.
const maxRunBytes = 128 << 10

// runOf returns the run for consecutive entries that are stored at the given location, in a record of the given kind.
func runOf(kind byte, entries []raft.Entry, at location, bytes int) run {
	return run{
		first:   entries[0].Index,
		last:    entries[len(entries)-1].Index,
		fill:    kind == kindFill,
		segment: at.segment,
		origin:  at.segment,
		offset:  at.offset,
		bytes:   uint32(bytes),
	}
}

// inRecords reports whether the run consists of whole entries records.
func (r *run) inRecords() bool { return !r.fill && r.lost == nil }

// extend merges next, which must follow r in the log, into r. It reports whether that was possible.
func (r *run) extend(next run) bool {
	bytes := next.offset + int64(next.bytes) - r.offset
	adjacent := r.inRecords() && next.inRecords() && !r.closed && r.segment == next.segment
	if !adjacent || bytes > maxRunBytes {
		return false
	}

	r.last = next.last
	r.bytes = uint32(bytes)
	return true
}

// closeRun makes the next entries start a new run.
func (x *index) closeRun() {
	if n := len(x.runs); n > 0 {
		x.runs[n-1].closed = true
	}
}

// add adds a run. A fill replaces one lost entry. Any other run replaces all entries from its first index on.
func (x *index) add(r run) {
	at := x.find(r.first)
	if r.fill {
		r.origin = x.runs[at].origin
		x.runs[at] = r
		return
	}

	// Merge with the previous run only if r replaces nothing, so that no index occurs twice within one run.
	replacesNothing := at == len(x.runs)
	if replacesNothing && at > 0 && x.runs[at-1].extend(r) {
		return
	}

	// A partly replaced run keeps its first entries, unless those are compacted. For example, if a run has entries 15
	// to 24 and the log starts after 18, a new entry 19 leaves nothing of that run.
	replacesAll := r.first == x.start.Index+1
	if !replacesAll && !replacesNothing && x.runs[at].first < r.first {
		x.runs[at].last = r.first - 1
		at++
	}
	x.runs = append(x.runs[:at], r)
}

// compact moves the log start, and removes the runs before it.
func (x *index) compact(start raft.Position) {
	x.start = start
	x.runs = slices.Delete(x.runs, 0, x.find(start.Index+1))
}

// find returns the position in x.runs of the run that holds entry i, or len(x.runs) if i is after the last entry.
func (x *index) find(i raft.Index) int {
	at, _ := slices.BinarySearchFunc(x.runs, i, func(r run, i raft.Index) int { return cmp.Compare(r.last, i) })
	return at
}

// lostEntry returns the placeholder for entry i if that entry is lost, and nil otherwise.
func (x *index) lostEntry(i raft.Index) *raft.Entry {
	if at := x.find(i); at < len(x.runs) && x.runs[at].first <= i {
		return x.runs[at].lost
	}
	return nil
}

// Read returns the entries starting at index from, and the position before them. It returns at least one entry, and
// about maxBytes in total. The span ends before the first lost entry. Read returns ErrLost if the entry at from is
// lost, ErrCompacted if from is at or before the log start, and an empty span if from is after the last entry.
//
// Read holds no lock while it reads the disk. Otherwise one slow read of an old segment would block the next Append,
// and behind that Append every call of Stats, on which the member's main loop and its metrics depend.
func (l *Log) Read(from raft.Index, maxBytes int) (raft.Span, error) {
	for {
		start, runs, err := l.locate(from, maxBytes)
		if err != nil {
			return raft.Span{}, err
		}

		span, err := l.readSpan(runs, from, maxBytes)
		if err != nil && l.hasRemovedAny(runs) {
			continue // the error only shows that the file was released in the meantime
		}
		if err == nil && from == start.Index+1 {
			span.Prev = start
		}
		return span, err
	}
}

// openRun is a copy of a run, with the file of its segment. The file is nil if it is not open.
type openRun struct {
	run
	file vfs.File
}

// locate returns the log start, and the runs that Read may need. They stay readable until their segments are removed,
// because records are never rewritten.
func (l *Log) locate(from raft.Index, maxBytes int) (start raft.Position, runs []openRun, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	start = l.mu.start
	if from <= start.Index {
		return start, nil, fmt.Errorf("read entry %d of a log that starts after %v: %w", from, start, ErrCompacted)
	}
	if lost := l.mu.lostEntry(from); lost != nil {
		return start, nil, fmt.Errorf("entry %v of log %s: %w", lost.Position(), l.dir, ErrLost)
	}

	// Start one entry early, because Prev needs that entry's term.
	bytes := 0
	for _, r := range l.mu.runs[l.mu.find(max(from-1, start.Index+1)):] {
		if bytes >= maxBytes || (r.lost != nil && r.first > from) {
			break
		}

		runs = append(runs, openRun{r, l.mu.segments[r.segment]})
		if r.first > from { // an earlier run may consist mostly of entries before from
			bytes += int(r.bytes)
		}
	}
	return start, runs, nil
}

// hasRemovedAny reports whether the file of one of the runs has left the log since locate.
func (l *Log) hasRemovedAny(runs []openRun) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	return slices.ContainsFunc(runs, func(r openRun) bool { return r.file != nil && l.mu.segments[r.segment] == nil })
}

// readSpan reads about maxBytes of entries from the runs, starting at from. It sets Prev if the runs include it.
func (l *Log) readSpan(runs []openRun, from raft.Index, maxBytes int) (raft.Span, error) {
	span, bytes := raft.Span{}, 0
	for _, r := range runs {
		if bytes >= maxBytes {
			break
		}

		entries, err := l.readRun(r.run, r.file)
		if err != nil {
			return raft.Span{}, err
		}

		for _, e := range entries {
			switch {
			case e.Index == from-1:
				span.Prev = e.Position()
			case e.Index >= from && (bytes < maxBytes || len(span.Entries) == 0):
				span.Entries = append(span.Entries, e)
				bytes += e.Size()
			}
		}
	}

	return span, nil
}

// readRun returns a run's entries from the file of its segment. For a lost entry it returns the placeholder, which has
// no content.
func (l *Log) readRun(r run, file vfs.File) ([]raft.Entry, error) {
	if r.lost != nil {
		return []raft.Entry{*r.lost}, nil
	}
	if file == nil {
		return nil, fmt.Errorf("segment %s: %w", l.path(r.segment), ErrClosed)
	}

	b := make([]byte, r.bytes)
	if _, err := file.ReadAt(b, r.offset); err != nil {
		return nil, fmt.Errorf("read %d bytes at %d of segment %s: %w", r.bytes, r.offset, l.path(r.segment), err)
	}

	entries, rest, err := l.decodeRun(r, b)
	if err != nil {
		return nil, &CorruptionError{
			File:   segmentName(r.segment),
			Offset: r.offset + int64(len(b)-len(rest)),
			Reason: err.Error(),
		}
	}

	// Drop the entries after the end of the run, which later writes have replaced.
	return slices.DeleteFunc(entries, func(e raft.Entry) bool { return e.Index > r.last }), nil
}

// decodeRun decodes a run's bytes, and skips records of other kinds, such as hard states. After an error, rest starts
// at the invalid record or entry.
func (l *Log) decodeRun(r run, b []byte) (entries []raft.Entry, rest []byte, err error) {
	if r.fill {
		return decodeEntries(b)
	}

	for rest = b; len(rest) > 0; {
		at := location{r.segment, r.offset + int64(len(b)-len(rest))}
		kind, body, size, ok := readRecord(rest, at, l.opts.Salt)
		if !ok {
			return nil, rest, errors.New("the record fails verification")
		}

		if kind == kindEntries {
			more, _, err := decodeEntries(body)
			if err != nil {
				return nil, rest, err
			}
			entries = append(entries, more...)
		}
		rest = rest[size:]
	}
	return entries, nil, nil
}

// EndOfSegment returns the highest index, up to limit, that is the last entry of a segment, so that compacting up to
// that index frees the segment. It ignores the newest keep segments, where keep must be at least 1. It returns 0 if
// there is no such index.
//
// For example, with entries 1 to 9, 10 to 19 and 20 to 25 in three segments, and keep set to 1, a limit of 15 gives 9,
// and a limit of 25 gives 19.
func (l *Log) EndOfSegment(limit raft.Index, keep int) raft.Index {
	l.mu.RLock()
	defer l.mu.RUnlock()

	runs := l.mu.runs
	if len(runs) == 0 {
		return 0
	}

	// Find the oldest segment that must stay. That is the oldest of the newest keep segments, unless the entry after
	// limit needs an even older segment. For example, if segment 7 is the newest and keep is 2, segments 6 and 7 stay.
	newest := runs[len(runs)-1].origin
	needed := newest + 1 - min(uint64(keep), newest)
	if at := l.mu.find(limit + 1); at < len(runs) {
		needed = min(needed, runs[at].origin)
	}

	// The result is the end of the last run before that segment. A binary search works, because runs are also sorted by
	// origin.
	at, _ := slices.BinarySearchFunc(runs, needed, func(r run, n uint64) int { return cmp.Compare(r.origin, n) })
	if at == 0 {
		return 0
	}
	return runs[at-1].last
}
