package wal

import (
	"bytes"
	"fmt"
	"iter"

	"raftsman.dev/node/raft"
)

// This file decides what a write that fails verification means. Both wrong answers are harmful. If a damaged write is
// taken for a torn write, the member forgets entries or a vote that it has acknowledged. If a torn write is taken for
// damage, an ordinary power loss costs the cluster a member. Only the data after the write tells them apart:
//
//	proof that it was durable   a later head   verdict
//	no                          either         torn: the log ends before it (findEnd)
//	yes                         yes            damaged: the replay continues at that head (continueAt)
//	yes                         no             damaged, and the term and vote after it are unknown: Open fails
//
// doc.go defines the terms: head, seal, summary, cut, fill, next record and salt.
//
// Nothing here writes to the disk. An Open that reports damage must leave the evidence as it was.

// laterHead is a valid head record after a write that fails verification. The rest of its own write may fail too.
type laterHead struct {
	i      int // position of its segment in replay.numbers
	seg    *segment
	offset int64
	head   head
}

// candidates returns every aligned offset at or after from at which a record of a kind and size may begin: its kind
// byte matches. After damage no length field can be trusted, so the search cannot go from record to record. It
// therefore passes through the values of clients, which cannot imitate a record because they lack the salt.
func (s *segment) candidates(from int64, kind byte, size int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for at := from; at+size <= s.size; at++ {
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

// heads returns every valid head record at or after from, with its offset.
func (s *segment) heads(from int64) iter.Seq2[int64, head] {
	return func(yield func(int64, head) bool) {
		for at := range s.candidates(from, kindHead, recordHeaderSize+headBodySize) {
			if h, _, ok := s.headAt(at); ok && !yield(at, h) {
				return
			}
		}
	}
}

// hasNextRecord reports whether a next record stands at or after from.
func (s *segment) hasNextRecord(from int64) bool {
	for at := range s.candidates(from, kindNext, nextRecordSize) {
		if s.isNextRecord(at) {
			return true
		}
	}
	return false
}

// findLaterHead returns the first valid head after the current write, which fails verification, and whether anything
// proves that this write was durable. For write 7, each of these is proof:
//
//	a head that names 7 or a later write as durable
//	the header of a segment that begins with write 8 or later    createSegment syncs all earlier writes first
//	a next record                                                it is written after such a header is durable
//
// A later head alone is no proof, because a seal is not synced. A power loss may keep the head of write 8 and lose the
// seal 7 before it. That head names only 6 as durable. So the search goes on after the first head, to the end of the
// log if necessary.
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
			// This number belongs to the next segment, so the head describes a write that is not part of the log.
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

// continueAt skips the damaged writes, from offset bad on, and takes the state after them from a later head. That head
// holds the hard state and the last index, but its summary covers only one write:
//
//	write 5: entries 1 2    write 6: entries 3 4    write 7: entry 5    head of write 8: summary 5
//
//	damaged    entries before write 8
//	7          1 2 3 4 (5)               5 is lost
//	6 and 7    ? ? ? ? (5)               1 to 4 are unknown
//
// Entries 1 and 2 verify, but write 6 may have replaced them, so they are unknown too. That is no error yet: a later
// cut or the store may cover them. checkStart decides at the end.
//
// A log whose first segments were removed begins in the same way, at its first head.
func (r *replay) continueAt(later *laterHead, bad int64) error {
	h := &later.head
	switch {
	case r.write == unknownWrite:
		r.forgetEntries()
	case h.number > r.write+1:
		r.forgetEntries()
		r.unknownErr = r.seg.corruption(bad, "writes %d to %d fail verification, and no summary of write %d exists",
			r.write, h.number-1, r.write)
	}

	r.index.closeRun()
	if err := r.applySummary(later); err != nil {
		return later.seg.corruption(later.offset, "%v", err)
	}
	if r.lastIndex == unknownEnd { // the summary has neither an entry nor a restart
		r.lastIndex = h.lastIndex
	}

	// The summary must lead to the end that the head gives. If not, the head belongs to another history of this log.
	if r.lastIndex != h.lastIndex {
		return later.seg.corruption(later.offset,
			"the head of write %d gives %d as the last index, but the log ends at %d",
			h.number, h.lastIndex, r.lastIndex)
	}

	// The damaged writes may have held a vote. With the hard state from before them, the member could vote twice.
	r.hard = h.hard
	r.write = h.number

	// The write of this head is verified next, and may be torn. Open must then write the summary again before it
	// clears that write, see writeFirst.
	r.summary = bytes.Clone(h.summary)
	r.tornHead = later

	return r.enter(later.i, later.seg, later.offset)
}

// forgetEntries makes all entries so far unknown, and the end of the log too.
func (r *replay) forgetEntries() {
	if r.salvaging {
		r.fragments = append(r.fragments, fragment{entries: r.known.all(), runs: r.index.runs, commit: r.hard.Commit})
	}

	r.index = index{}
	r.lastIndex = unknownEnd
	r.known = replayedEntries{}
}

// applySummary repeats what a damaged write did to the log, without the content: its entries become lost entries.
func (r *replay) applySummary(later *laterHead) error {
	for b := later.head.summary; len(b) > 0; b = b[itemSize:] {
		x := readItem(b)
		var err error
		switch x.kind {
		case itemEntry:
			// The next Open learns of this entry only from the summary, so the summary's segment is its origin.
			e := raft.Entry{Index: x.at.Index, Term: x.at.Term, Kind: raft.EntryLost, Sum: x.sum}
			err = r.addEntries([]raft.Entry{e}, run{first: e.Index, last: e.Index, origin: later.seg.number, lost: &e})
		case itemRestart:
			// The summary has no room for a membership. A later log start or the store must supply it.
			r.restart(raft.LogStart{Position: x.at})
			r.membershipUnknown = true
			r.unknownErr = r.seg.corruption(r.offset, "write %d, which restarted the log at %v, fails verification",
				r.write, x.at)
		case itemFill:
			// The content is gone again, so the entry stays lost.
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

// findEnd ends the log before the current write, which nothing proves. This is the usual end of a replay: the "write"
// is then the zeros after the last record. bad is the offset where verification fails.
//
// Open clears everything after the end. So findEnd returns damage unless a crash explains all that is there.
func (r *replay) findEnd(bad int64) error {
	// A segment whose creation was interrupted cannot take writes, so the log ends in the segment before it. But a next
	// record shows that the creation was completed. The segment was then damaged later, and may have held writes.
	if r.i > 0 && r.seg.creationInterrupted() && !r.previous.hasNextRecord {
		before, err := r.readSegment(r.numbers[r.i-1])
		if err != nil {
			return err
		}
		r.i--
		r.seg = before
		r.offset = r.previous.end
		r.unproven = r.offset // createSegment has synced all writes
	}

	switch {
	case r.write == unknownWrite:
		return r.seg.corruption(0, "all writes in the log fail verification")
	case r.write == firstWriteNumber && r.l.opts.Create && r.seg.creationInterrupted():
		r.neverCreated = true
	case r.write == firstWriteNumber && !r.l.opts.Create:
		// The caller knows that the log was created, and create syncs the first write. That is its proof.
		return r.seg.corruption(bad, "the first write of the log fails verification")
	case r.seg.unreadableReason(r.offset) != "":
		// Unreadable pages look like zeros to the search, which may therefore have missed the proof.
		return r.seg.corruption(r.offset, "the end of the log is unreadable and may have held acknowledged writes: %s",
			r.seg.unreadableReason(r.offset))
	case r.offset == segmentHeaderSize && !r.seg.headerOK:
		// This header was durable, so no crash has torn it. What damaged it may have erased the writes after it too.
		return r.seg.corruption(0, "the segment header fails verification")
	}

	return r.checkSegmentsAfterEnd()
}

// checkSegmentsAfterEnd checks the segments that Open is about to remove. Segments are created one at a time, so a
// crash leaves at most one incomplete segment, the last one.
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

// creationInterrupted reports whether a segment may have been left by a crash during its creation. One sync makes its
// size and its header durable, so a crash before that may lose either of them. No write follows before that sync, so a
// single head shows that the creation was completed.
func (s *segment) creationInterrupted() bool {
	// An unreadable range may hide a head, and no crash causes it.
	lacksHeader := !s.headerOK && s.unreadableReason(0) == ""
	if !s.truncated && !lacksHeader {
		return false
	}

	for range s.heads(segmentHeaderSize) {
		return false
	}
	return true
}
