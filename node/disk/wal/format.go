package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"raftsman.dev/node/raft"
)

// This file encodes and decodes the files of the write-ahead log, which are called segments. After its header, a
// segment holds a sequence of writes. A write is a head record followed by the records that were synced with it. Every
// record has this layout, followed by padding to a multiple of 8 bytes:
//
//	body length (4)   checksum (4)   kind (1)   salt (7)   body
//
// The salt is a secret random number that is the same for all records of a log.
//
// Each head contains a summary of the previous write, with the index, term and checksum of each entry. If that write is
// damaged later, the log still knows which entries it has lost, and can restore them from a peer. doc.go specifies the
// complete byte layout.

// The constants of format version 3. They must not change.
const (
	magic             = "RAFTWAL\x03"
	segmentHeaderSize = 48
	recordHeaderSize  = 16
	headBodySize      = 56
	itemSize          = 20
	align             = 8
	nextRecordSize    = recordHeaderSize + 8
	hardStateSize     = 24
	logStartFixedSize = 24 // without the membership
	firstWriteNumber  = 1
	maxSalt           = 1<<56 - 1

	// Offsets within a record. The length is at offset 0.
	checksumOffset  = 4
	kindOffset      = 8                    // the salt follows
	writeSizeOffset = recordHeaderSize + 8 // in a head record

	kindHead    = 1 // starts a write
	kindHard    = 2 // a hard state
	kindEntries = 3 // log entries
	kindRestart = 4 // a snapshot replaces the log
	kindCut     = 5 // a compaction moves the log start
	kindFill    = 6 // restores the content of damaged entries
	kindNext    = 7 // ends a segment

	// The kinds of items in a write's summary. The kind is stored in the two highest bits of the item's index.
	itemEntry   = 0
	itemRestart = 1
	itemFill    = 2
	itemShift   = 62
	maxIndex    = 1<<itemShift - 1
)

// Errors that callers match.
var (
	// ErrCorrupt matches every CorruptionError.
	ErrCorrupt = errors.New("log is damaged")
	// ErrCompacted is returned if the requested entries were removed by a compaction.
	ErrCompacted = errors.New("entry was removed from the log")
	// ErrLost is returned if the first requested entry is damaged on this disk, so that only its index, term and
	// checksum are known.
	ErrLost = errors.New("entry is damaged on this disk")
	// ErrClosed is returned if the log was closed, or if a segment could not be opened.
	ErrClosed = errors.New("log is closed")
	// ErrMissing is returned if no log exists and Options.Create is not set.
	ErrMissing = errors.New("log does not exist")
)

// CorruptionError describes data in the log that was once durable but now fails verification. It matches ErrCorrupt.
type CorruptionError struct {
	File   string
	Offset int64
	Reason string
}

// Error describes where the damage is and how to repair the cluster.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("log segment %s is damaged at offset %d: %s; do not restart this member: "+
		"if the other members are healthy, remove it from the cluster and add a new one", e.File, e.Offset, e.Reason)
}

// Is makes errors.Is(err, ErrCorrupt) true.
func (e *CorruptionError) Is(target error) bool { return target == ErrCorrupt }

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// location is a record's position on disk. It is covered by the record's checksum.
type location struct {
	segment uint64
	offset  int64
}

// checksum computes a record's checksum. It covers the location and the whole record except for the checksum field. A
// block that the disk has written to the wrong place therefore fails verification, even though its bytes are intact.
func checksum(p location, record []byte) uint32 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], p.segment)
	binary.LittleEndian.PutUint64(b[8:], uint64(p.offset))
	sum := crc32.Update(0, castagnoli(), b[:])
	sum = crc32.Update(sum, castagnoli(), record[:checksumOffset])
	return crc32.Update(sum, castagnoli(), record[kindOffset:])
}

// openRecord appends a record header to b, with a zero length and checksum. The caller appends the body and then calls
// closeRecord.
func openRecord(b []byte, kind byte, salt uint64) []byte {
	return appendNumbers(b, 0, salt<<8|uint64(kind))
}

// fitSalt reduces a salt to the 56 bits that are stored on disk. The result is never zero, so it is itself a valid
// Options.Salt.
func fitSalt(salt uint64) uint64 { return max(1, salt&maxSalt) }

