package wal

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// RecordInfo is one record of a log as Inspect finds it, or a range without a valid record.
type RecordInfo struct {
	Segment string `json:"segment"`
	// Offset is the position in the segment. Bytes is the length with header and padding.
	Offset int64 `json:"offset"`
	Bytes  int64 `json:"bytes"`
	// Kind is head, hard, entries, restart, cut, fill or next. It is damaged for a range that is not zero and holds no
	// valid record.
	Kind string `json:"kind"`
	// Write is the number of the write that the record belongs to, or 0 if no readable head covers the record. Durable
	// is set for a head only: the newest write that it proves durable.
	Write   uint64 `json:"write,omitempty"`
	Durable uint64 `json:"durable,omitempty"`
	// First and Last are the first and last index of a record of entries.
	First raft.Index `json:"first,omitempty"`
	Last  raft.Index `json:"last,omitempty"`
}

// Inspect calls show for every record of all segments, in order. It changes nothing and does not decide whether the log
// is usable: Open does that. The log must not be open. It returns the first error of show or of the file system.
// salt is Options.Salt. With another one, all records show as damaged.
func Inspect(fsys vfs.FS, dir string, salt uint64, show func(RecordInfo) error) (err error) {
	numbers, err := listSegments(fsys, dir)
	if err != nil {
		return fmt.Errorf("log %s: %w", dir, err)
	}

	r := &replay{l: newReader(fsys, dir, salt)}
	defer func() { err = errors.Join(err, r.l.Close()) }()

	for _, number := range numbers {
		s := &segment{replay: r, number: number, salt: r.l.opts.Salt}
		if err := s.open(); err != nil {
			return fmt.Errorf("read segment %s: %w", segmentName(number), err)
		}
		if reason := s.unreadableReason(0); reason != "" {
			return fmt.Errorf("read segment %s: %s", segmentName(number), reason)
		}

		for info := range s.inspect() {
			info.Segment = segmentName(number)
			if r.readErr != nil {
				break
			}
			if err := show(info); err != nil {
				return err
			}
		}
		if r.readErr != nil {
			return r.readErr
		}
	}

	return nil
}

// RecoverSalt returns the salt in the first segment header that verifies, or 0 if there is none. It is for tools that
// read a log whose Options.Salt is lost. A member must not use it: it would accept the log of any other member.
func RecoverSalt(fsys vfs.FS, dir string) uint64 {
	numbers, _ := listSegments(fsys, dir) // Open and Inspect report what is unreadable

	r := &replay{l: newReader(fsys, dir, 0)}
	defer r.l.Close()

	for _, number := range numbers {
		s := &segment{replay: r, number: number}
		if s.open() != nil {
			continue
		}
		if h, ok, _ := readSegmentHeader(s.bytesAt(0, segmentHeaderSize), number); ok {
			return h.salt
		}
	}
	return 0
}

// inspect checks every aligned offset of the segment for a record.
func (s *segment) inspect() iter.Seq[RecordInfo] {
	return func(yield func(RecordInfo) bool) {
		_, ok, _ := readSegmentHeader(s.bytesAt(0, segmentHeaderSize), s.number)
		if !ok && !yield(RecordInfo{Bytes: min(segmentHeaderSize, s.size), Kind: kindDamaged}) {
			return
		}

		var (
			write    uint64 // the number of the last head
			writeEnd int64  // the offset at which that write ends
			bad      int64  // the first offset of a damaged range
		)
		for at := int64(segmentHeaderSize); at < s.size; {
			kind, body, n, ok := s.record(at, s.size)
			if !ok {
				if bad == 0 && !s.isZero(at, min(align, s.size-at)) {
					bad = at
				}
				at += align
				continue
			}

			if bad != 0 && !yield(RecordInfo{Offset: bad, Bytes: at - bad, Kind: kindDamaged}) {
				return
			}
			bad = 0

			info := RecordInfo{Offset: at, Bytes: int64(n), Kind: kindNames[kind]}
			switch kind {
			case kindHead:
				if h, ok := readHead(body); ok {
					write = h.number
					writeEnd = at + int64(h.size)
					info.Durable = h.durable
				}
			case kindEntries:
				if entries, _, _ := decodeEntries(body); len(entries) > 0 {
					info.First, info.Last = entries[0].Index, entries[len(entries)-1].Index
				}
			}

			if at < writeEnd {
				info.Write = write
			}
			if !yield(info) {
				return
			}
			at += int64(n)
		}

		if bad != 0 {
			yield(RecordInfo{Offset: bad, Bytes: s.size - bad, Kind: kindDamaged})
		}
	}
}

// isZero reports whether the n bytes at an offset are all zero. They must be within the segment.
func (s *segment) isZero(at, n int64) bool {
	return len(bytes.Trim(s.bytesAt(at, n)[:n], "\x00")) == 0
}

// kindNames are the values of RecordInfo.Kind for the kinds of records.
var kindNames = [...]string{
	kindHead:    "head",
	kindHard:    "hard",
	kindEntries: "entries",
	kindRestart: "restart",
	kindCut:     "cut",
	kindFill:    "fill",
	kindNext:    "next",
}

// kindDamaged is the RecordInfo.Kind of a range without a valid record.
const kindDamaged = "damaged"
