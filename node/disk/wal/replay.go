package wal

import (
	"bytes"
	"errors"
	"fmt"

	"raftsman.dev/node/raft"
)

// replay reads the segments in order and rebuilds the state of the log.
type replay struct {
	l       *Log
	numbers []uint64 // of the segments on disk
	readErr error    // the first read error that is not damage

	// The state after write number write-1. entries ends at lastIndex. Everything before the first of them is unknown.
	state
	index             index
	entries           []raft.Entry
	heldBytes         int        // payload of entries, in bytes
	onDisk            raft.Index // commands up to this index have no payload, see dropPayloads
	membershipUnknown bool       // the position of start is known, its membership is not
	unknownErr        error      // why the first entries are unknown

	// The current position. At the end it is the position of the next write.
	i         int // index of the current segment in numbers
	seg, next *segment
	offset    int64
	announced bool       // the previous segment ends with a next record
	left      int64      // end of the last write in the previous segment
	missing   bool       // no log exists: the creation of its first segment was interrupted
	tornBytes int64      // see Stats.TornBytes
	described *laterHead // the newest head that describes lost entries, if it belongs to a torn write

	// A damaged log is cut at the position of the store, or restarts there.
	cutAtStore, restartAtStore bool
}

// enter continues at an offset of segment i.
func (r *replay) enter(i int, seg *segment, offset int64) (err error) {
	r.i = i
	r.seg = seg
	r.next = nil
	r.offset = offset
	if i+1 < len(r.numbers) {
		r.next, err = r.readSegment(r.numbers[i+1])
	}
	return err
}

// enterNext continues with the next segment.
func (r *replay) enterNext(announced bool) error {
	r.announced, r.left = announced, r.offset
	return r.enter(r.i+1, r.next, segmentHeaderSize)
}

// run reads the log, write by write, to its end. It continues after a damaged write if a later head describes it.
func (r *replay) run() error {
	first, err := r.readSegment(r.numbers[0])
	if err != nil {
		return err
	}

	r.write = 1
	if first.number != 1 {
		r.write = 0 // set from the first head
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
	}
}

// advance continues with the next segment if the current one ends here, and with the next write otherwise.
func (r *replay) advance() (done bool, err error) {
	if r.next == nil {
		return r.step(0)
	}

	limit := r.next.firstWrite // 0 if unknown
	if limit != 0 && r.write == limit {
		return false, r.leaveSegment(limit)
	}

	// If the first write of the next segment is unknown, only a next record shows where this segment ends.
	adjacent := r.next.number == r.seg.number+1
	if limit == 0 && r.write != 0 && adjacent && r.seg.isNextRecord(r.offset) {
		return false, r.enterNext(true)
	}
	return r.step(limit)
}

// leaveSegment continues with the next segment, which begins with the current write number. This segment may hold an
// abandoned write after its last valid one, but no proof that this write was durable.
func (r *replay) leaveSegment(limit uint64) error {
	announced := r.seg.isNextRecord(r.offset)
	if !announced && r.seg.endFrom(r.offset) > r.offset {
		for _, h := range r.seg.heads(r.offset) {
			if h.durable >= limit {
				return r.next.corruption(
					0, "the segment begins with write %d, but write %d was durable in the segment before it",
					limit, h.durable)
			}
		}
	}
	return r.enterNext(announced)
}

// step applies the next write. If it fails verification, step continues at a later head or finds the end of the log.
func (r *replay) step(limit uint64) (done bool, err error) {
	h, records, bad, ok := r.seg.verifyWrite(r.offset)
	switch {
	case ok && h.number == r.write:
		if err := r.applyWrite(h, records); err != nil {
			return true, err
		}
		r.dropPayloads()
		r.offset += int64(h.size)
		return false, nil
	case ok && h.number < r.write:
		return true, r.seg.corruption(r.offset, "found write %d, expected write %d", h.number, r.write)
	case ok:
		bad = r.offset
	}

	next, proven, err := r.findLaterHead(limit)
	switch {
	case err != nil:
		return true, err
	case !proven:
		return true, r.findEnd(bad)
	case next == nil:
		return true, r.seg.corruption(bad,
			"write %d was durable and fails verification, and no later write describes it", r.write)
	}

	return false, r.continueAt(next, bad)
}

