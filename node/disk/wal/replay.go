package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"raftsman.dev/node/raft"
)

// This file reads the log at startup and rebuilds its state. The log is a sequence of numbered writes. Each write is a
// group of records that were synced together, and starts with a head record that describes the state before the write.
// corruption.go takes over when a write fails verification. doc.go describes the format and defines the terms.

const (
	// unknownWrite is used as the write number until a segment header or a head has provided the real one.
	unknownWrite = 0
	// unknownEnd is used as the last index while nothing is known about the log. An entry with any index may follow it.
	unknownEnd = raft.Index(math.MaxInt64)
)

// replay reads the segments in order and rebuilds the log's state.
//
// After damage, some entries may be unknown (?), and others may be lost, which means that their position is known but
// their content is not, like (7) below. The known entries are always a suffix of the log:
//
//	start   firstKnown  lastIndex
//	3  ?  ?  6  (7)  8  9
//
// A compaction record (cut) only moves start, so firstKnown may also be before start. The restored method drops those
// entries at the end.
type replay struct {
	l       *Log
	numbers []uint64 // the numbers of the segments on disk
	readErr error    // the first read error that is not data loss; it overrides any other result

	// The state before the current write, whose number is state.write.
	state
	index             index
	known             replayedEntries // from firstKnown to lastIndex
	membershipUnknown bool            // the position of start is known, but its membership is not
	unknownErr        error           // why entries or the membership are unknown; returned if they are needed

	// The position of the current write. After the replay, it is the position for the next write.
	i         int      // the index of seg in numbers
	seg, next *segment // next is nil in the last segment
	offset    int64
	unproven  int64 // the writes in seg from here to offset are valid, but not proven durable

	// previous describes how the segment before seg ends. findEnd needs it only if seg contains no head. It is always
	// set in that case, because only enterNext can lead into such a segment.
	previous struct {
		end           int64 // the offset after its last write
		hasNextRecord bool
	}

	// tornHead is the head at which continueAt has resumed, until that head's write is verified. If it is still set
	// after the replay, that write is torn, and its head holds the only summary of a damaged write.
	tornHead     *laterHead
	tornBytes    int64 // see Stats.TornBytes
	neverCreated bool  // the creation of the first segment was interrupted, so no log exists

	// salvaging is set by Salvage, which also needs the entries that precede unreadable writes. They are collected in
	// fragments.
	salvaging bool
	fragments []fragment
}

// firstKnown returns the index of the first known entry, or lastIndex+1 if no entry is known.
func (r *replay) firstKnown() raft.Index {
	if first := r.known.first(); first != nil {
		return first.Index
	}
	return r.lastIndex + 1
}

// nextFirstWrite returns the number of the next segment's first write, or unknownWrite.
func (r *replay) nextFirstWrite() uint64 {
	if r.next == nil {
		return unknownWrite
	}
	return r.next.firstWrite
}

// enter moves the replay to the given offset in seg, whose index in r.numbers is i.
func (r *replay) enter(i int, seg *segment, offset int64) (err error) {
	r.i = i
	r.seg = seg
	r.next = nil
	r.offset = offset
	r.unproven = offset
	if i+1 < len(r.numbers) {
		r.next, err = r.readSegment(r.numbers[i+1])
	}
	return err
}

// enterNext moves the replay to the start of the next segment.
func (r *replay) enterNext(hasNextRecord bool) error {
	r.previous.end = r.offset
	r.previous.hasNextRecord = hasNextRecord
	return r.enter(r.i+1, r.next, segmentHeaderSize)
}

// run reads the log to its end, one write at a time. It continues after a damaged write if a later head describes that
// write.
func (r *replay) run() error {
	first, err := r.readSegment(r.numbers[0])
	if err != nil {
		return err
	}

	r.write = firstWriteNumber
	if first.number != 1 {
		// Either compactions have removed the first segments, or they are missing. Only the final log start will tell.
		r.write = unknownWrite
		r.unknownErr = &CorruptionError{
			File:   segmentName(1),
			Reason: fmt.Sprintf("the first segment on disk is %d, but entries before it are needed", first.number),
		}
	}

	if err := r.enter(0, first, segmentHeaderSize); err != nil {
		return err
	}
	for {
		if done, err := r.advance(); done || err != nil {
			return err
		}
		r.known.shrink(r.hard.Commit, r.l.opts.KeepBytes)
	}
}

