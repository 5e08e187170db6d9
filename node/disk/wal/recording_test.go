package wal

import (
	"bytes"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// This file is the reference implementation for the corruption tests. recordLog writes a log, and records where each
// write is stored and what the log contained after it. Given a damaged copy of the files, corruptedLog.expected then
// computes what Open must return, by comparing the bytes with the original instead of verifying checksums.
//
// The log is a sequence of numbered writes, each a group of records that were synced together. A write's first record,
// its head, states which earlier write was durable ("proves" it), and summarizes the previous write. A segment that is
// full ends with a "next record". The expected result follows from these rules:
//
//   - A damaged write that nothing proves may have been torn by a crash. The log ends before it.
//   - If a damaged write is proven and the next head is intact, the write's entries are "lost": the summary gives their
//     positions and checksums, but not their content.
//   - If that head is damaged too, all entries so far are "unknown", because the write may have replaced any of them.
//   - Open fails if it needs an unknown entry. It does not need the entries up to "covered", the store's position.
//
// A cut record moves the log start, a restart record replaces the log with a snapshot, and a fill repairs lost entries.

// checkedHeaderBytes is the size of a segment header without its padding.
const checkedHeaderBytes = 44

// recordedWrite is one write as it is stored on the undamaged disk.
type recordedWrite struct {
	segment  uint64
	at       int64
	headSize int64 // the size of the head record, without padding
	head     head
	records  []record
}

// recording is an undamaged log with all its writes, and the log's state after each write.
type recording struct {
	files  image
	writes []recordedWrite   // sorted by number, without gaps
	states map[uint64]model  // by write number
	segs   map[uint64]header // by segment number
}

// recordLog runs a random workload with restarts, seals the log, and returns the recording.
func recordLog(t *testing.T, seed uint64, steps int) *recording {
	t.Helper()
	o := &workload{rng: rand.New(rand.NewPCG(seed, 3))}
	disk := vfstest.NewMem()
	r := &recording{states: map[uint64]model{}, segs: map[uint64]header{}}
	opts := Options{SegmentBytes: 4096, Create: true, Salt: testSalt}
	var l *Log

	// note records the model's state for all writes since the last call.
	note := func() {
		for n := l.write - 1; n > 0; n-- {
			if _, ok := r.states[n]; ok {
				return
			}
			r.states[n] = o.model.clone()
		}
	}

	for i := range steps {
		if i%12 == 0 {
			if l != nil {
				must(t, l.Close())
			}
			var err error
			l, _, err = Open(disk, "log", opts)
			must(t, err)
			note()
		}
		must(t, o.step(l))
		note()
	}

	must(t, l.Seal())
	note()
	must(t, l.Close())
	r.files = imageOf(t, disk)
	r.parse(t)
	return r
}

// parse finds the segment headers and the writes in r.files.
func (r *recording) parse(t *testing.T) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(r.files)) {
		number, _ := parseSegmentName(name)
		s := inMemory(number, r.files[name])
		h, ok, _ := readSegmentHeader(s.window.data, number)
		if !ok {
			t.Fatalf("the header of undamaged segment %d is invalid", number)
		}

		r.segs[number] = h
		for at := int64(segmentHeaderSize); ; {
			h, records, _, ok := s.verifyWrite(at)
			if !ok {
				break
			}
			if n := len(r.writes); n > 0 && r.writes[n-1].head.number+1 != h.number {
				t.Fatalf("write number = %d, want %d", h.number, r.writes[n-1].head.number+1)
			}

			r.writes = append(r.writes, recordedWrite{
				segment:  number,
				at:       at,
				headSize: int64(recordHeaderSize + headBodySize + len(h.summary)),
				head:     h,
				records:  records,
			})

			at += int64(h.size)
		}
	}
}

// byteRange is a range of bytes in a segment.
type byteRange struct {
	segment  uint64
	from, to int64
}

// parts returns the byte ranges of all segment headers and all records.
func (r *recording) parts() []byteRange {
	var all []byteRange
	for number := range r.segs {
		all = append(all, byteRange{number, 0, checkedHeaderBytes})
	}

	for _, w := range r.writes {
		all = append(all, byteRange{w.segment, w.at, w.at + w.headSize})
		for _, rec := range w.records {
			all = append(all, byteRange{w.segment, rec.offset - recordHeaderSize, rec.offset + int64(len(rec.body))})
		}
	}

	slices.SortFunc(all, func(a, b byteRange) int {
		if a.segment != b.segment {
			return int(a.segment) - int(b.segment)
		}
		return int(a.from - b.from)
	})

	return all
}

// corruptedLog is a damaged copy of a recording. holes are the ranges that cannot be read.
type corruptedLog struct {
	recording *recording
	files     image
	holes     []byteRange
}

