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

// This file reads and verifies one segment file while the log is opened. After its header, a segment holds a sequence
// of writes. A write is a group of records that were synced together, and writes are numbered consecutively:
//
//	header | head, entries, hard state | head, entries | next | zeros
//	         '------- write 7 -------'   '- write 8 -'
//
// A "head" is the first record of a write. It holds the write's number and size, and the number of the newest earlier
// write that was durable. A record of the kind "next" ends a segment, and holds the number of the following segment.
// Every record also contains the log's salt, a secret random number that distinguishes records from other bytes.

// segment is one segment file as found on disk. Only parts of it are in memory at any time, because a log may be larger
// than the process's memory.
type segment struct {
	// replay is the state of the whole recovery: the log that is being opened (replay.l), and the first read error.
	replay     *replay
	number     uint64
	salt       uint64 // the log's salt, which every valid record contains
	file       vfs.File
	size       int64  // 0 if the file cannot be opened
	lostReason string // why the whole segment is unusable, or "" if it is usable
	truncated  bool   // the file is smaller than its header specifies
	headerOK   bool   // the header is valid
	firstWrite uint64 // the number of the segment's first write, or unknownWrite (0)

	window  view // the cache for bytesAt, whose results the caller may keep
	scanned view // the cache for scan, which reuses one buffer
}

// view is a part of a segment that is in memory. at is the file offset of data[0].
type view struct {
	at   int64
	data []byte
}

// windowBytes is the size of one read from a segment. A larger record is read in one piece.
const windowBytes = 256 << 10

// pageBytes is the read size within a range that cannot be read as a whole. It is also the write size for zeros.
const pageBytes = 4096

// isDataLoss reports whether err means that the disk has lost data. Other errors say nothing about the data, and a
// member must not be replaced because of a wrong permission or a lack of file descriptors.
func isDataLoss(err error) bool {
	losses := []error{syscall.EIO, syscall.EBADMSG, syscall.ENODATA, syscall.EILSEQ, errFileSystemCorrupt}
	return slices.ContainsFunc(losses, func(loss error) bool { return errors.Is(err, loss) })
}