// advance moves to the next segment if the current segment ends here, and otherwise processes the next write.
//
// A segment's end is determined by the first write number in the next segment. The next record that terminates a
// segment is only a fallback, because it is not synced and may be missing.
func (r *replay) advance() (done bool, err error) {
	if r.next == nil || r.write == unknownWrite {
		return r.step()
	}
	if r.write == r.next.firstWrite {
		return false, r.leaveSegment()
	}

	// The next segment's first write number is unreadable, so rely on the next record.
	adjacent := r.next.number == r.seg.number+1
	if r.next.firstWrite == unknownWrite && adjacent && r.seg.isNextRecord(r.offset) {
		return false, r.enterNext(true)
	}
	return r.step()
}

// leaveSegment moves to the next segment, which starts with the current write number.
//
// The rest of this segment may hold an abandoned write with the same number. That is a torn write that an interrupted
// Open had not cleared yet (see writeFirst). However, if a head proves that write to be durable, it was not torn, and
// the log has two conflicting histories.
func (r *replay) leaveSegment() error {
	hasNextRecord := r.seg.isNextRecord(r.offset)
	if !hasNextRecord && r.seg.endFrom(r.offset) > r.offset {
		for _, h := range r.seg.heads(r.offset) {
			if h.durable >= r.write {
				return r.next.corruption(
					0, "the segment begins with write %d, but write %d was durable in the segment before it",
					r.write, h.durable)
			}
		}
	}
	return r.enterNext(hasNextRecord)
}

// step applies the next write. If that write fails verification, step either continues at a later head or ends the log.
func (r *replay) step() (done bool, err error) {
	h, records, bad, ok := r.seg.verifyWrite(r.offset)
	switch {
	case ok && h.number == r.write:
		if err := r.applyWrite(h, records); err != nil {
			return true, err
		}

		// This head proves all earlier writes, so only its own write remains unproven.
		if h.durable == h.number-1 {
			r.unproven = r.offset
		}
		r.offset += int64(h.size)
		return false, nil
	case ok && h.number < r.write: // a crash cannot leave an older write here
		return true, r.seg.corruption(r.offset, "found write %d, expected write %d", h.number, r.write)
	case ok: // earlier writes are missing, and findLaterHead will find this write's head
		bad = r.offset
	}

	later, proven, err := r.findLaterHead()
	switch {
	case err != nil:
		return true, err
	case !proven:
		return true, r.findEnd(bad)
	case later == nil:
		return true, r.seg.corruption(bad,
			"write %d was durable and fails verification, and no later write describes it", r.write)
	}

	return false, r.continueAt(later, bad)
}

// applyWrite applies a verified write. If its content contradicts the log, that cannot be the result of a crash, so
// applyWrite returns a CorruptionError.
func (r *replay) applyWrite(h head, records []record) error {
	// Checksums cannot detect a stale copy of a block in the right place, but such a block's head rarely matches the
	// log's state.
	if h.hard != r.hard || h.lastIndex != r.lastIndex {
		return r.seg.corruption(
			r.offset, "the head of write %d gives hard state %+v and last index %d, but the log has %+v and %d",
			h.number, h.hard, h.lastIndex, r.hard, r.lastIndex)
	}

	r.tornHead = nil
	r.needsSeal = len(records) > 0 // a lone head contains nothing that a seal would protect

	// Rebuild the summary from the records. If this is the last write, the first head after Open must contain it.
	r.summary = nil
	for _, rec := range records {
		if err := r.applyRecord(rec); err != nil {
			return r.seg.corruption(rec.offset, "%v", err)
		}
	}

	r.write++
	return nil
}