// applyWrite applies a verified write. If its content contradicts the log, it was written that way, so this is damage.
func (r *replay) applyWrite(h head, records []record) error {
	if h.hard != r.hard || h.lastIndex != r.lastIndex {
		return r.seg.corruption(
			r.offset, "the head of write %d gives hard state %+v and last index %d, but the log has %+v and %d",
			h.number, h.hard, h.lastIndex, r.hard, r.lastIndex)
	}

	r.summary = nil
	r.unproven = len(records) > 0
	r.described = nil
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

func (r *replay) restart(start raft.LogStart) {
	r.start, r.membershipUnknown = start, false
	r.index, r.lastIndex = index{}, start.Position.Index
	r.replace(0, nil)
}

// replace replaces the entries from position n of the slice on.
func (r *replay) replace(n int, by []raft.Entry) {
	r.heldBytes += payloadBytes(by) - payloadBytes(r.entries[n:])
	if n == 0 {
		r.entries, r.onDisk = by, 0
		return
	}
	r.onDisk = min(r.onDisk, r.entries[n-1].Index)
	r.entries = append(r.entries[:n], by...)
}

func payloadBytes(entries []raft.Entry) int {
	n := 0
	for i := range entries {
		n += len(entries[i].Payload)
	}
	return n
}

// dropPayloads drops the payload of the oldest committed commands while more than KeepBytes are in memory. These
// entries cannot be replaced any more, and Read finds them on disk. It stops before a lost entry, whose content must be
// fetched from a peer first.
func (r *replay) dropPayloads() {
	if r.heldBytes <= r.l.opts.KeepBytes {
		return
	}

	from := r.firstKnown()
	committed := min(r.hard.Commit, r.lastIndex)
	for next := max(r.onDisk+1, from); next <= committed && r.heldBytes > r.l.opts.KeepBytes; next++ {
		e := &r.entries[next-from]
		if e.Lost() {
			return
		}
		if e.Kind == raft.EntryCommand {
			r.heldBytes -= len(e.Payload)
			e.Payload = nil
		}
		r.onDisk = next
	}
}

// decodeEntries decodes the body of a record of entries or fills. After an error rest begins with the entry that is
// invalid.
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
	return r.addEntries(entries, runOf(rec.kind, entries, location{r.seg.number, rec.offset}, len(rec.body)))
}

// addEntries adds entries to the log. They replace everything from their first index on.
func (r *replay) addEntries(entries []raft.Entry, at run) error {
	first, from := entries[0].Index, r.firstKnown()
	switch {
	case first == 0 || (first > r.lastIndex+1 && r.lastIndex != unknownEnd):
		return fmt.Errorf("entry %d does not follow entry %d", first, r.lastIndex)
	case first <= r.start.Position.Index:
		return fmt.Errorf("entry %d is before the log start %d", first, r.start.Position.Index)
	case first <= from:
		r.replace(0, entries)
	default:
		r.replace(int(first-from), entries)
	}

	r.lastIndex = at.last
	r.index.add(at)
	return nil
}

// applyFills restores the content of lost entries. A fill before the first known entry belongs to an entry that was
// removed since. A fill of an entry that is not lost has the same content and is not needed.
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
		if from := r.firstKnown(); e.Index >= from && r.entries[e.Index-from].Lost() {
			r.entries[e.Index-from] = e
			r.heldBytes += len(e.Payload)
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
	if e := r.entries[at.Index-r.firstKnown()]; e.Term != at.Term || e.Sum != sum {
		return fmt.Errorf("fill of entry %v with checksum %08x, but the log has %v with %08x",
			at, sum, e.Position(), e.Sum)
	}
	return nil
}
