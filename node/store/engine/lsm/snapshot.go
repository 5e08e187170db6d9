package lsm

import (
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
}

func (s *snapshot) Close() error {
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

func (s *snapshot) Get(key []byte) ([]byte, io.Closer, error) { return get(s.Snapshot, key) }

func (s *snapshot) NewIter(lo, hi []byte) (engine.Iterator, error) {
	return newIter(s.Snapshot, &pebble.IterOptions{LowerBound: lo, UpperBound: hi})
}

func (s *snapshot) NewFinder() (engine.Finder, error) { return newFinder(s.Snapshot) }
