package revert

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// windowsDeleteOnClose is FILE_FLAG_DELETE_ON_CLOSE, which os.OpenFile passes on to Windows.
const windowsDeleteOnClose = 0x04000000

// bufferBytes is the size of the buffers for the temporary file and for the output.
const bufferBytes = 64 << 10

// spool buffers the planned writes in a temporary file. Call add for each write, then rewind, and then next or at to
// read the writes back. The zero value is an empty spool. The file is created by the first add, so a plan without
// writes needs no temporary directory.
//
// Each record is a recordHeader, followed by the key and the value.
type spool struct {
	// isRanked enables at, which takes memory for each write.
	isRanked bool
	ranked   []rankedRecord

	file   *os.File
	writer *bufio.Writer
	reader *bufio.Reader
	size   int64
}

type recordHeader struct {
	KeyBytes, ValueBytes uint32
	IfRevision           int64
	Deletes, IsAlone     bool
}

type rankedRecord struct{ rank, offset int64 }

// createPrivateFile creates a temporary file that disappears when the process exits, even if it is killed. This matters
// because the values may be secrets.
func createPrivateFile() (*os.File, error) {
	const flags = os.O_RDWR | os.O_CREATE | os.O_EXCL
	path := filepath.Join(os.TempDir(), "raftsman-revert-"+rand.Text())

	// Windows cannot unlink an open file. It also ignores the file mode, but each user has a private temporary
	// directory.
	if runtime.GOOS == "windows" {
		return os.OpenFile(path, flags|windowsDeleteOnClose, 0o600)
	}

	file, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

func (s *spool) add(w write, rank int64) error {
	if s.file == nil {
		file, err := createPrivateFile()
		if err != nil {
			return withSpoolRemedy(err)
		}
		s.file = file
		s.writer = bufio.NewWriterSize(file, bufferBytes)
	}
	if s.isRanked {
		s.ranked = append(s.ranked, rankedRecord{rank: rank, offset: s.size})
	}

	header := recordHeader{uint32(len(w.key)), uint32(len(w.value)), w.ifRevision, w.deletes, w.isAlone}
	record, err := binary.Append(s.writer.AvailableBuffer(), binary.LittleEndian, &header)
	if err != nil {
		return err
	}
	written, err := s.writer.Write(append(append(record, w.key...), w.value...))
	s.size += int64(written)
	return withSpoolRemedy(err)
}

// rewind finishes writing and prepares the spool for next. If it succeeds, all writes are stored in the file.
func (s *spool) rewind() error {
	if s.file == nil {
		return nil
	}

	if err := s.writer.Flush(); err != nil {
		return withSpoolRemedy(err)
	}
	// A network file system may not report that it is full until the file is synced.
	if err := s.file.Sync(); err != nil {
		return withSpoolRemedy(err)
	}

	slices.SortStableFunc(s.ranked, func(a, b rankedRecord) int { return cmp.Compare(a.rank, b.rank) })
	s.reader = bufio.NewReaderSize(s.file, bufferBytes)
	_, err := s.file.Seek(0, io.SeekStart)
	return withSpoolRemedy(err)
}

// next returns the next write. It must not be called more often than add was.
func (s *spool) next() (write, error) { return readRecord(s.reader) }

// at returns the write at position i in the order of the ranks.
func (s *spool) at(i int) (write, error) {
	return readRecord(io.NewSectionReader(s.file, s.ranked[i].offset, s.size))
}

func readRecord(in io.Reader) (write, error) {
	var h recordHeader
	if err := binary.Read(in, binary.LittleEndian, &h); err != nil {
		return write{}, withSpoolRemedy(err)
	}
	data := make([]byte, h.KeyBytes+h.ValueBytes)
	_, err := io.ReadFull(in, data)

	return write{
		key:        data[:h.KeyBytes],
		value:      data[h.KeyBytes:],
		deletes:    h.Deletes,
		ifRevision: h.IfRevision,
		isAlone:    h.IsAlone,
	}, withSpoolRemedy(err)
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // the content is no longer needed
	}
}

// withSpoolRemedy adds advice for the user to a file error. It returns nil if err is nil.
func withSpoolRemedy(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("keep the old values in a temporary file: %w: "+
		"set TMPDIR (on Windows TMP) to a writable directory with room for them", err)
}
