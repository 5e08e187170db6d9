package wal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"syscall"

	"raftsman.dev/node/disk/vfs"
)

// segment is one segment as found on disk. Only parts of it are in memory, because a log may be larger than the memory
// of the process.
type segment struct {
	replay     *replay
	number     uint64
	salt       uint64 // of the log
	file       vfs.File
	size       int64  // 0 if the file cannot be opened
	lostReason string // why the whole segment is unusable, "" if it is not
	truncated  bool   // the file is smaller than its header says
	headerOK   bool   // the header verifies
	firstWrite uint64 // from the header, else from the first head, else unknownWrite

	window  view // returned by bytesAt
	scanned view // returned by scan
}

// view is a part of a segment in memory.
type view struct {
	at   int64
	data []byte
}

// windowBytes is the size of one read from a segment. A larger record is read at once.
const windowBytes = 256 << 10

// pageBytes is the size of one read in a range that cannot be read as a whole, and of one write of zeros.
const pageBytes = 4096

// isDataLoss reports whether an error means that the disk has lost data. All other errors say nothing about the data:
// a member must not be replaced because of a wrong permission or a lack of file descriptors.
func isDataLoss(err error) bool {
	losses := []error{syscall.EIO, syscall.EBADMSG, syscall.ENODATA, syscall.EILSEQ, errFileSystemCorrupt}
	return slices.ContainsFunc(losses, func(loss error) bool { return errors.Is(err, loss) })
}

// readSegment opens a segment and verifies its header.
func (r *replay) readSegment(number uint64) (*segment, error) {
	s := &segment{replay: r, number: number, salt: r.l.opts.Salt}
	err := s.open()
	if isDataLoss(err) {
		s.lostReason = err.Error()
		return s, nil
	}
	if err != nil {
		return nil, err
	}

	h, ok, other := readSegmentHeader(s.bytesAt(0, segmentHeaderSize), number)
	switch {
	case other != 0:
		return nil, fmt.Errorf("log segment %s has format version %d, but this program supports version %d: "+
			"start this member with the version of Raftsman that wrote it", r.l.path(number), other, magic[7])
	case !ok: // every head repeats the number of its write, so a damaged header alone loses nothing
		first, _, _ := s.headAt(segmentHeaderSize)
		s.firstWrite = first.number
	case h.salt != s.salt: // none of its records verifies, so it would pass for an empty segment at the end of the log
		return nil, s.corruption(0, "the segment was written in the data directory of another member")
	default:
		s.headerOK = true
		s.firstWrite = h.firstWrite
		s.truncated = h.size > uint64(s.size)
		if s.truncated {
			s.lostReason = fmt.Sprintf("the file has %d bytes of %d", s.size, h.size)
		}
	}

	return s, r.readErr
}

// open opens the file of a segment, unless it is open. A segment that cannot be opened stays in the log without a file.
func (s *segment) open() (err error) {
	segments := s.replay.l.mu.segments
	s.file = segments[s.number]
	if s.file == nil {
		segments[s.number] = nil
		if s.file, err = s.replay.l.fs.Open(s.replay.l.path(s.number)); err != nil {
			return err
		}
		segments[s.number] = s.file
	}
	s.size, err = s.file.Size()
	return err
}

// corruption returns the error for damage at an offset of the segment.
func (s *segment) corruption(at int64, reason string, args ...any) error {
	return &CorruptionError{File: segmentName(s.number), Offset: at, Reason: fmt.Sprintf(reason, args...)}
}

// bytesAt returns the bytes of the segment from offset at on, at least n of them, or nil if the segment is shorter.
// They stay valid after further reads. Unreadable ranges are returned as zeros, see unreadableReason. Any other read
// error is stored in replay.readErr, and the result must not be used then.
func (s *segment) bytesAt(at, n int64) []byte {
	return s.viewAt(&s.window, at, n, nil)
}

// scan is like bytesAt, for reading a whole segment in order. The next call overwrites the returned bytes.
func (s *segment) scan(at, n int64) []byte {
	return s.viewAt(&s.scanned, at, n, s.scanned.data[:0])
}

// viewAt returns the bytes from offset at on, and reads them into the view if it does not hold them. It reuses the
// memory of spare if that is large enough.
func (s *segment) viewAt(v *view, at, n int64, spare []byte) []byte {
	if at < 0 || n < 0 || at+n > s.size {
		return nil
	}
	if at < v.at || at+n > v.at+int64(len(v.data)) {
		v.at = at / pageBytes * pageBytes
		size := min(max(at-v.at+n, windowBytes), s.size-v.at)
		v.data = slices.Grow(spare, int(size))[:size]
		clear(v.data)
		s.readInto(v.data, v.at)
	}
	return v.data[at-v.at:]
}

// readInto reads the file from an offset on. Pages that cannot be read become zeros. hole says why there are any, else
// it is "".
func (s *segment) readInto(b []byte, from int64) (hole string) {
	if s.readPart(b, from) == "" {
		return ""
	}

	// One bad sector fails the whole read. The pages around it may hold the head that describes the damage.
	for page := range slices.Chunk(b, pageBytes) {
		if lost := s.readPart(page, from); lost != "" {
			hole = lost
			clear(page)
		}
		from += int64(len(page))
	}
	return hole
}

// readPart reads a part of the file. lost says why the disk has lost data of it, else it is "".
func (s *segment) readPart(b []byte, from int64) (lost string) {
	n, err := s.file.ReadAt(b, from)
	switch {
	case err == nil || (errors.Is(err, io.EOF) && n == len(b)):
	case isDataLoss(err):
		return err.Error()
	default:
		s.replay.readErr = cmp.Or(s.replay.readErr, fmt.Errorf("read segment %s: %w", s.replay.l.path(s.number), err))
	}
	return ""
}

