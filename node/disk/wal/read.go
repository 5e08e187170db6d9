package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/raft"
)

// index says where the entries of a log are stored. Records are never rewritten, so a run may cover only a part of its
// records:
//
//	on disk    record A: 1 2    record B: 3 4    record C: 4 5, of a new leader
//	runs       1 to 3 in A and B                 4 to 5 in C
type index struct {
	start raft.Position // the log start
	runs  []run         // in order of index, without a gap
}

// run is the location of a gap-free range of entries: consecutive records of one segment, one fill, or one lost entry.
type run struct {
	first, last raft.Index
	segment     uint64
	offset      int64       // of the first record; for a fill, of the entry inside its record
	bytes       uint32      // from offset on, including the entries after last that were replaced
	fill        bool        // the run is one entry that was lost, and is stored in a fill
	closed      bool        // damaged bytes follow the run, so it must not grow
	lost        *raft.Entry // index, term and checksum of a lost entry; else nil
	// origin is the oldest segment that must be kept as long as the run is needed. For a fill this is the segment with
	// the lost entry's summary, because the fill applies only to an entry that is found lost there.
	origin uint64
}

// maxRunBytes is the size up to which a run grows by further records. Read loads a whole run to return one of its
// entries. A run takes 56 bytes of memory, so the index of a log of 10 GB takes less than 10 MB. With a run for each
// record it would take 1 GB if every write had one small entry.
const maxRunBytes = 128 << 10

// runOf returns the run of consecutive entries, from a record of that kind, that are stored at a location.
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

// inRecords reports whether the run consists of whole records of entries.
func (r *run) inRecords() bool { return !r.fill && r.lost == nil }

// extend adds the run that follows r in the log to r, and reports whether that was possible.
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

// closeRun makes the next entries begin a run of their own.
func (x *index) closeRun() {
	if n := len(x.runs); n > 0 {
		x.runs[n-1].closed = true
	}
}

// add adds a run. A fill replaces one lost entry. Any other run replaces everything from its first index on.
func (x *index) add(r run) {
	at := x.find(r.first)
	if r.fill {
		r.origin = x.runs[at].origin
		x.runs[at] = r
		return
	}

	// Only a run that replaces nothing may join the run before it, so that no index occurs twice in one run.
	replacesNothing := at == len(x.runs)
	if replacesNothing && at > 0 && x.runs[at-1].extend(r) {
		return
	}

	// A run that is replaced in part keeps its beginning, unless that is compacted: of the entries 15 to 24 in a log
	// that starts after 18, a new entry 19 leaves nothing.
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

// find returns the position of the run that holds an entry, or the number of runs if the entry is after the last one.
func (x *index) find(i raft.Index) int {
	at, _ := slices.BinarySearchFunc(x.runs, i, func(r run, i raft.Index) int { return cmp.Compare(r.last, i) })
	return at
}

// lostEntry returns the index, term and checksum of a lost entry, nil if the entry is not lost.
func (x *index) lostEntry(i raft.Index) *raft.Entry {
	if at := x.find(i); at < len(x.runs) && x.runs[at].first <= i {
		return x.runs[at].lost
	}
	return nil
}

// Read returns entries from index from on, at least one and about maxBytes of them, and the position before them. The
// span ends before the first lost entry. Read returns ErrLost if the entry at from is lost, ErrCompacted if from is at
// or before the log start, and an empty span if from is after the last entry.
func (l *Log) Read(from raft.Index, maxBytes int) (raft.Span, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	start := l.mu.start
	if from <= start.Index {
		return raft.Span{}, fmt.Errorf("read entry %d of a log that starts after %v: %w", from, start, ErrCompacted)
	}
	if lost := l.mu.lostEntry(from); lost != nil {
		return raft.Span{}, fmt.Errorf("entry %v of log %s: %w", lost.Position(), l.dir, ErrLost)
	}

	span, bytes := raft.Span{}, 0
	if from == start.Index+1 {
		span.Prev = start
	}

	// The loop begins one entry early, because Prev needs the term of that entry.
	for _, r := range l.mu.runs[l.mu.find(max(from-1, start.Index+1)):] {
		if bytes >= maxBytes || (r.lost != nil && r.first > from) {
			break
		}

		entries, err := l.readRun(r)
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

// readRun returns the entries of a run. A lost entry has no content.
func (l *Log) readRun(r run) ([]raft.Entry, error) {
	if r.lost != nil {
		return []raft.Entry{*r.lost}, nil
	}

	file := l.mu.segments[r.segment]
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

	// Later writes have replaced the entries after the end of the run.
	return slices.DeleteFunc(entries, func(e raft.Entry) bool { return e.Index > r.last }), nil
}

// decodeRun decodes the bytes of a run. It skips the records between the entries, such as heads and hard states. After
// an error rest begins with the record or the entry that is invalid.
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

// EndOfSegment returns the highest index up to limit after which a new segment begins, so that a compaction up to there
// removes a segment. The newest keep segments, at least 1, are not considered. It returns 0 if there is no such index.
//
// With the entries 1 to 9, 10 to 19 and 20 to 25 in three segments, and keep 1, the limit 15 gives 9, and 25 gives 19.
func (l *Log) EndOfSegment(limit raft.Index, keep int) raft.Index {
	l.mu.RLock()
	defer l.mu.RUnlock()

	runs := l.mu.runs
	if len(runs) == 0 {
		return 0
	}

	// Runs are in the order of their origins.
	newest := runs[len(runs)-1].origin
	needed := newest + 1 - min(uint64(keep), newest)
	if at := l.mu.find(limit + 1); at < len(runs) {
		needed = min(needed, runs[at].origin)
	}

	at, _ := slices.BinarySearchFunc(runs, needed, func(r run, n uint64) int { return cmp.Compare(r.origin, n) })
	if at == 0 {
		return 0
	}
	return runs[at-1].last
}