func (r *replay) applyRecord(rec record) error {
	var err error
	switch rec.kind {
	case kindHard:
		r.hard, err = readHard(rec.body)
	case kindCut:
		r.start, err = readLogStart(rec.body)
		r.membershipUnknown = false
		if err == nil && r.start.Position.Index > r.lastIndex {
			err = fmt.Errorf("cut at %d, but the log ends at %d", r.start.Position.Index, r.lastIndex)
		}
	case kindRestart:
		var start raft.LogStart
		if start, err = readLogStart(rec.body); err == nil {
			r.summary = appendSummary(r.summary, &raft.Batch{LogStart: &start})
			r.restart(start)
		}
	case kindEntries:
		err = r.applyEntries(rec)
	case kindFill:
		err = r.applyFills(rec)
	}
	return err
}

// restart empties the log. Earlier entries no longer matter, even if they were lost or unknown.
func (r *replay) restart(start raft.LogStart) {
	r.start, r.membershipUnknown = start, false
	r.index, r.lastIndex = index{}, start.Position.Index
	r.fragments = nil
	r.known = replayedEntries{}
}

// decodeEntries decodes the body of an entries or fill record. After an error, rest starts at the invalid entry.
func decodeEntries(b []byte) (entries []raft.Entry, rest []byte, err error) {
	for len(b) > 0 {
		e, after, err := raft.DecodeEntry(b)
		if err != nil {
			return entries, b, err
		}
		if e.Index > maxIndex {
			return entries, b, fmt.Errorf("entry index %d is out of range", e.Index)
		}
		entries = append(entries, e)
		b = after
	}
	if len(entries) == 0 {
		return nil, nil, errors.New("record holds no entries")
	}
	return entries, nil, nil
}

func (r *replay) applyEntries(rec record) error {
	entries, _, err := decodeEntries(bytes.Clone(rec.body))
	if err != nil {
		return err
	}
	if err := checkContiguous(entries); err != nil {
		return err
	}
	r.summary = appendSummary(r.summary, &raft.Batch{Entries: entries})
	at := location{r.seg.number, rec.offset - recordHeaderSize}
	return r.addEntries(entries, runOf(rec.kind, entries, at, recordHeaderSize+len(rec.body)))
}

// addEntries adds entries to the log, replacing all entries from their first index on.
func (r *replay) addEntries(entries []raft.Entry, at run) error {
	first := entries[0].Index
	switch {
	case first == 0 || (first > r.lastIndex+1 && r.lastIndex != unknownEnd):
		return fmt.Errorf("entry %d does not follow entry %d", first, r.lastIndex)
	case first <= r.start.Position.Index:
		return fmt.Errorf("entry %d is before the log start %d", first, r.start.Position.Index)
	}

	r.known.add(entries)
	r.lastIndex = at.last
	r.index.add(at)
	return nil
}

// applyFills restores the content of lost entries from a fill record. It ignores a fill before the first known entry,
// because that entry has been removed since. It also ignores a fill for an entry that is not lost, because the content
// is the same.
func (r *replay) applyFills(rec record) error {
	fills, _, err := decodeEntries(bytes.Clone(rec.body))
	if err != nil {
		return err
	}

	r.summary = appendSummary(r.summary, &raft.Batch{Repairs: fills})
	at := location{r.seg.number, rec.offset}
	for i, e := range fills {
		if err := r.checkFill(e.Position(), e.Sum); err != nil {
			return err
		}
		if r.known.fill(e) {
			r.index.add(runOf(rec.kind, fills[i:i+1], at, e.Size()))
		}
		at.offset += int64(e.Size())
	}

	return nil
}

// checkFill rejects a fill whose term or checksum differs from the entry at its index.
func (r *replay) checkFill(at raft.Position, sum uint32) error {
	if at.Index < r.firstKnown() {
		return nil
	}
	if at.Index > r.lastIndex {
		return fmt.Errorf("fill of entry %v, but the log ends at %d", at, r.lastIndex)
	}
	if e := r.known.at(at.Index); e != nil && (e.Term != at.Term || e.Sum != sum) {
		return fmt.Errorf("fill of entry %v with checksum %08x, but the log has %v with %08x",
			at, sum, e.Position(), e.Sum)
	}
	return nil
}
