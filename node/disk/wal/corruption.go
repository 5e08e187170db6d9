package wal

import (
	"bytes"
	"fmt"
	"iter"

	"raftsman.dev/node/raft"
)

// laterHead is a head record after a write that fails verification.
type laterHead struct {
	i      int // position of its segment in replay.numbers
	seg    *segment
	offset int64
	head   head
}

// candidates returns every aligned offset at or after from at which a record of a kind and size may begin: its kind
// byte matches.
func (s *segment) candidates(from int64, kind byte, size int64) iter.Seq[int64] {
	const kindOffset = 8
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

// findLaterHead looks for the first valid head after the current write, which fails verification. It also looks for
// proof that this write was durable: a head that names it as durable, the header of a segment that begins after it, or
// a next record. limit is the number of the first write of the next segment, 0 if unknown. A head with a higher number
// in this segment belongs to an abandoned write: it may be the first head found, but it proves nothing.
func (r *replay) findLaterHead(limit uint64) (first *laterHead, proven bool, err error) {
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
			abandoned := i == r.i && limit != 0 && h.number > limit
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

// continueAt continues at a later head and takes over its hard state, last index and summary. The summary covers the
// write before that head. If more than this one write failed verification, all earlier entries are unknown.
func (r *replay) continueAt(later *laterHead, bad int64) error {
	h := &later.head
	if r.write == 0 || h.number != r.write+1 {
		if r.write != 0 {
			r.unknownErr = r.seg.corruption(bad, "writes %d to %d fail verification, and no summary of write %d exists",
				r.write, h.number-1, r.write)
		}
		r.index, r.lastIndex = index{}, unknownEnd
		r.replace(0, nil)
	}

	if err := r.applySummary(later); err != nil {
		return later.seg.corruption(later.offset, "%v", err)
	}
	if r.lastIndex == unknownEnd {
		r.lastIndex = h.lastIndex
	}
	if r.lastIndex != h.lastIndex {
		return later.seg.corruption(later.offset,
			"the head of write %d gives %d as the last index, but the log ends at %d",
			h.number, h.lastIndex, r.lastIndex)
	}

	r.hard = h.hard
	r.write = h.number
	r.summary = bytes.Clone(h.summary)
	r.unproven = true
	r.described = later
	r.announced = r.announced && later.i == r.i
	return r.enter(later.i, later.seg, later.offset)
}

// applySummary applies the summary of a damaged write. The entries of that write are lost.
func (r *replay) applySummary(later *laterHead) error {
	for b := later.head.summary; len(b) > 0; b = b[itemSize:] {
		x := readItem(b)
		var err error
		switch x.kind {
		case itemEntry:
			e := raft.Entry{Index: x.at.Index, Term: x.at.Term, Kind: raft.EntryLost, Sum: x.sum}
			err = r.addEntries([]raft.Entry{e}, run{first: e.Index, last: e.Index, origin: later.seg.number, lost: &e})
		case itemRestart:
			r.restart(raft.LogStart{Position: x.at})
			r.membershipUnknown = true
			r.unknownErr = r.seg.corruption(r.offset, "write %d, which restarted the log at %v, fails verification",
				r.write, x.at)
		case itemFill:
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

// findEnd decides how the log ends: no write from here on is proven. bad is the offset where verification fails.
func (r *replay) findEnd(bad int64) error {
	if r.i > 0 && r.seg.creationInterrupted() && !r.announced {
		before, err := r.readSegment(r.numbers[r.i-1])
		if err != nil {
			return err
		}
		r.i = r.i - 1
		r.seg = before
		r.offset = r.left
	}

	switch {
	case r.write == 0:
		return r.unknownErr
	case r.write == 1 && r.l.opts.Create && r.seg.creationInterrupted():
		r.missing = true
	case r.write == 1 && !r.l.opts.Create:
		return r.seg.corruption(bad, "the first write of the log fails verification")
	case r.seg.unreadableReason(r.offset) != "":
		return r.seg.corruption(r.offset, "the end of the log is unreadable and may have held acknowledged writes: %s",
			r.seg.unreadableReason(r.offset))
	case r.offset == segmentHeaderSize && !r.seg.headerOK:
		return r.seg.corruption(0, "the segment header fails verification")
	}

	for i := r.i + 1; i < len(r.numbers); i++ {
		s, err := r.readSegment(r.numbers[i])
		if err != nil {
			return err
		}
		if !s.creationInterrupted() || i < len(r.numbers)-1 {
			return s.corruption(0, "the segment does not begin with write %d, which follows the segment before it",
				r.write)
		}
	}

	return nil
}

// creationInterrupted reports whether a segment may have been left by a crash during its creation. Its header was not
// durable then, so no write followed it.
func (s *segment) creationInterrupted() bool {
	if !s.truncated && (s.headerOK || s.unreadableReason(0) != "") {
		return false
	}
	for range s.heads(segmentHeaderSize) {
		return false
	}
	return true
}