// readSegment opens a segment and verifies its header. If the disk has lost the file or a part of it, that is not an
// error, but is recorded in lostReason. The caller decides whether the log can do without the data.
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

	h, ok, foreignVersion := readSegmentHeader(s.bytesAt(0, segmentHeaderSize), number)
	switch {
	case foreignVersion != 0:
		return nil, fmt.Errorf("log segment %s has format version %d, but this program supports version %d: "+
			"start this member with the version of Raftsman that wrote it", r.l.path(number), foreignVersion, magic[7])
	case !ok: // a damaged header alone loses nothing, because every head repeats its write number
		first, _, _ := s.headAt(segmentHeaderSize)
		s.firstWrite = first.number
	case h.salt != s.salt: // none of its records would be valid, so it could pass for an empty last segment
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

// open opens the segment's file, unless it is already open. A segment that cannot be opened stays in the log's list
// with a nil file.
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

// corruption returns a CorruptionError for the given offset in the segment.
func (s *segment) corruption(at int64, reason string, args ...any) error {
	return &CorruptionError{File: segmentName(s.number), Offset: at, Reason: fmt.Sprintf(reason, args...)}
}

// bytesAt returns at least n bytes of the segment starting at offset at, or nil if the segment is too short. The bytes
// stay valid after further reads.
//
// It returns no error, so that the code which parses records need not handle any:
//
//   - If the disk has lost data, the unreadable pages are returned as zeros, and so fail verification like any other
//     damage. unreadableReason tells the two apart afterwards.
//   - Any other read error is stored in replay.readErr. The caller must check that before it acts on what it has read.
func (s *segment) bytesAt(at, n int64) []byte {
	return s.viewAt(&s.window, at, n, nil)
}

// scan is like bytesAt, but for reading a whole segment sequentially. The next call overwrites the returned bytes.
// scan(at, 1) returns as many bytes as the cache has from at onward.
func (s *segment) scan(at, n int64) []byte {
	return s.viewAt(&s.scanned, at, n, s.scanned.data[:0])
}

// viewAt implements bytesAt and scan. If the cache v does not hold the n bytes at offset at, viewAt first refills it
// with at least windowBytes, starting at a page boundary. The new data overwrites spare if spare is large enough, and
// is newly allocated otherwise.
func (s *segment) viewAt(v *view, at, n int64, spare []byte) []byte {
	if at < 0 || n < 0 || at+n > s.size {
		return nil
	}
	isCached := at >= v.at && at+n <= v.at+int64(len(v.data))
	if !isCached {
		v.at = at / pageBytes * pageBytes
		size := min(max(at-v.at+n, windowBytes), s.size-v.at)
		v.data = slices.Grow(spare, int(size))[:size]
		clear(v.data)
		s.readInto(v.data, v.at)
	}
	return v.data[at-v.at:]
}

// readInto fills b from the file, starting at offset from. Unreadable pages become zeros. lostReason is the reason why
// a page was unreadable, or "" if all pages were readable.
func (s *segment) readInto(b []byte, from int64) (lostReason string) {
	if s.readPart(b, from) == "" {
		return ""
	}

	// One bad sector fails the whole read, so retry page by page. The surrounding pages may hold the head that
	// describes the damaged write.
	for page := range slices.Chunk(b, pageBytes) {
		if reason := s.readPart(page, from); reason != "" {
			lostReason = reason
			clear(page)
		}
		from += int64(len(page))
	}
	return lostReason
}

// readPart fills b with a single read. If the disk has lost data in that range, it returns the reason, and otherwise
// "". It stores any other error in replay.readErr.
func (s *segment) readPart(b []byte, from int64) (lostReason string) {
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

// unreadableReason returns the reason why part of the segment at or after offset from is unreadable, or "" if all of it
// is readable.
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

// largeRecordBytes is the size above which a record's checksum is verified before the record is read into memory. Such
// records are rare, because they need an entry of more than a megabyte, so reading them twice costs little.
const largeRecordBytes = 2 * maxRecordBytes

// checksumMatches verifies the checksum of the n-byte record at offset at, reading one window at a time.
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

// headAt decodes the head record at offset at. size is the record's size including padding. h is zero if there is no
// valid head.
func (s *segment) headAt(at int64) (h head, size int, ok bool) {
	kind, body, size, ok := s.record(at, s.size)
	if !ok || kind != kindHead {
		return head{}, 0, false
	}
	h, ok = readHead(body)
	if !ok || h.durable >= h.number { // a write cannot list itself as durable, which also rules out the number 0
		return head{}, 0, false
	}
	return h, size, true
}

// isNextRecord reports whether the record at offset at is of the kind "next" and refers to the following segment. Such
// a record ends this segment.
func (s *segment) isNextRecord(at int64) bool {
	kind, body, _, ok := s.record(at, s.size)
	return ok && kind == kindNext && len(body) == 8 && binary.LittleEndian.Uint64(body) == s.number+1
}

// record is one verified record of a write.
type record struct {
	kind   byte
	body   []byte
	offset int64 // the offset of the body
}

// verifyWrite verifies the write that starts at offset at, including all its records. On failure, bad is the offset of
// the first invalid record.
//
// A write counts either entirely or not at all, because a power loss may keep any subset of its sectors. The size in
// the head distinguishes a complete write from one that has lost its last records.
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

// endFrom returns the offset after the last nonzero byte, or at if all bytes from there on are zero.
func (s *segment) endFrom(at int64) int64 {
	end := at
	for at < s.size {
		b := s.scan(at, 1)

		// Most of a segment is usually zeros. Check with Count first, which is vectorized, whereas TrimRight is not.
		if bytes.Count(b, []byte{0}) < len(b) {
			end = at + int64(len(bytes.TrimRight(b, "\x00")))
		}
		at += int64(len(b))
	}
	return end
}

// clearFrom overwrites the segment with zeros, from offset at to its last nonzero byte. It does not truncate the file,
// because a file that is smaller than its header specifies counts as damaged.
func (s *segment) clearFrom(at int64) error {
	end := s.endFrom(at)
	if s.replay.readErr != nil {
		return s.replay.readErr
	}
	if end == at {
		return nil
	}
	s.replay.tornBytes += end - at

	// Clear the range in two steps: all but the last byte, and after a sync the last byte. Suppose that everything were
	// cleared at once, and the sync failed. The next Open could read zeros from the page cache and find nothing to
	// clear, although the disk still has the records. With the last byte left in place, that Open clears the range
	// again.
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
