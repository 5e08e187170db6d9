package wal

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"raftsman.dev/node/raft"
)

// This file reads the log at startup and rebuilds its state. The log is a series of files, called segments, that hold
// consecutively numbered writes. A write is a group of records that were synced together:
//
//	segment 1: header (first write: 1) | write 1 | write 2 | link record
//	segment 2: header (first write: 3) | write 3 | zeros
//
//	write 3:   head | entries 7 8 | hard state
//
// The first record of a write is its head. The head holds the write's number, the hard state and the last index before
// the write, and the number of the newest write that was durable at the time. It also holds a summary of the previous
// write: the index, term and checksum of each entry.
//
// A write is "proven" if later data, such as a head, shows that it was durable. This matters when a write fails its
// checksums. An unproven write counts as torn by a crash, and the log ends before it. A proven write was damaged later,
// and the replay continues at a later head (corruption.go).
//
// The link record ends a segment, and holds the number of the following segment. The format calls it a "next record",
// so isNextRecord and hasNextRecord refer to this kind of record.

const (
	// unknownWrite is used as the write number until a segment header or a head has provided the real one.
	unknownWrite = 0
	// unknownEnd is used as the last index while nothing is known about the log. An entry with any index may follow it.
	unknownEnd = raft.Index(math.MaxInt64)
)

// replay reads the segments in order and rebuilds the log's state.
//
// In this example, the log is compacted up to entry 3, and two writes are damaged:
//
//	start   firstKnown  lastIndex
//	3  ?  ?  (6)  7  8  9
//
// Entry 6 is lost: its content is damaged, but a summary has supplied its index, term and checksum. Entries 4 and 5 are
// unknown, because no summary describes them. Lost entries count as known, and the known entries are always a suffix of
// the log.
//
// A compaction only moves start, so firstKnown may also be before start. Such entries are dropped after the replay.
type replay struct {
	l       *Log
	numbers []uint64 // the numbers of the segments on disk
	readErr error    // the first read error that is not data loss; it overrides any other result

	// The embedded state describes the log before the current write, which is the write to be read next. It provides
	// the fields write (the current write's number), hard, start, lastIndex, summary and needsSeal.
	state
	index             index           // where each known entry is stored on disk
	known             replayedEntries // from firstKnown to lastIndex
	membershipUnknown bool            // the position of start is known, but its membership is not
	unknownErr        error           // why entries or the membership are unknown; returned if they are needed

	// The position of the current write. After the replay, it is the position for the next write.
	i         int      // seg is the segment numbers[i]
	seg, next *segment // next is the segment after seg, or nil
	offset    int64    // in seg
	unproven  int64    // the writes in seg from here to offset are valid, but not proven durable

	// previous describes how the segment before seg ends. If a crash interrupted the creation of seg, findEnd uses it
	// to end the log in that earlier segment.
	previous struct {
		end           int64 // the offset after its last write
		hasNextRecord bool
	}

	// tornHead is the head at which the replay has resumed after a damaged write. It is cleared once the rest of that
	// head's write passes verification. If it is still set after the replay, that write is torn, and Open must copy the
	// head's summary before it erases the write.
	tornHead     *laterHead
	tornBytes    int64 // the size of the torn write, for Stats.TornBytes
	neverCreated bool  // the creation of the first segment was interrupted, so no log exists

	// salvaging is set by Salvage, which reads what is left of a log that Open rejects. Known entries that later damage
	// turns into unknown entries are then saved in fragments instead of being dropped.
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

// enterNext moves the replay to the start of the next segment. hasNextRecord is whether the current segment ends with a
// link record.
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
		// Segment 1 is gone. That is normal after a compaction, and is damage otherwise. Prepare the error now. It is
		// returned after the replay only if the log turns out to need the missing entries.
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
		// Limit the memory: keep the commands of committed entries only up to KeepBytes.
		r.known.shrink(r.hard.Commit, r.l.opts.KeepBytes)
	}
}

// advance moves to the next segment if the current segment ends here, and otherwise processes one write. done is true
// at the end of the log.
//
// A segment ends when the expected write is the first write of the next segment, according to that segment's header.
// The link record is only a fallback, because it is not synced and may be missing.
func (r *replay) advance() (done bool, err error) {
	if r.next == nil || r.write == unknownWrite {
		return r.step()
	}
	if r.write == r.next.firstWrite {
		return false, r.leaveSegment()
	}

	// If the next segment's header is unreadable, rely on the link record.
	adjacent := r.next.number == r.seg.number+1
	if r.next.firstWrite == unknownWrite && adjacent && r.seg.isNextRecord(r.offset) {
		return false, r.enterNext(true)
	}
	return r.step()
}