// isIntact reports whether a range is unchanged and readable.
func (x *corruptedLog) isIntact(s byteRange) bool {
	now, was := x.files[segmentName(s.segment)], x.recording.files[segmentName(s.segment)]
	if int64(len(now)) < s.to || !bytes.Equal(now[s.from:s.to], was[s.from:s.to]) {
		return false
	}
	return !x.isUnreadable(s)
}

// isUnreadable reports whether a range overlaps an unreadable hole.
func (x *corruptedLog) isUnreadable(s byteRange) bool {
	return slices.ContainsFunc(x.holes, func(h byteRange) bool {
		return h.segment == s.segment && h.from < s.to && s.from < h.to
	})
}

func (x *corruptedLog) headIsIntact(w *recordedWrite) bool {
	return x.isIntact(byteRange{w.segment, w.at, w.at + w.headSize})
}

func (x *corruptedLog) writeIsIntact(w *recordedWrite) bool {
	ok := x.headIsIntact(w)
	for _, rec := range w.records {
		ok = ok && x.isIntact(byteRange{w.segment, rec.offset - recordHeaderSize, rec.offset + int64(len(rec.body))})
	}
	return ok
}

// proven returns the newest write that the undamaged data still proves to be durable, through a head, a segment header
// or a next record.
func (x *corruptedLog) proven() uint64 {
	proven := uint64(0)
	for i := range x.recording.writes {
		// A head proves the write that it lists as durable.
		if w := &x.recording.writes[i]; x.headIsIntact(w) {
			proven = max(proven, w.head.durable)
		}
	}

	// A segment is created only after all earlier writes are durable.
	for number, h := range x.recording.segs {
		if x.isIntact(byteRange{number, 0, checkedHeaderBytes}) {
			proven = max(proven, h.firstWrite-1)
		}
	}

	// A next record proves the last write of its segment, which it directly follows.
	for i := range x.recording.writes {
		w := &x.recording.writes[i]
		end := w.at + int64(w.head.size)
		endsSegment := i+1 < len(x.recording.writes) && x.recording.writes[i+1].segment != w.segment
		if endsSegment && x.isIntact(byteRange{w.segment, end, end + nextRecordSize}) {
			proven = max(proven, w.head.number)
		}
	}

	return proven
}

// expectation is the expected result of Open: either a corruption error (damaged), or the log in model.
type expectation struct {
	damaged bool
	model   model
}

// knownEntries holds the entries whose position is known, by index. Their content may be lost.
type knownEntries map[raft.Index]raft.Entry

// cutFrom removes the entries from index first on.
func (m knownEntries) cutFrom(first raft.Index) {
	for i := range m {
		if i >= first {
			delete(m, i)
		}
	}
}

// expected returns the expected result of Open for a store at covered. It goes through the writes in order, and tracks
// the log start and the known entries. membershipUnknown is set while the log start comes from a summary, which has its
// position but not its membership.
func (x *corruptedLog) expected(covered raft.LogStart) expectation {
	proven, last := x.proven(), uint64(0)
	known, start := knownEntries{}, raft.LogStart{}
	membershipUnknown := false
	for i := range x.recording.writes {
		w := &x.recording.writes[i]
		described := i+1 < len(x.recording.writes) && x.headIsIntact(&x.recording.writes[i+1])
		state := x.recording.states[w.head.number]

		// If a compaction has removed earlier segments, the first head still describes the last removed write.
		if i == 0 && w.head.number > 1 && x.headIsIntact(w) {
			known.applySummary(w.head.summary)
		}

		switch {
		case x.writeIsIntact(w):
			start, membershipUnknown = known.applyWrite(w.records, start, membershipUnknown)
		case w.head.number > proven:
			// The write counts as torn, and the log ends before it.
			return x.expectedAtEnd(known, start, membershipUnknown, last, covered)
		case described:
			// The write's entries are lost.
			if at, restarted := known.applySummary(x.recording.writes[i+1].head.summary); restarted {
				start, membershipUnknown = raft.LogStart{Position: at}, true
			}
		default:
			// Nothing describes the write, so all entries are unknown.
			clear(known)
		}

		known.cutFrom(state.last().Index + 1)
		last = w.head.number
	}

	return x.expectedAtEnd(known, start, membershipUnknown, last, covered)
}

// applyWrite applies the records of an intact write, and returns the updated start and membershipUnknown.
func (m knownEntries) applyWrite(records []record, start raft.LogStart, membershipUnknown bool) (raft.LogStart, bool) {
	for _, rec := range records {
		switch rec.kind {
		case kindCut, kindRestart:
			start, _ = readLogStart(rec.body)
			membershipUnknown = false
			if rec.kind == kindRestart {
				clear(m)
			}
		case kindEntries, kindFill:
			entries, _, _ := decodeEntries(rec.body)
			if rec.kind == kindEntries {
				m.cutFrom(entries[0].Index)
			}
			for _, e := range entries {
				m[e.Index] = e
			}
		}
	}
	return start, membershipUnknown
}

