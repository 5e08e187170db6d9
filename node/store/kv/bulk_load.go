package kv

import (
	"errors"
	"fmt"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/mvcc"
)

// A load writes as many versions as possible with an mvcc.BulkLoad, which is several times faster than batches for
// small keys. The bulk load ends at the first version that it cannot take, and the rest is written in batches:
//
//   - A version that needs an event cannot be bulk-loaded. These versions come last, in the newest revision.
//   - The sort needs disk space for a second copy of its rows. Data that has fitted on a member's volume must fit on
//     another volume of that size, so the bulk load ends while there is still room for that copy.

// Sorting specifies the memory and the disk space with which a load sorts its keys.
type Sorting struct {
	extsort.Resources
	// HasRoom reports whether the given number of bytes can be written to the volume without making it low on space. It
	// is required if Scratch is set.
	HasRoom func(bytes int64) bool
}

// defaultSortBytes is the memory in which Store.Load sorts.
const defaultSortBytes = 1 << 20

// bulkLoad is the first phase of a load.
type bulkLoad struct {
	*mvcc.BulkLoad
	loader  *Loader
	sorting Sorting
	// unchecked is the size of the versions that may still be added before the free space is checked again.
	unchecked int
	finished  bool
}

// takes reports whether kv can be added to a state at the revision newest.
func (l *bulkLoad) takes(kv *KeyValue, newest Revision) bool {
	return !l.finished && !needsEvent(kv, newest) && l.Fits(kv) && l.hasRoomFor(kv)
}

// hasRoomFor reports whether Finish would have enough disk space after kv has been added.
func (l *bulkLoad) hasRoomFor(kv *KeyValue) bool {
	if l.sorting.Scratch == nil { // the rows take disk space only once
		return true
	}

	// The rows of a version are at most about this large, and may be written to both the scratch file and the tables.
	const metadataBytes = 128
	size := 2*(3*len(kv.Key)+metadataBytes) + 2*len(kv.Value)
	l.unchecked -= size
	if l.unchecked >= 0 {
		return true
	}

	const stepBytes = 4 * loadBatchBytes
	l.unchecked = stepBytes
	inMemory := min(l.Bytes(), int64(l.sorting.MemoryBytes)) // these rows are not in the scratch file yet
	return l.sorting.HasRoom(l.Bytes() + inMemory + int64(l.loader.b.keys.Bytes()+size+stepBytes))
}

// add adds a version that has passed checkLoaded, and for which takes has returned true.
func (l *bulkLoad) add(kv KeyValue) error {
	// The batch holds only large values. Without events, it can be committed even within a revision.
	if l.loader.full() {
		if err := l.loader.commitBatch(); err != nil {
			return err
		}
	}

	b := l.loader.b
	b.keys.Separate(&kv, nil)
	b.meta.hashKey(&b.buf, &kv)
	return l.Add(&kv)
}

// finish writes the versions and frees the sort, unless that has been done. It stops if interrupted, which may be nil,
// returns an error.
func (l *bulkLoad) finish(interrupted func() error) error {
	if l.finished {
		return nil
	}
	l.finished = true
	defer l.Close()

	if interrupted == nil {
		interrupted = func() error { return nil }
	}
	err := l.Finish(interrupted)
	if errors.Is(err, extsort.ErrDuplicate) {
		return fmt.Errorf("%w: %w", err, ErrMalformed)
	}
	return err
}
