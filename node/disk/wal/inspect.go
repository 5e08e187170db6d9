package wal

import (
	"bytes"
	"fmt"
	"math"
	"path/filepath"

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
func Inspect(fsys vfs.FS, dir string, salt uint64, show func(RecordInfo) error) error {
	numbers, err := listSegments(fsys, dir)
	if err != nil {
		return fmt.Errorf("log %s: %w", dir, err)
	}

	for _, number := range numbers {
		name := segmentName(number)
		b, err := vfs.ReadFile(fsys, filepath.Join(dir, name), math.MaxInt64)
		if err != nil {
			return fmt.Errorf("read segment %s: %w", name, err)
		}
		for _, info := range inspectSegment(number, b, fitSalt(salt)) {
			info.Segment = name
			if err := show(info); err != nil {
				return err
			}
		}
	}

	return nil
}

// RecoverSalt returns the salt in the first segment header that verifies, or 0 if there is none. It is for tools that
// read a log whose Options.Salt is lost. A member must not use it: it would accept the log of any other member.
func RecoverSalt(fsys vfs.FS, dir string) uint64 {
	numbers, _ := listSegments(fsys, dir) // Open and Inspect report what is unreadable
	for _, number := range numbers {
		b, _ := vfs.ReadFile(fsys, filepath.Join(dir, segmentName(number)), math.MaxInt64)
		if h, ok, _ := readSegmentHeader(b, number); ok {
			return h.salt
		}
	}
	return 0
}

// inspectSegment checks every aligned offset of one segment for a record.
func inspectSegment(number uint64, b []byte, salt uint64) (all []RecordInfo) {
	if _, ok, _ := readSegmentHeader(b, number); !ok {
		all = append(all, RecordInfo{Bytes: min(segmentHeaderSize, int64(len(b))), Kind: kindDamaged})
	}

	names := [...]string{
		kindHead:    "head",
		kindHard:    "hard",
		kindEntries: "entries",
		kindRestart: "restart",
		kindCut:     "cut",
		kindFill:    "fill",
		kindNext:    "next",
	}

	var (
		write    uint64 // the number of the last head
		writeEnd int64  // the offset at which that write ends
		bad      int64  // the first offset of a damaged range
	)
	for at := int64(segmentHeaderSize); at < int64(len(b)); {
		kind, body, n, ok := readRecord(b[at:], location{number, at}, salt)
		if !ok {
			if bad == 0 && len(bytes.Trim(b[at:min(at+align, int64(len(b)))], "\x00")) > 0 {
				bad = at
			}
			at += align
			continue
		}

		if bad != 0 {
			all = append(all, RecordInfo{Offset: bad, Bytes: at - bad, Kind: kindDamaged})
			bad = 0
		}

		info := RecordInfo{Offset: at, Bytes: int64(n), Kind: names[kind]}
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
		all = append(all, info)
		at += int64(n)
	}

	if bad != 0 {
		all = append(all, RecordInfo{Offset: bad, Bytes: int64(len(b)) - bad, Kind: kindDamaged})
	}
	return all
}

// kindDamaged is the RecordInfo.Kind of a range without a valid record.
const kindDamaged = "damaged"
