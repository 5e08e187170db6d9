package extsort

import (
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
	// chunks hold the records in arrival order. One growing slice would be copied, and much of it cleared in vain.
	chunks  [][]byte
	used    int // number of chunks with records; the others are kept from an earlier run
	bytes   int // total capacity of the used chunks
	entries []entry

	maxData, maxEntries int
}

// entry locates a record in buffer.chunks. word holds 8 bytes of the key, at first the leading ones, so that comparing
// two entries causes no cache miss.
type entry struct {
	word          uint64
	chunk, offset uint32
}

const (
	entryBytes = 16
	wordBytes  = 8
	// chunkBytes is the size of a chunk, unless the memory is small or a record is large.
	chunkBytes = 256 << 10
)

// wordAt returns the 8 bytes of key from the offset depth on, padded with zeros.
func wordAt(key []byte, depth int) uint64 {
	if len(key) >= depth+wordBytes {
		return binary.BigEndian.Uint64(key[depth:])
	}

	var word [wordBytes]byte
	copy(word[:], key[min(depth, len(key)):])
	return binary.BigEndian.Uint64(word[:])
}

// setLimit limits the buffer's size to 7/8 of the sort's memory: 3/4 for data, and 1/8 for entries.
func (b *buffer) setLimit(memoryBytes int) {
	b.maxData = memoryBytes / 4 * 3
	b.maxEntries = memoryBytes / 8 / entryBytes
}

func (b *buffer) free() {
	b.clear()
	b.chunks = nil
	b.entries = nil
}

func (b *buffer) clear() {
	b.used = 0
	b.bytes = 0
	b.entries = b.entries[:0]
}

// fits reports whether there is room for a record whose key and value have the given total size. An empty buffer
// accepts a record of any size.
func (b *buffer) fits(size int) bool {
	hasRoom := len(b.entries) < b.maxEntries && b.bytes+b.newChunkBytes(size) <= b.maxData
	return hasRoom || len(b.entries) == 0
}

// newChunkBytes returns the size of the new chunk that a record needs, or 0 if the current chunk has room for it.
func (b *buffer) newChunkBytes(size int) int {
	size += maxHeaderBytes
	if b.used > 0 && len(b.chunks[b.used-1])+size <= cap(b.chunks[b.used-1]) {
		return 0
	}
	return max(size, min(chunkBytes, b.maxData/16))
}

func (b *buffer) add(key, value []byte) {
	if size := b.newChunkBytes(len(key) + len(value)); size > 0 {
		if b.used == len(b.chunks) || cap(b.chunks[b.used]) != size {
			clear(b.chunks[b.used:])
			b.chunks = append(b.chunks[:b.used], make([]byte, 0, size))
		}
		b.chunks[b.used] = b.chunks[b.used][:0]
		b.used++
		b.bytes += size
	}

	chunk := &b.chunks[b.used-1]
	b.entries = grow(b.entries, 1, b.maxEntries)
	b.entries = append(b.entries, entry{word: wordAt(key, 0), chunk: uint32(b.used - 1), offset: uint32(len(*chunk))})
	*chunk = appendRecord(*chunk, key, value)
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
	return b.visitSorted(b.entries, 0, visit)
}

// visitSorted visits records in sorted order. Their keys have the same first depth bytes, and their entries hold the
// next word.
//
// Keys often share a long prefix, and comparing whole keys would miss the cache twice for each comparison. The entries
// are therefore sorted by one word, and each group with the same word is then sorted by the next word. With words of
// two bytes:
//
//	keys         pods/b pods/a node/c
//	first word   [node/c] [pods/b pods/a]
//	third word            [pods/a] [pods/b]
func (b *buffer) visitSorted(entries []entry, depth int, visit Visitor) error {
	slices.SortFunc(entries, func(x, y entry) int { return cmp.Compare(x.word, y.word) })

	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].word == entries[0].word {
			n++
		}
		if err := b.visitGroup(entries[:n], depth+wordBytes, visit); err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

// visitGroup visits records in sorted order. Their keys have the same first depth bytes, if they are padded with zeros.
func (b *buffer) visitGroup(group []entry, depth int, visit Visitor) error {
	if len(group) > 1 {
		longest := 0
		for i := range group {
			key := b.key(group[i])
			group[i].word = wordAt(key, depth)
			longest = max(longest, len(key))
		}
		if longest > depth {
			return b.visitSorted(group, depth, visit)
		}

		// The keys differ only in their number of trailing zeros.
		slices.SortFunc(group, func(x, y entry) int { return len(b.key(x)) - len(b.key(y)) })
	}

	for _, e := range group {
		key, value, _ := cutRecord(b.chunks[e.chunk][e.offset:])
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

func (b *buffer) key(e entry) []byte {
	key, _, _ := cutRecord(b.chunks[e.chunk][e.offset:])
	return key
}