// closeRecord completes the record that starts at b[start:] and will be written at p. It fills in the length and the
// checksum, and appends the padding.
func closeRecord(b []byte, start int, p location) []byte {
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-recordHeaderSize))
	binary.LittleEndian.PutUint32(b[start+checksumOffset:], checksum(p, b[start:]))
	return pad(b)
}

// pad appends zeros up to the next aligned offset.
func pad(b []byte) []byte {
	for len(b)%align != 0 {
		b = append(b, 0)
	}
	return b
}

// readRecord verifies and decodes the record at the start of b, which was read from location p of a log with the given
// salt. size includes the padding.
func readRecord(b []byte, p location, salt uint64) (kind byte, body []byte, size int, ok bool) {
	if !beginsRecord(b, salt) {
		return 0, nil, 0, false
	}

	n := int(binary.LittleEndian.Uint32(b))
	if n < 0 || n > len(b)-recordHeaderSize {
		return 0, nil, 0, false
	}

	record := b[:recordHeaderSize+n]
	if binary.LittleEndian.Uint32(b[checksumOffset:]) != checksum(p, record) {
		return 0, nil, 0, false
	}
	return b[kindOffset], record[recordHeaderSize:], min(padded(len(record)), len(b)), true
}

// beginsRecord reports whether b starts with a record header that has a valid kind and the given salt. It does not
// verify the length or the checksum.
func beginsRecord(b []byte, salt uint64) bool {
	if len(b) < recordHeaderSize || !isKind(b[kindOffset]) {
		return false
	}

	// A client can put a record with a valid checksum into a value. Only the salt distinguishes a real record from such
	// a forgery.
	return binary.LittleEndian.Uint64(b[kindOffset:])>>8 == salt
}

// isKind reports whether b is a valid record kind. Zero is not, so the unused rest of a segment contains no records.
func isKind(b byte) bool { return b >= kindHead && b <= kindNext }

// padded returns a record's size including its padding.
func padded[T int | int64](size T) T { return (size + align - 1) / align * align }

// head is the first record of a write. It repeats the state that Open needs in order to continue if earlier writes are
// damaged.
//
// The previous write has normally been synced, so durable is number-1. The exception is a write after a seal. A seal is
// a write with only a head, which records that the write before it is durable, and is not synced itself.
type head struct {
	number    uint64
	size      uint64         // the size of the whole write, in bytes
	durable   uint64         // the newest write known to be durable: number-1, or number-2 after a seal
	hard      raft.HardState // the hard state before this write
	lastIndex raft.Index     // the last index before this write
	summary   []byte         // the encoded items that describe write number-1
}

// appendNumbers appends each number as 8 little-endian bytes.
func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

func appendHead(b []byte, h head) []byte {
	b = appendHard(appendNumbers(b, h.number, h.size, h.durable), h.hard)
	return append(appendNumbers(b, uint64(h.lastIndex)), h.summary...)
}

// readHead decodes the body of a head record.
func readHead(body []byte) (h head, ok bool) {
	if len(body) < headBodySize || (len(body)-headBodySize)%itemSize != 0 {
		return head{}, false
	}
	hard, err := readHard(body[24:48])
	return head{
		number:    binary.LittleEndian.Uint64(body),
		size:      binary.LittleEndian.Uint64(body[8:]),
		durable:   binary.LittleEndian.Uint64(body[16:]),
		hard:      hard,
		lastIndex: raft.Index(binary.LittleEndian.Uint64(body[48:])),
		summary:   body[headBodySize:],
	}, err == nil
}

// item is one element of a write's summary. It describes one of three things, without its content: a new entry, a
// restart of the log at a snapshot, or a fill, which restores the content of a damaged entry.
type item struct {
	kind byte
	at   raft.Position
	sum  uint32
}

func appendItem(b []byte, kind byte, at raft.Position, sum uint32) []byte {
	return binary.LittleEndian.AppendUint32(appendNumbers(b, uint64(kind)<<itemShift|uint64(at.Index), uint64(at.Term)),
		sum)
}

