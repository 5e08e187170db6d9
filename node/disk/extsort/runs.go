package extsort

import (
	"bytes"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"
)

// This file implements the on-disk part of the external merge sort. A run is a sorted sequence of records, stored in a
// scratch file as compressed blocks. The package documentation describes the format.

const (
	// blockBytes is the maximum size of a block before compression. A block with a single record may be larger.
	blockBytes       = 16 << 10
	blockHeaderBytes = 12
)

// run is the byte range of one run in the scratch file. A run is never empty.
type run struct{ start, end int64 }

// runFile writes and merges runs. Errors from its file match errScratch.
type runFile struct {
	scratch *Scratch
	file    *scratchFile // nil before the first run
	runs    []run

	block        []byte // the records that are not written yet
	stored       []byte // the compressed block that is being written or read
	largestBlock int    // in bytes, before compression
}

func (f *runFile) empty() bool { return len(f.runs) == 0 }

func (f *runFile) close() {
	if f.file != nil {
		f.file.close()
	}
}

// write appends a run. sorted must pass the run's records to its Visitor in order.
func (f *runFile) write(sorted func(Visitor) error) (err error) {
	if f.scratch == nil {
		return scratchError(errors.ErrUnsupported)
	}
	if f.file == nil {
		if f.file, err = f.scratch.create(); err != nil {
			return scratchError(err)
		}
	}

	start := f.file.size.Load()
	if err := sorted(f.writeRecord); err != nil {
		return err
	}
	if err := f.writeBlock(); err != nil {
		return err
	}

	f.runs = append(f.runs, run{start: start, end: f.file.size.Load()})
	return nil
}

func (f *runFile) writeRecord(key, value []byte) error {
	fits := len(f.block)+maxHeaderBytes+len(key)+len(value) <= blockBytes
	if !fits && len(f.block) > 0 {
		if err := f.writeBlock(); err != nil {
			return err
		}
	}
	f.block = appendRecord(f.block, key, value)
	return nil
}

func (f *runFile) writeBlock() error {
	f.stored = resize(f.stored, blockHeaderBytes+s2.MaxEncodedLen(len(f.block)))
	data := s2.Encode(f.stored[blockHeaderBytes:], f.block)
	binary.LittleEndian.PutUint32(f.stored, uint32(len(data)))
	binary.LittleEndian.PutUint64(f.stored[4:], xxhash.Sum64(data))

	f.largestBlock = max(f.largestBlock, len(f.block))
	f.block = f.block[:0]

	if err := f.file.append(f.stored[:blockHeaderBytes+len(data)]); err != nil {
		return scratchError(err)
	}
	return nil
}

func resize(b []byte, size int) []byte { return slices.Grow(b[:0], size)[:size] }

// fanIn returns how many runs can be merged at a time with the given memory.
func (f *runFile) fanIn(memoryBytes int) int {
	return max(memoryBytes/max(f.largestBlock, blockBytes), 2)
}

// mergeAll visits the records of all runs in sorted order. If there are too many runs for memoryBytes, it first merges
// some of them into longer runs.
func (f *runFile) mergeAll(memoryBytes int, pace func() error, visit Visitor) error {
	fanIn := f.fanIn(memoryBytes)
	for len(f.runs) > fanIn {
		// Merge the oldest runs, which are the shortest, and only as many as needed for the rest to fit into one merge.
		count := min(fanIn, len(f.runs)-fanIn+1)
		oldest := f.runs[:count]
		f.runs = f.runs[count:]

		if err := f.write(func(add Visitor) error { return f.merge(oldest, pace, add) }); err != nil {
			return err
		}
	}
	return f.merge(f.runs, pace, visit)
}

// merge visits the records of the given runs in sorted order.
func (f *runFile) merge(runs []run, pace func() error, visit Visitor) error {
	var cursors cursorHeap
	for _, r := range runs {
		c := &cursor{unread: r, block: make([]byte, f.largestBlock)}
		if err := f.advance(c, pace); err != nil {
			return err
		}
		heap.Push(&cursors, c)
	}

	for len(cursors) > 0 {
		c := cursors[0]
		if err := visit(c.key, c.value); err != nil {
			return err
		}

		if c.atLastRecord() {
			heap.Pop(&cursors)
			continue
		}
		if err := f.advance(c, pace); err != nil {
			return err
		}
		heap.Fix(&cursors, 0)
	}
	return nil
}

// cursor points to the current record of a run during a merge.
type cursor struct {
	key, value []byte
	block      []byte
	rest       []byte // the part of block after the current record
	unread     run    // the run's remaining blocks
}

func (c *cursor) atLastRecord() bool { return len(c.rest) == 0 && c.unread.start == c.unread.end }

// advance moves c to the next record. It calls pace before reading a block.
func (f *runFile) advance(c *cursor, pace func() error) error {
	if len(c.rest) == 0 {
		if err := pace(); err != nil {
			return err
		}
		if err := f.readBlock(c); err != nil {
			return scratchError(err)
		}
	}

	c.key, c.value, c.rest = cutRecord(c.rest)
	return nil
}

func (f *runFile) readBlock(c *cursor) (err error) {
	at := c.unread.start
	var header [blockHeaderBytes]byte
	if _, err := f.file.ReadAt(header[:], at); err != nil {
		return err
	}
	size := int64(binary.LittleEndian.Uint32(header[:]))
	if size > int64(s2.MaxEncodedLen(f.largestBlock)) {
		return fmt.Errorf("the block at offset %d has an invalid size", at)
	}

	f.stored = resize(f.stored, int(size))
	if _, err := f.file.ReadAt(f.stored, at+blockHeaderBytes); err != nil {
		return err
	}
	if xxhash.Sum64(f.stored) != binary.LittleEndian.Uint64(header[4:]) {
		return fmt.Errorf("the block at offset %d does not match its checksum", at)
	}

	c.unread.start += blockHeaderBytes + size
	c.block, err = s2.Decode(c.block, f.stored)
	c.rest = c.block
	return err
}

// cursorHeap implements heap.Interface. The cursor with the smallest key comes first.
type cursorHeap []*cursor

func (h *cursorHeap) Len() int { return len(*h) }

func (h *cursorHeap) Less(i, j int) bool { return bytes.Compare((*h)[i].key, (*h)[j].key) < 0 }

func (h *cursorHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }

func (h *cursorHeap) Push(c any) { *h = append(*h, c.(*cursor)) }

func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
