package extsort

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// maxHeaderBytes is the maximum size of the two lengths at the start of a record.
const maxHeaderBytes = 2 * binary.MaxVarintLen32

func appendRecord(b, key, value []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(append(b, key...), value...)
}

// cutRecord splits the first record, as written by appendRecord, off b.
func cutRecord(b []byte) (key, value, rest []byte) {
	keyBytes, n := binary.Uvarint(b)
	valueBytes, m := binary.Uvarint(b[n:])
	b = b[n+m:]

	end := keyBytes + valueBytes
	return b[:keyBytes], b[keyBytes:end], b[end:]
}

// buffer sorts records in memory. It holds no per-record pointers, so the garbage collector does not have to scan it.
type buffer struct {
	data    []byte // the records, in arrival order
	entries []entry

	maxData, maxEntries int
}

// entry locates a record in buffer.data. prefix holds the first 8 bytes of the key, which decide most comparisons
// without a cache miss.
type entry struct {
	prefix uint64
	offset int
}

const entryBytes = 16

// reset empties the buffer, and limits its size to 7/8 of the sort's memory: 3/4 for data, and 1/8 for entries.
func (b *buffer) reset(memoryBytes int) {
	b.maxData = memoryBytes / 4 * 3
	b.maxEntries = memoryBytes / 8 / entryBytes
	b.clear()
}

func (b *buffer) clear() {
	b.data = b.data[:0]
	b.entries = b.entries[:0]
}

// fits reports whether there is room for a record whose key and value have the given total size. An empty buffer
// accepts a record of any size.
func (b *buffer) fits(size int) bool {
	hasRoom := len(b.entries) < b.maxEntries && len(b.data)+maxHeaderBytes+size <= b.maxData
	return hasRoom || len(b.entries) == 0
}

func (b *buffer) add(key, value []byte) {
	b.entries = grow(b.entries, 1, b.maxEntries)
	b.data = grow(b.data, maxHeaderBytes+len(key)+len(value), b.maxData)

	var prefix [8]byte
	copy(prefix[:], key)
	b.entries = append(b.entries, entry{prefix: binary.BigEndian.Uint64(prefix[:]), offset: len(b.data)})
	b.data = appendRecord(b.data, key, value)
}

// grow is like slices.Grow, but never allocates spare capacity beyond limit.
func grow[T any](s []T, more, limit int) []T {
	needed := len(s) + more
	if needed <= cap(s) {
		return s
	}

	capacity := 2 * needed
	if capacity > limit/8 { // jump to the limit early, because the old and new slices briefly coexist
		capacity = max(limit, needed)
	}
	return append(make([]T, 0, capacity), s...)
}

// drain visits the records in sorted order, and empties the buffer.
func (b *buffer) drain(visit Visitor) error {
	defer b.clear()

	slices.SortFunc(b.entries, b.compare)
	for _, e := range b.entries {
		key, value, _ := cutRecord(b.data[e.offset:])
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

func (b *buffer) compare(x, y entry) int {
	if x.prefix != y.prefix {
		return cmp.Compare(x.prefix, y.prefix)
	}

	xKey, _, _ := cutRecord(b.data[x.offset:])
	yKey, _, _ := cutRecord(b.data[y.offset:])
	return bytes.Compare(xKey, yKey)
}
