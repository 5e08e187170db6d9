package wal

import (
	"bytes"
	"fmt"
	"iter"

	"raftsman.dev/node/raft"
)

// This file decides what it means when a write (a group of records synced together) fails verification during recovery.
// Either it is a torn write that a crash interrupted, or it was durable and has been damaged since. Both possible
// mistakes are harmful. Treating damage as a torn write makes the member forget entries or a vote that it has
// acknowledged. Treating a torn write as damage makes an ordinary power loss cost the cluster a member.
//
// Only the data after the write can tell the two apart. Every write starts with a head record, which states the newest
// write that was durable at the time. The head also holds a summary of the previous write: the index, term and checksum
// of each entry.
//
//	proof that it was durable   a later head   verdict
//	no                          either         torn: the log ends before the write (findEnd)
//	yes                         yes            damaged: the replay continues at that head (continueAt)
//	yes                         no             damaged, and the term and vote after it are unknown: Open fails
//
// For example, if write 7 fails verification and the head of write 8 lists 7 as durable, 7 is damaged. If only zeros
// follow write 7, it is torn.
//
// Other terms in this file:
//
//   - The replay reads the log from its start during Open. r.write is the number of the write that it is reading, r.seg
//     is that write's segment, and r.i is the segment's index in r.numbers.
//   - A next record is a kind of record. It ends a segment, and is written once the following segment is durable.
//   - A seal is a write with only a head. An idle log appends it, without a sync, to prove that the last write is
//     durable.
//   - A restart empties the log when a snapshot replaces it.
//   - A fill restores the content of damaged entries from a peer's copy.
//
// Nothing in this file writes to the disk, because an Open that reports damage must leave the evidence unchanged.

// laterHead is a valid head record that was found after a write that fails verification. The rest of the head's own
// write may be invalid too.
type laterHead struct {
	i      int // the index of its segment in replay.numbers
	seg    *segment
	offset int64
	head   head
}

// candidates yields the offsets at or after from where a record of the given kind and size could start. Such an offset
// is aligned, has the matching kind byte, and leaves room for the record. The caller verifies the checksum.
//
// After damage no length field can be trusted, so the search cannot jump from record to record. It therefore also
// passes through client values. A value cannot pass for a record, because checksums include a salt that clients do not
// know.
func (s *segment) candidates(from int64, kind byte, size int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for at := from; at+size <= s.size; at++ {
			// Find the next byte that equals kind, and move to the offset at which its record would start.
			window := s.scan(at+kindOffset, 1)
			skip := bytes.IndexByte(window, kind)
			if skip < 0 {
				at += int64(len(window)) - 1
				continue
			}
			at += int64(skip)
			if at%align == 0 && at+size <= s.size && !yield(at) {
				return
			}
		}
	}
}

// heads yields every valid head record at or after from, with its offset.
func (s *segment) heads(from int64) iter.Seq2[int64, head] {
	return func(yield func(int64, head) bool) {
		for at := range s.candidates(from, kindHead, recordHeaderSize+headBodySize) {
			if h, _, ok := s.headAt(at); ok && !yield(at, h) {
				return
			}
		}
	}
}

// hasNextRecord reports whether there is a next record, which ends a segment, at or after from.
func (s *segment) hasNextRecord(from int64) bool {
	for at := range s.candidates(from, kindNext, nextRecordSize) {
		if s.isNextRecord(at) {
			return true
		}
	}
	return false
}

