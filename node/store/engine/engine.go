// Package engine is the interface between the store and its storage engine: numbered generations of sorted rows, one of
// which is the current one. There are two implementations with the same behaviour: lsm, on Pebble, and memory, for
// simulations. The store's tests run on both.
package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
)

// ErrCorrupt matches all errors about damaged stored data. Both engines return it when they open and when they read,
// with the name of the damaged file or row.
var ErrCorrupt = errors.New("store is damaged")

// The keys of versioned rows begin with VersionedKind. Their prefix ends with the first PrefixEnd, and the rest tells
// the versions apart. Any other key is a prefix as a whole. All rows are sorted by the bytes of their keys.
const (
	VersionedKind = 'k'
	PrefixEnd     = "\x00\x01"
)

// ValueKind begins the keys of rows that are large, and are written in ascending order.
const ValueKind = 'v'

// Split returns the length of a key's prefix.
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
	// Current returns the current generation; ok is false for a new, empty store. Data without a current generation is
	// corruption.
	Current() (number uint64, ok bool, err error)
	// SetCurrent makes a generation the current one, atomically and durably.
	SetCurrent(number uint64) error
	// Open opens a generation, which can be open only once at a time. If exists is set and it does not exist, that is
	// corruption; if exists is not set, it is created. onCorruption is called, on any goroutine, for each corruption
	// that a read or the engine itself finds. The failed read returns an error as well.
	Open(number uint64, exists bool, onCorruption func(error)) (DB, error)
	// Remove removes a generation that is not open. It is no error if it does not exist.
	Remove(number uint64) error
	// RemoveOthers removes all generations but one, and the remains of an interrupted SetCurrent.
	RemoveOthers(number uint64) error
}

// Reader reads a state. The returned keys and values are valid until the next move or Close, and must not be modified.
type Reader interface {
	// Get returns the value of a key. A nil closer means that there is no such row.
	Get(key []byte) (value []byte, closer io.Closer, err error)
	// NewIter iterates over the rows in [lo, hi) in order; nil is no bound.
	NewIter(lo, hi []byte) (Iterator, error)
	// NewFinder returns a Finder for the state as it is now.
	NewFinder() (Finder, error)
}

// Iterator starts before the first row.
type Iterator interface {
	// First, Next and Seek report whether they found a row. Seek moves to the first row at or after a key within the
	// bounds; that is far cheaper than a new iterator.
	First() bool
	Next() bool
	Seek(key []byte) bool
	// NextPrefix is Next to the first row with another prefix, however many rows lie between. The upper bound must be a
	// prefix as a whole.
	NextPrefix() bool
	// SetBounds replaces the bounds, neither of which may be nil. The next move must be First or Seek.
	SetBounds(lo, hi []byte)
	Key() []byte
	Value() []byte
	// Error returns the error that stopped the iterator, or nil at the end of the range.
	Error() error
	Close() error
}

// Finder looks up single versioned rows. Unlike an Iterator, it skips the tables that lack a prefix.
type Finder interface {
	// Find returns the first row at or after a key that has the key's prefix. found is nil if there is none. The
	// results are valid until the next call and must not be modified.
	Find(key []byte) (found, value []byte, err error)
	Close() error
}

// Snapshot is a state that does not change until it is closed.
type Snapshot interface {
	Reader
	io.Closer
}

// DB is an open generation. Reads see its newest state. Only one goroutine may commit; all other calls are safe at the
// same time. There is no write-ahead log: a loss of power goes back to the state after some complete batch, not older
// than the last successful Flush.
type DB interface {
	Reader
	// NewDurableIter is NewIter on the state that would survive a loss of power now.
	NewDurableIter(lo, hi []byte) (Iterator, error)
	NewSnapshot() Snapshot
	// NewBatch starts a batch of about the given number of bytes.
	NewBatch(size int) Batch
	// NewLoader starts a bulk load into an empty generation.
	NewLoader() Loader
	// Flush makes everything that has been committed durable.
	Flush() error
	// Size is the generation's size on disk in bytes.
	Size() int64
	// Unflushed is an upper bound for the bytes that have been committed but not flushed.
	Unflushed() int64
	// Unmerged is about how many bytes the largest pending compaction writes before it frees any. Reclaim makes it 0.
	Unmerged() int64
	// Reclaim frees the disk space of deleted rows that no reader needs. It needs little free space besides Unmerged.
	Reclaim(ctx context.Context) error
	// Warm reads up to that many bytes of its files into the page cache, until ctx ends.
	Warm(ctx context.Context, bytes int64)
	// CheckFile reads the file with the highest number below before, and verifies its checksums. It returns that
	// number, or 0 if there is no such file. It calls pace with the bytes of each read, and stops with its error.
	CheckFile(before uint64, pace func(bytes int) error) (number uint64, err error)
	// Close closes the generation. Data that was not flushed may be lost.
	Close() error
}

// Loader loads many rows into an empty generation, to which nothing else is committed.
type Loader interface {
	// Set adds the next row; keys must ascend. The caller may reuse the arguments afterwards.
	Set(key, value []byte) error
	// Finish adds all rows to the generation, atomically and durably.
	Finish() error
	// Close discards the load unless it is finished.
	Close() error
}

// Batch is a set of rows that are committed atomically. The caller may reuse the arguments after each call.
type Batch interface {
	Set(key, value []byte) error
	Delete(key []byte) error
	// DeleteSized is Delete for a row whose value has that many bytes. It lets the engine free large rows first.
	DeleteSized(key []byte, valueBytes int) error
	Commit() error
	Close() error
}
