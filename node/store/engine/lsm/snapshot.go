package lsm

import (
	"bytes"
	"container/list"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"raftsman.dev/node/store/engine"
)

// releaseDelay is how long closed snapshots are collected before Pebble releases them.
const releaseDelay = 10 * time.Millisecond

// snapshot is a Pebble snapshot whose Close never blocks; see closedSnapshots.
type snapshot struct {
	*pebble.Snapshot
	closed *closedSnapshots

	values  *values
	set     *fileSet
	end     []byte        // the highest key that had been appended to set
	commits uint64        // values.commits
	element *list.Element // in values.snapshots
}

func (d db) newSnapshot() *snapshot {
	v := d.values
	v.committing.Lock()
	defer v.committing.Unlock()
	v.snapshots.Lock()
	defer v.snapshots.Unlock()

	set := v.set.Load()
	s := &snapshot{
		Snapshot: d.DB.NewSnapshot(),
		closed:   d.closed,
		values:   v,
		set:      set,
		end:      *set.end.Load(),
		commits:  v.commits,
	}
	s.element = v.snapshots.open.PushBack(s)
	return s
}

func (s *snapshot) Close() error {
	s.values.snapshots.Lock()
	s.values.snapshots.open.Remove(s.element)
	s.values.snapshots.Unlock()

	c := s.closed
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.pending) == 0 {
		time.AfterFunc(releaseDelay, c.release)
	}
	c.pending = append(c.pending, s.Snapshot)
	return nil
}

// closedSnapshots releases snapshots in the background. When its oldest snapshot is closed, Pebble tries to schedule a
// compaction, and first waits for any manifest write in progress. On a slow or full disk, that would stall the
// goroutine that applies log entries, which closes a snapshot at every commit.
type closedSnapshots struct {
	releasing sync.Mutex // taken before mu

	mu      sync.Mutex
	pending []*pebble.Snapshot
}

// release blocks until Pebble has released all snapshots that were closed before the call.
func (c *closedSnapshots) release() {
	c.releasing.Lock()
	defer c.releasing.Unlock()

	c.mu.Lock()
	pending := c.pending
	c.pending = nil
	c.mu.Unlock()

	for _, s := range slices.Backward(pending) { // oldest last, so that Pebble tries to schedule only once
		_ = s.Close() // it never fails
	}
}

func (s *snapshot) Get(key []byte) ([]byte, io.Closer, error) {
	if bytes.Compare(key, s.end) > 0 {
		return get(s.Snapshot, key)
	}
	return s.values.get(s.Snapshot, s.set, key)
}

func (s *snapshot) NewIter(lo, hi []byte) (engine.Iterator, error) {
	if !needsFiles(hi) {
		return newIter(s.Snapshot, &pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	}
	return s.newMergedIter(lo, hi, func() error { return nil })
}

// newMergedIter returns an iterator that includes the value files, and that calls release when it is closed.
func (s *snapshot) newMergedIter(lo, hi []byte, release func() error) (engine.Iterator, error) {
	lo, hi = bytes.Clone(lo), bytes.Clone(belowFileRows(hi))
	rows, err := s.Snapshot.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return nil, markCorruption(err)
	}

	return &mergedIter{
		rows:    iterator{rows},
		records: recordCursor{values: s.values, set: s.set, end: s.end, hi: hi},
		lo:      lo,
		release: release,
	}, nil
}

func (s *snapshot) NewFinder() (engine.Finder, error) { return newFinder(s.Snapshot) }
