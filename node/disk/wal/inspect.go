package wal

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
)

// This file lists a log's records for debugging tools. A segment holds numbered writes, each of which is a group of
// records that were synced together. A write's first record, its head, states the write's number and size, and the
// newest earlier write that was durable. Every record contains the log's salt, a secret that distinguishes records from
// other bytes.

// RecordInfo describes one record that Inspect has found, or a range that holds no valid record.
type RecordInfo struct {
	Segment string `json:"segment"`
	// Offset is the position in the segment. Bytes is the length, including the header and the padding.
	Offset int64 `json:"offset"`
	Bytes  int64 `json:"bytes"`
	// Kind is one of:
	//   - "head": the first record of a write
	//   - "hard": the Raft hard state
	//   - "entries": log entries
	//   - "restart": a snapshot has replaced the log
	//   - "cut": a compaction has moved the start of the log
	//   - "fill": the content of damaged entries, fetched from a peer
	//   - "next": the end of a segment
	//   - "damaged": a range that is not all zeros but holds no valid record
	Kind string `json:"kind"`
	// Write is the number of the write that the record belongs to, or 0 if that write's head record is unreadable.
	// Durable is set only for a head record, and is the newest write that the head proves to be durable.
	Write   uint64 `json:"write,omitempty"`
	Durable uint64 `json:"durable,omitempty"`
	// First and Last are the first and last index in an entries record.
	First raft.Index `json:"first,omitempty"`
	Last  raft.Index `json:"last,omitempty"`
}

// Inspect calls show for every record in every segment, in order. It does not modify the log, and unlike Open it does
// not decide whether the log is usable. The log must not be open. salt must be the log's Options.Salt, because with a
// different salt all records appear damaged. Inspect returns the first error from show or from the file system.
func Inspect(fsys vfs.FS, dir string, salt uint64, show func(RecordInfo) error) (err error) {
	numbers, err := listSegments(fsys, dir)
	if err != nil {
		return fmt.Errorf("log %s: %w", dir, err)
	}

	// Reuse the reader with which Open replays the log. It does not return read errors, but stores them in r.readErr.
	// After such an error the data looks damaged, so the loop checks r.readErr before it shows each record.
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

// RecoverSalt returns the salt from the first valid segment header, or 0 if there is none. It is meant for tools that
// read a log whose Options.Salt was lost. A member must not use it, because the member would then accept any other
// member's log.
func RecoverSalt(fsys vfs.FS, dir string) uint64 {
	numbers, _ := listSegments(fsys, dir) // Open and Inspect will report any error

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

// inspect yields the segment's records and damaged ranges. Where it finds no valid record, it advances by the record
// alignment and tries again. A damaged range starts at the first such offset that is not all zeros, and ends at the
// next valid record or at the end of the segment. Zeros alone are not damage, because segments are preallocated.
func (s *segment) inspect() iter.Seq[RecordInfo] {
	return func(yield func(RecordInfo) bool) {
		_, ok, _ := readSegmentHeader(s.bytesAt(0, segmentHeaderSize), s.number)
		if !ok && !yield(RecordInfo{Bytes: min(segmentHeaderSize, s.size), Kind: kindDamaged}) {
			return
		}

		var (
			write    uint64 // the write number in the last head record
			writeEnd int64  // the offset at which that write ends
			bad      int64  // the start of the current damaged range, or 0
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

			// If a head record is damaged, the records after it lie beyond writeEnd, and get no write number.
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

// isZero reports whether the n bytes at offset at are all zero. They must lie within the segment.
func (s *segment) isZero(at, n int64) bool {
	return len(bytes.Trim(s.bytesAt(at, n)[:n], "\x00")) == 0
}

// kindNames maps each record kind to its RecordInfo.Kind.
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
