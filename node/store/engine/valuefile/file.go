package valuefile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Suffix ends the name of every value file.
const Suffix = ".val"

// Name returns the name of the file with the given number.
func Name(number uint64) string { return fmt.Sprintf("%06d%s", number, Suffix) }

// Numbers returns the numbers of the value files in a directory, in ascending order.
func Numbers(fs vfs.FS, dir string) ([]uint64, error) {
	names, err := fs.List(dir)

	var numbers []uint64
	for _, name := range names {
		number, err := strconv.ParseUint(strings.TrimSuffix(name, Suffix), 10, 64)
		if err == nil && name == Name(number) {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// Extent describes the valid part of a file.
type Extent struct {
	Records int
	// Bytes is the offset at which the last record ends.
	Bytes int64
	// First and Last are the keys of the first and the last record.
	First, Last []byte
}

// File is a value file, which need not be open. It is safe for concurrent use.
type File struct {
	Number uint64
	Path   string

	content atomic.Pointer[content]
	// rebuilt is set once the index had to be rebuilt from the records.
	rebuilt atomic.Bool

	// opening is a lock that lets one reader open the file for all. It is a channel because its holder does I/O, and
	// the virtual time of testing/synctest does not advance while a goroutine waits for a mutex.
	opening chan struct{}
	damage  error // why the index cannot be rebuilt; guarded by opening

	// Cache.mu guards these fields.
	handle  *handle
	removed bool
}

// content is an immutable description of a file.
type content struct {
	Extent
	index index // nil unless the file is being written
}

// NewFile describes a file in dir.
func NewFile(fs vfs.FS, dir string, number uint64, extent Extent) *File {
	f := &File{Number: number, Path: fs.PathJoin(dir, Name(number)), opening: make(chan struct{}, 1)}
	f.content.Store(&content{Extent: extent})
	return f
}

// Extent returns the part of the file that has been written so far. The caller must not modify it.
func (f *File) Extent() *Extent { return &f.content.Load().Extent }

// LacksIndex reports whether a read has found that the file has no valid index. Opening such a file is slow.
func (f *File) LacksIndex() bool { return f.rebuilt.Load() }

// Writer writes a new file. Only Sync may be called concurrently with other methods.
type Writer struct {
	*File
	out vfs.File
}

// NewWriter writes the header of f, which has no records yet, to out. It closes out if that fails.
func NewWriter(f *File, out vfs.File) (*Writer, error) {
	if _, err := out.Write([]byte(fileHeader)); err != nil {
		return nil, errors.Join(err, out.Close())
	}

	f.content.Store(&content{Extent: Extent{Bytes: int64(len(fileHeader))}})
	return &Writer{File: f, out: out}, nil
}

// Append writes records, which must not be empty, and makes them readable. After an error the file keeps its extent,
// p keeps its rows, and the caller must not append again.
func (w *Writer) Append(p *Pending) error {
	// Readers of the previous content never look beyond its entries, so both can share the index's memory.
	next := *w.content.Load()
	if next.Records == 0 {
		next.First = bytes.Clone(record(p.buf).key())
	}
	next.Last = bytes.Clone(p.LastKey())

	for r := range p.records() {
		binary.LittleEndian.PutUint32(r, r.headerSum(w.Number, next.Bytes))
		next.Records++
		next.Bytes += int64(len(r))
		next.index = next.index.add(r.key(), next.Bytes)
	}

	if _, err := w.out.Write(p.buf); err != nil {
		return err
	}
	w.content.Store(&next)
	return nil
}

// Seal writes the index, after which nothing may be appended. The records stay readable even if it fails.
func (w *Writer) Seal() error {
	last := w.content.Load()
	sum := checksum(seedAt(w.Number, last.Bytes), last.index)
	_, err := w.out.Write(binary.LittleEndian.AppendUint32(slices.Clone(last.index), sum))

	w.content.Store(&content{Extent: last.Extent})
	return err
}

// Sync makes the earlier writes durable, but not the file's entry in its directory.
func (w *Writer) Sync() error { return w.out.SyncData() }

// Close closes the file without syncing it.
func (w *Writer) Close() error { return w.out.Close() }
