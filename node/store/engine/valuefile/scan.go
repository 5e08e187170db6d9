package valuefile

import (
	"bufio"
	"errors"
	"io"
	"math"
	"slices"
)

// scanBytes is the size of the reads of a scan. The kernel reads further ahead by itself.
const scanBytes = 64 << 10

var (
	errMagic = errors.New("the file does not begin like a value file")
	errShort = errors.New("the file ends too early")
)

// Row is a record whose header is intact. It is valid until the next read.
type Row struct {
	record record
	path   string
	offset int64
}

// Key returns the row's key.
func (r Row) Key() []byte { return r.record.key() }

// Value verifies and returns the row's value. The error matches engine.ErrCorrupt.
func (r Row) Value() ([]byte, error) {
	if !r.record.hasValidValue() {
		return nil, corrupt(r.path, r.offset, errValue)
	}
	return r.record.value(), nil
}

// Bytes returns the size of the row in the file.
func (r Row) Bytes() int64 { return int64(len(r.record)) }

// scanner reads a file sequentially.
type scanner struct {
	file   *File
	in     *bufio.Reader
	offset int64
	buf    []byte
}

func newScanner(f *File, in io.ReaderAt, bytes int64) *scanner {
	return &scanner{file: f, in: bufio.NewReaderSize(io.NewSectionReader(in, 0, bytes), scanBytes)}
}

// next reads the record at the current offset. If there is no valid header, it returns errHeader and stays in place.
// It returns io.EOF at the end, and io.ErrUnexpectedEOF if the record is incomplete.
func (s *scanner) next() (Row, error) {
	head, err := s.in.Peek(headerBytes + maxKeyBytes)
	switch {
	case len(head) == 0 || (err != nil && !errors.Is(err, io.EOF)):
		return Row{}, err
	case !record(head).hasValidHeader(s.file.Number, s.offset) || record(head).size() > maxPendingBytes:
		return Row{}, errHeader
	}

	size := record(head).size()
	s.buf = slices.Grow(s.buf[:0], size)[:size]
	if _, err := io.ReadFull(s.in, s.buf); err != nil {
		return Row{}, err
	}

	row := Row{record: s.buf, path: s.file.Path, offset: s.offset}
	s.offset += int64(size)
	return row, nil
}

// Scan calls visit for each row within the extent of f, which it reads from in. It stops at the first error. The error
// matches engine.ErrCorrupt if the file is damaged.
func Scan(f *File, in io.ReaderAt, visit func(Row) error) error {
	end := f.Extent().Bytes
	s := newScanner(f, in, end)

	var header [len(fileHeader)]byte
	if _, err := io.ReadFull(s.in, header[:]); err != nil {
		return readError(f, 0, err)
	}
	if string(header[:]) != fileHeader {
		return corrupt(f.Path, 0, errMagic)
	}

	for s.offset = int64(len(header)); s.offset < end; {
		row, err := s.next()
		if err != nil {
			return readError(f, s.offset, err)
		}
		if err := visit(row); err != nil {
			return err
		}
	}
	return nil
}

// readError tells damage at an offset within the extent from an error of the operating system.
func readError(f *File, offset int64, err error) error {
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return corrupt(f.Path, offset, errShort)
	case errors.Is(err, errHeader):
		return corrupt(f.Path, offset, err)
	}
	return err
}

// Salvage calls visit for each intact row of f, which it reads from in. It needs neither the extent nor the index:
// after damage, it tries every offset until it finds a valid header. It returns the errors of visit and of in.
func Salvage(f *File, in io.ReaderAt, visit func(key, value []byte) error) error {
	s := newScanner(f, in, math.MaxUint32)
	for {
		row, err := s.next()
		switch {
		case errors.Is(err, errHeader):
			_, _ = s.in.Discard(1) // next has seen this byte
			s.offset++
			continue
		case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
			return nil
		case err != nil:
			return err
		}

		if value, damage := row.Value(); damage == nil {
			if err := visit(row.Key(), value); err != nil {
				return err
			}
		}
	}
}