// unreadableReason says why a part of the segment from an offset on is unreadable, "" if all of it is readable.
func (s *segment) unreadableReason(from int64) string {
	if s.lostReason != "" {
		return s.lostReason
	}
	b := make([]byte, min(windowBytes, s.size))
	for at := from / pageBytes * pageBytes; at < s.size; at += int64(len(b)) {
		if reason := s.readInto(b[:min(int64(len(b)), s.size-at)], at); reason != "" {
			return reason
		}
	}
	return ""
}

// record verifies the record at offset at, which must end at or before end. size includes the padding.
func (s *segment) record(at, end int64) (kind byte, body []byte, size int, ok bool) {
	b := s.bytesAt(at, recordHeaderSize)
	if at+recordHeaderSize > end || !beginsRecord(b, s.salt) {
		return 0, nil, 0, false
	}

	// The length is not verified yet. One flipped bit in it must not make the member read a whole segment into memory.
	n := recordHeaderSize + int64(binary.LittleEndian.Uint32(b))
	if at+n > end || (n > largeRecordBytes && !s.checksumMatches(at, n)) {
		return 0, nil, 0, false
	}

	n = min(padded(n), end-at)
	return readRecord(s.bytesAt(at, n)[:n], location{s.number, at}, s.salt)
}

// largeRecordBytes is the size beyond which a record is verified before it is read into memory. Such records are rare,
// because they need an entry of more than a megabyte, so reading them twice costs little.
const largeRecordBytes = 2 * maxRecordBytes

// checksumMatches verifies the checksum of the record of n bytes at an offset, one window at a time.
func (s *segment) checksumMatches(at, n int64) bool {
	header := s.bytesAt(at, recordHeaderSize)[:recordHeaderSize]
	sum := checksum(location{s.number, at}, header)

	for from, end := at+recordHeaderSize, at+n; from < end; {
		b := s.scan(from, 1)
		b = b[:min(int64(len(b)), end-from)]
		sum = crc32.Update(sum, castagnoli(), b)
		from += int64(len(b))
	}
	return sum == binary.LittleEndian.Uint32(header[checksumOffset:])
}

// headAt decodes the head record at an offset. size is the size of this record with padding. h is zero if there is
// none.
func (s *segment) headAt(at int64) (h head, size int, ok bool) {
	kind, body, size, ok := s.record(at, s.size)
	if !ok || kind != kindHead {
		return head{}, 0, false
	}
	h, ok = readHead(body)
	if !ok || h.durable >= h.number { // no write proves itself, and so none has the number 0
		return head{}, 0, false
	}
	return h, size, true
}

// isNextRecord reports whether a next record stands at an offset.
func (s *segment) isNextRecord(at int64) bool {
	kind, body, _, ok := s.record(at, s.size)
	return ok && kind == kindNext && len(body) == 8 && binary.LittleEndian.Uint64(body) == s.number+1
}

// record is one verified record of a write.
type record struct {
	kind   byte
	body   []byte
	offset int64 // of the body
}

// verifyWrite verifies the write that begins at an offset, with all its records. bad is the offset where verification
// fails.
//
// A write counts as a whole or not at all, because a power loss may keep any subset of its sectors. The size in the
// head tells a complete write from a write that has lost its last records.
func (s *segment) verifyWrite(at int64) (h head, records []record, bad int64, ok bool) {
	h, size, ok := s.headAt(at)
	if !ok || h.size < uint64(size) || h.size > uint64(s.size-at) {
		return h, nil, at, false
	}

	end := at + int64(h.size)
	for from := at + int64(size); from < end; {
		kind, body, size, ok := s.record(from, end)
		if !ok || kind == kindHead || kind == kindNext {
			return h, nil, from, false
		}
		records = append(records, record{kind, body, from + recordHeaderSize})
		from += int64(size)
	}

	return h, records, 0, true
}

// endFrom returns the offset after the last byte that is not zero, or at if all bytes from there on are zero.
func (s *segment) endFrom(at int64) int64 {
	end := at
	for at < s.size {
		b := s.scan(at, 1)

		// Most of a segment is usually zeros. Count is vectorized, and TrimRight takes one byte at a time.
		if bytes.Count(b, []byte{0}) < len(b) {
			end = at + int64(len(bytes.TrimRight(b, "\x00")))
		}
		at += int64(len(b))
	}
	return end
}

// clearFrom overwrites the segment with zeros from an offset to its last byte that is not zero. The file keeps its
// size: a file that is smaller than its header says is damaged.
func (s *segment) clearFrom(at int64) error {
	end := s.endFrom(at)
	if s.replay.readErr != nil {
		return s.replay.readErr
	}
	if end == at {
		return nil
	}
	s.replay.tornBytes += end - at

	// After a failed sync, the next Open reads the zeros from the page cache, although the disk still has the records.
	// So the last byte stays until the other zeros are durable, and makes that Open clear the range again.
	if err := s.writeZeros(at, end-1); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return fmt.Errorf("sync segment %s: %w", s.replay.l.path(s.number), err)
	}
	return s.writeZeros(end-1, end)
}

func (s *segment) writeZeros(at, end int64) error {
	zeros := make([]byte, min(end-at, maxRecordBytes))
	for ; at < end; at += int64(len(zeros)) {
		if _, err := s.file.WriteAt(zeros[:min(end-at, int64(len(zeros)))], at); err != nil {
			return err
		}
	}
	return nil
}