// findLaterHead is called when the current write fails verification. It returns the first valid head after that write,
// and whether anything proves that the write was durable. For write 7, each of these is proof:
//
//	a head that lists 7 or a later write as durable
//	the header of a segment that begins with write 8 or later    createSegment syncs all earlier writes first
//	a next record                                                it is written after such a header is durable
//
// The mere existence of a later head is not proof, because a seal is not synced. If write 7 is a seal, a power loss may
// lose it and keep the head of write 8, which lists only 6 as durable. The search therefore continues after the first
// head, to the end of the log if necessary.
func (r *replay) findLaterHead() (first *laterHead, proven bool, err error) {
	seg, from := r.seg, r.offset
	for i := r.i; i < len(r.numbers); i++ {
		if i > r.i {
			if seg, err = r.readSegment(r.numbers[i]); err != nil {
				return nil, false, err
			}
			from = segmentHeaderSize
			proven = proven || (seg.headerOK && seg.firstWrite > r.write)
		}

		for at, h := range seg.heads(from) {
			// The next segment continues the log from its first write on. A head in this segment with an even higher
			// number is left over from an abandoned write, and is not part of the log.
			abandoned := i == r.i && r.nextFirstWrite() != unknownWrite && h.number > r.nextFirstWrite()
			if h.number <= r.write || abandoned {
				continue
			}

			if first == nil {
				first = &laterHead{i: i, seg: seg, offset: at, head: h}
			}
			if proven || h.durable >= r.write {
				return first, true, nil
			}
		}

		proven = proven || seg.hasNextRecord(from)
	}
	return first, proven, nil
}

// continueAt skips the damaged writes that start at offset bad, and recovers the state after them from a later head.
// That head holds the hard state and the last index, but its summary covers only one write. For example:
//
//	write 5: entries 1 2    write 6: entries 3 4    write 7: entry 5    head of write 8: summary 5
//
//	damaged writes   entries before write 8
//	7                1 2 3 4 (5)               5 is lost: its position and checksum are known, its content is not
//	6 and 7          ? ? ? ? (5)               1 to 4 are unknown
//
// In the second case, entries 1 and 2 pass verification, but write 6 may have replaced them, so they are unknown too.
// That is not an error yet, because a later compaction or the store may make them unnecessary. checkStart decides that
// at the end.
//
// The replay of a log whose first segments were removed starts in the same way, at its first head.
func (r *replay) continueAt(later *laterHead, bad int64) error {
	h := &later.head
	// If the summary covers the only damaged write, the earlier entries stay valid. Otherwise they become unknown.
	switch {
	case r.write == unknownWrite: // the replay is only starting, so nothing is known about earlier entries
		r.forgetEntries()
	case h.number > r.write+1: // several writes are damaged, and the summary covers only the last
		r.forgetEntries()
		r.unknownErr = r.seg.corruption(bad, "writes %d to %d fail verification, and no summary of write %d exists",
			r.write, h.number-1, r.write)
	}

	r.index.closeRun() // later entries are not adjacent on disk to the entries before the damage
	if err := r.applySummary(later); err != nil {
		return later.seg.corruption(later.offset, "%v", err)
	}
	if r.lastIndex == unknownEnd { // the summary has neither an entry nor a restart
		r.lastIndex = h.lastIndex
	}

	// The summary must lead to the last index in the head. Otherwise the head belongs to a different history of this
	// log.
	if r.lastIndex != h.lastIndex {
		return later.seg.corruption(later.offset,
			"the head of write %d gives %d as the last index, but the log ends at %d",
			h.number, h.lastIndex, r.lastIndex)
	}

	// The damaged writes may have contained a vote. With the earlier hard state, the member could vote twice.
	r.hard = h.hard
	r.write = h.number

	// The head's own write is verified next, and could turn out to be torn. Open would then clear that write, including
	// the only summary of the damaged write. Remember the head and the summary, so that writeFirst can save the summary
	// first.
	r.summary = bytes.Clone(h.summary)
	r.tornHead = later

	return r.enter(later.i, later.seg, later.offset)
}

// forgetEntries marks all entries read so far, and the last index, as unknown.
func (r *replay) forgetEntries() {
	// A salvage, which rescues what it can from a log that Open rejects, still has a use for these entries.
	if r.salvaging {
		r.fragments = append(r.fragments, fragment{entries: r.known.all(), runs: r.index.runs, commit: r.hard.Commit})
	}

	r.index = index{}
	r.lastIndex = unknownEnd
	r.known = replayedEntries{}
}