// appendSummary appends the summary items for a batch, in the order in which Log.encode writes the batch's records.
func appendSummary(b []byte, batch *raft.Batch) []byte {
	if batch.LogStart != nil {
		b = appendItem(b, itemRestart, batch.LogStart.Position, 0)
	}
	for i := range batch.Entries {
		b = appendItem(b, itemEntry, batch.Entries[i].Position(), batch.Entries[i].Sum)
	}
	for i := range batch.Repairs {
		b = appendItem(b, itemFill, batch.Repairs[i].Position(), batch.Repairs[i].Sum)
	}
	return b
}

// readItem decodes the item at the start of b. b must hold at least itemSize bytes.
func readItem(b []byte) item {
	index := binary.LittleEndian.Uint64(b)
	return item{
		kind: byte(index >> itemShift),
		at:   raft.Position{Index: raft.Index(index & maxIndex), Term: raft.Term(binary.LittleEndian.Uint64(b[8:]))},
		sum:  binary.LittleEndian.Uint32(b[16:]),
	}
}

func appendHard(b []byte, h raft.HardState) []byte {
	return appendNumbers(b, uint64(h.Term), uint64(h.Vote), uint64(h.Commit))
}

func readHard(body []byte) (raft.HardState, error) {
	if len(body) != hardStateSize {
		return raft.HardState{}, fmt.Errorf("hard state of %d bytes: %w", len(body), raft.ErrMalformed)
	}
	return raft.HardState{
		Term:   raft.Term(binary.LittleEndian.Uint64(body)),
		Vote:   raft.MemberID(binary.LittleEndian.Uint64(body[8:])),
		Commit: raft.Index(binary.LittleEndian.Uint64(body[16:])),
	}, nil
}

func appendLogStart(b []byte, start raft.LogStart) []byte {
	return start.Membership.AppendTo(
		appendNumbers(b, uint64(start.Position.Index), uint64(start.Position.Term), uint64(start.Config)))
}

func readLogStart(body []byte) (raft.LogStart, error) {
	if len(body) < logStartFixedSize {
		return raft.LogStart{}, fmt.Errorf("log start of %d bytes: %w", len(body), raft.ErrMalformed)
	}
	m, err := raft.DecodeMembership(body[logStartFixedSize:])
	return raft.LogStart{
		Position: raft.Position{
			Index: raft.Index(binary.LittleEndian.Uint64(body)),
			Term:  raft.Term(binary.LittleEndian.Uint64(body[8:])),
		},
		Config:     raft.Index(binary.LittleEndian.Uint64(body[16:])),
		Membership: m,
	}, err
}

// header is the content of a segment header.
type header struct {
	number, firstWrite, size, salt uint64
}

func appendSegmentHeader(b []byte, h header) []byte {
	start := len(b)
	b = appendNumbers(append(b, magic...), h.number, h.firstWrite, h.size, h.salt)
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli()))
	return append(b, 0, 0, 0, 0)
}

// readSegmentHeader verifies the segment header at the start of b. If the header is valid but has a different format
// version, other is that version, and otherwise 0. A header with a corrupt version byte counts as damaged, not as a
// different version.
func readSegmentHeader(b []byte, number uint64) (h header, ok bool, other byte) {
	if len(b) < segmentHeaderSize || string(b[:7]) != magic[:7] {
		return header{}, false, 0
	}

	// covered is the number of bytes that the checksum covers, and also the checksum's offset.
	version, covered := b[7], 40
	switch version { // earlier versions had shorter headers
	case 1:
		covered = 24
	case 2:
		covered = 32
	}

	if binary.LittleEndian.Uint32(b[covered:]) != crc32.Checksum(b[:covered], castagnoli()) {
		return header{}, false, 0
	}
	if version != magic[7] {
		return header{}, false, version
	}

	h = header{
		number:     binary.LittleEndian.Uint64(b[8:]),
		firstWrite: binary.LittleEndian.Uint64(b[16:]),
		size:       binary.LittleEndian.Uint64(b[24:]),
		salt:       binary.LittleEndian.Uint64(b[32:]),
	}

	return h, h.number == number && h.firstWrite >= firstWriteNumber && h.salt == fitSalt(h.salt), 0
}

func segmentName(number uint64) string { return fmt.Sprintf("%016x.log", number) }

func parseSegmentName(name string) (number uint64, ok bool) {
	number, err := strconv.ParseUint(strings.TrimSuffix(name, ".log"), 16, 64)
	return number, err == nil && segmentName(number) == name
}
