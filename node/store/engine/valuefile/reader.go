package valuefile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// Reader reads the rows that a file had when Cache.Open returned. It keeps the file open until Close, and keeps working
// if the file is removed.
type Reader struct {
	cache  *Cache
	handle *handle
	index  index
	last   []byte
}

// Close releases the file.
func (r Reader) Close() { r.cache.release(r.handle) }

// Len returns the number of rows.
func (r Reader) Len() int { return r.index.len() }

// LastKey returns the key of the last row.
func (r Reader) LastKey() []byte { return r.last }

// Search returns the number of the first row whose revision is not lower than the revision in key.
func (r Reader) Search(key []byte) int { return r.index.search(revisionOf(key)) }

// Row reads row i into *buf, which grows as needed. The error matches engine.ErrCorrupt if the file is damaged.
func (r Reader) Row(i int, buf *[]byte) (Row, error) {
	f := r.handle.file
	offset := r.index.start(i)
	size := int(r.index.start(i+1) - offset)

	*buf = slices.Grow((*buf)[:0], size)[:size]
	if n, err := r.handle.in.ReadAt(*buf, offset); n < size {
		return Row{}, readError(f, offset, err)
	}

	rec := record(*buf)
	if !rec.hasValidHeader(f.Number, offset) || rec.size() != size {
		return Row{}, corrupt(f.Path, offset, errHeader)
	}
	return Row{record: rec, path: f.Path, offset: offset}, nil
}

// Get returns the value of the row with the given key, or nil if the file has no such row. It uses buf like Row.
func (r Reader) Get(key []byte, buf *[]byte) ([]byte, error) {
	revision, tag := revisionOf(key), tagOf(key)
	for i := r.index.search(revision); i < r.index.len() && r.index.revision(i) == revision; i++ {
		if r.index.tag(i) != tag {
			continue
		}

		row, err := r.Row(i, buf)
		if err != nil {
			return nil, err
		}
		if bytes.Equal(row.Key(), key) {
			return row.Value()
		}
	}
	return nil, nil
}

// loadIndex reads the index of a file that is no longer written, or rebuilds it from the records.
func loadIndex(f *File, in io.ReaderAt) (index, error) {
	extent := f.Extent()
	size := extent.Records * entryBytes
	stored := make([]byte, size+indexSumBytes)

	n, err := in.ReadAt(stored, extent.Bytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	sum := checksum(seedAt(f.Number, extent.Bytes), stored[:size])
	if n == len(stored) && sum == binary.LittleEndian.Uint32(stored[size:]) {
		return stored[:size], nil
	}

	rebuilt := index(stored[:0])
	err = Scan(f, in, func(row Row) error {
		rebuilt = rebuilt.add(row.Key(), row.offset+row.Bytes())
		return nil
	})
	f.rebuilt.Store(err == nil)
	return rebuilt, err
}