// applySummary replays a damaged write from its summary. The write's entries become lost entries, without content.
func (r *replay) applySummary(later *laterHead) error {
	for b := later.head.summary; len(b) > 0; b = b[itemSize:] {
		x := readItem(b)
		var err error
		switch x.kind {
		case itemEntry:
			// The next Open can learn of this entry only from the summary, so the summary's segment must be kept.
			e := raft.Entry{Index: x.at.Index, Term: x.at.Term, Kind: raft.EntryLost, Sum: x.sum}
			err = r.addEntries([]raft.Entry{e}, run{first: e.Index, last: e.Index, origin: later.seg.number, lost: &e})
		case itemRestart:
			// A summary does not include the membership. A later log start or the store must supply it.
			r.restart(raft.LogStart{Position: x.at})
			r.membershipUnknown = true
			r.unknownErr = r.seg.corruption(r.offset, "write %d, which restarted the log at %v, fails verification",
				r.write, x.at)
		case itemFill:
			// The fill's content is gone too, so the entry stays lost.
			err = r.checkFill(x.at, x.sum)
		default:
			err = fmt.Errorf("a summary has an item of unknown kind %d", x.kind)
		}

		if err != nil {
			return err
		}
	}
	return nil
}

// findEnd ends the log before the current write, which failed verification at offset bad and is not proven durable.
// This is the normal end of a replay, where the "write" is just the zeros after the last record.
//
// Open clears everything after the end of the log. findEnd therefore returns a CorruptionError unless a crash explains
// everything that is there.
func (r *replay) findEnd(bad int64) error {
	// A segment whose creation was interrupted cannot take writes, so the log ends in the previous segment. However, a
	// next record in the previous segment shows that the creation had completed. In that case the segment was damaged
	// later, and may have held writes.
	if r.i > 0 && r.seg.creationInterrupted() && !r.previous.hasNextRecord {
		before, err := r.readSegment(r.numbers[r.i-1])
		if err != nil {
			return err
		}
		r.i--
		r.seg = before
		r.offset = r.previous.end
		// r.unproven is where the writes without proof begin. There are none, because createSegment syncs all writes.
		r.unproven = r.offset
	}

	switch {
	case r.write == unknownWrite:
		return r.seg.corruption(0, "all writes in the log fail verification")
	case r.write == firstWriteNumber && r.l.opts.Create && r.seg.creationInterrupted():
		// The crash interrupted the creation of the log itself, so Open creates it again.
		r.neverCreated = true
	case r.write == firstWriteNumber && !r.l.opts.Create:
		// The caller knows that the log was created, and create syncs the first write, so that write was durable.
		return r.seg.corruption(bad, "the first write of the log fails verification")
	case r.seg.unreadableReason(r.offset) != "":
		// Unreadable pages look like zeros to the search, which may therefore have missed the proof.
		return r.seg.corruption(r.offset, "the end of the log is unreadable and may have held acknowledged writes: %s",
			r.seg.unreadableReason(r.offset))
	case r.offset == segmentHeaderSize && !r.seg.headerOK:
		// This header was durable, so it was not torn by a crash. Whatever damaged it may also have erased the writes
		// after it.
		return r.seg.corruption(0, "the segment header fails verification")
	}

	return r.checkSegmentsAfterEnd()
}

// checkSegmentsAfterEnd checks the segments after the end of the log, which Open is about to remove. Segments are
// created one at a time, so a crash can leave at most one incomplete segment, which must be the last.
func (r *replay) checkSegmentsAfterEnd() error {
	for i := r.i + 1; i < len(r.numbers); i++ {
		s, err := r.readSegment(r.numbers[i])
		if err != nil {
			return err
		}

		isLast := i == len(r.numbers)-1
		if !isLast || !s.creationInterrupted() {
			return s.corruption(0, "the segment does not begin with write %d, which follows the segment before it",
				r.write)
		}
	}
	return nil
}

// creationInterrupted reports whether the segment may be the result of a crash during its creation. A single sync makes
// both its size and its header durable, so a crash before that sync may lose either. Nothing else is written before
// that sync, so any head in the segment shows that the creation had completed.
func (s *segment) creationInterrupted() bool {
	// An unreadable range may hide a head, and is never caused by a crash.
	lacksHeader := !s.headerOK && s.unreadableReason(0) == ""
	if !s.truncated && !lacksHeader {
		return false
	}

	for range s.heads(segmentHeaderSize) {
		return false
	}
	return true
}
