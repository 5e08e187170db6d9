// Package engine defines the interface between the store and its storage engine. An engine stores sorted key-value
// pairs, called rows, in numbered databases, called generations. One generation is current. A snapshot from another
// member is loaded into a new generation, which then replaces the current one atomically.
//
// There are two implementations with the same behaviour: lsm, which uses Pebble, and memory, for simulations. The
// store's tests run on both.
package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
)

// ErrCorrupt matches all errors about corrupt stored data. Both engines may return it when opening and when reading,
// together with the name of the damaged file or row.
var ErrCorrupt = errors.New("store is damaged")

// The store keeps each version of a user's key in a "versioned" row. The key of such a row has two parts:
//
//	prefix     VersionedKind, the user's key (escaped), PrefixEnd
//	version    the encoded revision
//
// All versions of one user's key thus share a prefix. For any other row, the whole key counts as the prefix. All rows
// are sorted bytewise by key.
const (
	VersionedKind = 'k'
	PrefixEnd     = "\x00\x01"
)

// ValueKind is the first key byte of the rows that hold large values. The key continues with a
// revision of 8 bytes, and the value is never empty. No row of the store sorts after them.
const ValueKind = 'v'

// Split returns the length of key's prefix.
func Split(key []byte) int {
	if len(key) == 0 || key[0] != VersionedKind {
		return len(key)
	}
	if end := bytes.Index(key, []byte(PrefixEnd)); end >= 0 {
		return end + len(PrefixEnd)
	}
	return len(key)
}

// Engine stores the generations of one store. Calls must not be concurrent, except for Open and Remove of different
// generations.
type Engine interface {
	// Current returns the number of the current generation. ok is false for a new, empty store. If there is data but no
	// current generation, the store is corrupt.
	Current() (number uint64, ok bool, err error)
	// SetCurrent makes a generation the current one, atomically and durably.
	SetCurrent(number uint64) error
	// Open opens a generation, which must not be open already. A missing generation is reported as corruption if exists
	// is set, and is created otherwise. onCorruption is called, on any goroutine, whenever a read or the engine's
	// background work finds corruption. The failed read also returns an error.
	Open(number uint64, exists bool, onCorruption func(error)) (DB, error)
	// Remove deletes a generation, which must not be open. A missing generation is not an error.
	Remove(number uint64) error
	// RemoveOthers deletes all generations except the given one, and any leftovers of an interrupted SetCurrent.
	RemoveOthers(number uint64) error
}

// Reader reads rows. The returned keys and values must not be modified, and are valid only until the iterator moves or
// until Close.
type Reader interface {
	// Get returns the value of key. A nil closer means that there is no such row. It may still find a deleted row that
	// was written with Append, until the row's space is freed.
	Get(key []byte) (value []byte, closer io.Closer, err error)
	// NewIter returns an iterator over the rows in [lo, hi). A nil bound means no bound.
	NewIter(lo, hi []byte) (Iterator, error)
	// NewFinder returns a Finder that does not see later writes.
	NewFinder() (Finder, error)
}

// Iterator iterates over rows in key order. It is initially positioned before the first row.
type Iterator interface {
	// First, Next and Seek report whether they found a row. Seek moves to the first row at or after key, which must be
	// within the bounds. That is far cheaper than creating a new iterator.
	First() bool
	Next() bool
	Seek(key []byte) bool
	// NextPrefix moves to the next row with a different prefix, however many rows it has to skip. The iterator's upper
	// bound must be a bare prefix, without a version.
	NextPrefix() bool
	// SetBounds replaces the bounds, neither of which may be nil. The next move must be First or Seek. The bounds may
	// include value rows only if the original bounds did.
	SetBounds(lo, hi []byte)
	Key() []byte
	Value() []byte
	// Error returns the error that stopped the iterator, or nil at the end of the range.
	Error() error
	Close() error
}

// Finder looks up individual versioned rows. Unlike an Iterator, it skips tables that do not contain the prefix.
type Finder interface {
	// Find returns the first row at or after key that has the same prefix as key. found is nil if there is none. The
	// results are valid until the next call, and must not be modified.
	Find(key []byte) (found, value []byte, err error)
	Close() error
}

// Snapshot is a point-in-time view of a generation.
type Snapshot interface {
	Reader
	io.Closer
}

// DB is an open generation. Reads see its newest state. Only one goroutine may commit, but all other calls are safe for
// concurrent use. There is no write-ahead log. After a power loss, the DB is at the state after some complete batch, no
// older than the last successful Flush.
type DB interface {
	Reader
	// NewDurableIter is like NewIter, but reads only the state that would survive a power loss now. Its bounds must
	// not include value rows.
	NewDurableIter(lo, hi []byte) (Iterator, error)
	NewSnapshot() Snapshot
	// NewBatch starts a batch of about the given number of bytes.
	NewBatch(size int) Batch
	// NewLoader starts a bulk load.
	NewLoader() Loader
	// Flush makes everything that has been committed durable.
	Flush() error
	// Size is the generation's size on disk in bytes. Size, IndexBytes and Unflushed do not wait for a stalled disk,
	// and may be outdated during the stall. LiveBytes and Unmerged do wait.
	Size() int64
	// LiveBytes is like Size, but omits the files that compactions are writing or have replaced.
	LiveBytes() int64
	// IndexBytes estimates the memory for the list of the generation's files, which no cache size limits.
	IndexBytes() int64
	// Unflushed is an upper bound for the bytes that have been committed but not flushed.
	Unflushed() int64
	// Unmerged estimates how many bytes the largest pending compaction must write before it frees any space. It is 0
	// after Reclaim.
	Unmerged() int64
	// Reclaim frees the disk space of deleted rows that no reader needs. It needs little free space beyond Unmerged.
	Reclaim(ctx context.Context) error
	// Warm reads up to the given number of bytes of the generation's files into the page cache. It stops when ctx is
	// done.
	Warm(ctx context.Context, bytes int64)
	// CheckFile verifies the checksums of the file with the highest number below before. It returns that number, or 0
	// if there is no such file. It calls pace with the size of each read, and stops if pace returns an error.
	CheckFile(before uint64, pace func(bytes int) error) (number uint64, err error)
	// Close closes the generation. Data that was not flushed may be lost.
	Close() error
}

// Loader loads many rows into a generation that has no rows of their kinds. Nothing else is committed meanwhile.
type Loader interface {
	// Set adds the next row; keys must ascend. The caller may reuse the arguments afterwards.
	Set(key, value []byte) error
	// Append is like Set, with the effect of Batch.Append.
	Append(key, value []byte) error
	// Finish adds all rows to the generation, atomically and durably.
	Finish() error
	// Close discards the load unless it is finished.
	Close() error
}

// Batch is a set of rows that are committed atomically. The caller may reuse the arguments after each call.
type Batch interface {
	Set(key, value []byte) error
	// Append is like Set for a new row of ValueKind that is never set again, and that this batch does not delete. The
	// engine stores such rows more cheaply if their keys ascend, in files that Raftsman 0.3 cannot read.
	Append(key, value []byte) error
	Delete(key []byte) error
	// DeleteSized is like Delete, and also passes the size of the row's value, so that the engine can free large rows
	// first.
	DeleteSized(key []byte, valueBytes int) error
	// DeleteKind deletes all rows whose key begins with the given byte, including those that the batch has set so far.
	DeleteKind(kind byte) error
	Commit() error
	Close() error
}