// leaveSegment moves to the next segment, which starts with the current write number.
//
// The rest of this segment may hold another write with that number. For example, Open finds write 8 torn, writes a new
// write 8 to a new segment, and crashes before it has erased the torn one. That leftover is harmless. However, if a
// head after the leftover lists write 8 as durable, it was not torn. The log then has two conflicting histories.
func (r *replay) leaveSegment() error {
	hasNextRecord := r.seg.isNextRecord(r.offset)
	hasLeftover := !hasNextRecord && r.seg.endFrom(r.offset) > r.offset // nonzero bytes follow the last write
	if hasLeftover {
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

// step applies the current write. If that write is invalid or missing, step either continues at a later head or ends
// the log.
func (r *replay) step() (done bool, err error) {
	h, records, badOffset, valid := r.seg.verifyWrite(r.offset)
	switch {
	case valid && h.number == r.write:
		if err := r.applyWrite(h, records); err != nil {
			return true, err
		}

		// If this head proves all earlier writes, only its own write remains unproven.
		if h.durable == h.number-1 {
			r.unproven = r.offset
		}
		r.offset += int64(h.size)
		return false, nil
	case valid && h.number < r.write: // a crash cannot leave an older write here
		return true, r.seg.corruption(r.offset, "found write %d, expected write %d", h.number, r.write)
	case valid: // a later write is here, so the expected write is missing; the search below finds this head
		badOffset = r.offset
	}

	// The expected write is unusable. Search the rest of the log for a head to resume at, and for proof that the write
	// was durable. Without proof, this is the end of the log, which is also how an undamaged log ends.
	later, proven, err := r.findLaterHead()
	switch {
	case err != nil:
		return true, err
	case !proven:
		return true, r.findEnd(badOffset)
	case later == nil:
		return true, r.seg.corruption(badOffset,
			"write %d was durable and fails verification, and no later write describes it", r.write)
	}

	return false, r.continueAt(later, badOffset)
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

	// A seal is a write with only a head, which an idle log appends to prove its last write. A seal needs no seal.
	r.needsSeal = len(records) > 0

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

// applyRecord applies one record of a verified write.
func (r *replay) applyRecord(rec record) error {
	var err error
	switch rec.kind {
	case kindHard:
		r.hard, err = readHard(rec.body)
	case kindCut: // a compaction has moved the log start
		r.start, err = readLogStart(rec.body)
		r.membershipUnknown = false
		if err == nil && r.start.Position.Index > r.lastIndex {
			err = fmt.Errorf("cut at %d, but the log ends at %d", r.start.Position.Index, r.lastIndex)
		}
	case kindRestart: // a snapshot has replaced the log
		var start raft.LogStart
		if start, err = readLogStart(rec.body); err == nil {
			r.summary = appendSummary(r.summary, &raft.Batch{LogStart: &start})
			r.restart(start)
		}
	case kindEntries:
		err = r.applyEntries(rec)
	case kindFill: // a peer has supplied the content of lost entries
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
	recordStart := location{r.seg.number, rec.offset - recordHeaderSize} // rec.offset is the offset of the body
	return r.addEntries(entries, runOf(rec.kind, entries, recordStart, recordHeaderSize+len(rec.body)))
}

// addEntries adds entries to the log, replacing all entries from their first index on. stored is their index range and
// their location on disk.
func (r *replay) addEntries(entries []raft.Entry, stored run) error {
	first := entries[0].Index
	switch {
	case first == 0 || (first > r.lastIndex+1 && r.lastIndex != unknownEnd):
		return fmt.Errorf("entry %d does not follow entry %d", first, r.lastIndex)
	case first <= r.start.Position.Index:
		return fmt.Errorf("entry %d is before the log start %d", first, r.start.Position.Index)
	}

	r.known.add(entries)
	r.lastIndex = stored.last
	r.index.add(stored)
	return nil
}

// applyFills restores the content of lost entries from a fill record, which holds a peer's copies of them. It ignores a
// copy whose index is before the first known entry, because that entry has been removed since. It also ignores a copy
// of an entry that is not lost, because the content is the same.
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