// applySummary applies the summary of a damaged write, whose entries become lost. If that write restarted the log, it
// returns the new log start.
func (m knownEntries) applySummary(summary []byte) (at raft.Position, restarted bool) {
	for ; len(summary) > 0; summary = summary[itemSize:] {
		switch x := readItem(summary); x.kind {
		case itemRestart:
			clear(m)
			at, restarted = x.at, true
		case itemEntry:
			m.cutFrom(x.at.Index)
			m[x.at.Index] = raft.Entry{Index: x.at.Index, Term: x.at.Term, Sum: x.sum}
		}
	}
	return at, restarted
}

// expectedAtEnd returns the expected result for a log whose last usable write has the number last.
func (x *corruptedLog) expectedAtEnd(
	known knownEntries,
	start raft.LogStart,
	membershipUnknown bool,
	last uint64,
	covered raft.LogStart,
) expectation {
	// Open fails if no write is usable, if a durable write is missing at the end, or if it cannot find the end.
	if last == 0 || last < x.proven() || x.endIsUnknown(last) {
		return expectation{damaged: true}
	}

	state := x.recording.states[last].clone()

	// Unknown and lost entries that the store covers make Open cut the log. Other unknown entries make it fail.
	mustCut := membershipUnknown
	for i := start.Position.Index + 1; i <= state.last().Index; i++ {
		e, isKnown := known[i]
		isCovered := i <= covered.Position.Index
		if !isKnown && !isCovered {
			return expectation{damaged: true}
		}
		if isCovered && (!isKnown || e.Lost()) {
			mustCut = true
		}
	}

	if mustCut {
		at := covered.Position
		next, hasNext := known[at.Index+1]
		_, hasCovered := known[at.Index]

		// Open may be unable to tell whether the entries after the store's position follow the store's state. That
		// happens if the entry at that position is unknown and possibly uncommitted, and the next entry has a later
		// term. Open also fails if the cut would move the log start backward.
		undecidable := hasNext && !hasCovered && at != start.Position && next.Term > at.Term &&
			state.hard.Commit < at.Index
		if at.Index < start.Position.Index || undecidable {
			return expectation{damaged: true}
		}
		start = covered
		if at.Index > state.last().Index && state.hard.Term < at.Term {
			state.hard = raft.HardState{Term: at.Term} // the log restarts at the store's position
		}
	}

	w := model{start: start, hard: state.hard}
	for i := start.Position.Index + 1; i <= state.last().Index; i++ {
		w.entries = append(w.entries, known[i])
	}
	return expectation{model: w}
}

// endIsUnknown reports whether Open cannot be sure that the log ends with the write numbered last.
func (x *corruptedLog) endIsUnknown(last uint64) bool {
	w := &x.recording.writes[last-x.recording.writes[0].head.number]
	end := w.at + int64(w.head.size)
	number, from := w.segment, end // where the next write would be

	// A next record refers to a segment of which nothing can be identified, and which may have held writes.
	next, hadNext := x.recording.segs[number+1]
	endsSegment := hadNext && next.firstWrite == last+1
	if endsSegment && !x.headerKnown(number+1) && x.isIntact(byteRange{number, end, end + nextRecordSize}) {
		return true
	}

	_, nextExists := x.files[segmentName(number+1)]
	if endsSegment && nextExists && x.headerKnown(number+1) {
		number, from = number+1, segmentHeaderSize
	}

	// An unreadable range or a truncated file may hide further writes.
	truncated := len(x.files[segmentName(number)]) < len(x.recording.files[segmentName(number)])
	if truncated || x.isUnreadable(byteRange{number, from, math.MaxInt64}) {
		return true
	}
	if x.writeIsIntact(w) {
		return false
	}

	// The last write is damaged, so only a later head can give the state after it.
	for i := range x.recording.writes {
		if n := &x.recording.writes[i]; n.head.number > last && x.headIsIntact(n) {
			return false
		}
	}

	return true
}

// headerKnown reports whether a segment's first write number can still be read, from its header or its first head.
func (x *corruptedLog) headerKnown(number uint64) bool {
	if x.isIntact(byteRange{number, 0, checkedHeaderBytes}) {
		return true
	}
	for i := range x.recording.writes {
		if w := &x.recording.writes[i]; w.segment == number && w.at == segmentHeaderSize {
			return x.headIsIntact(w)
		}
	}
	return false
}
