package lsm

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// quietMemTables is the number of memtables that Pebble keeps without load.
	quietMemTables = 2
	// busyMemTables is the least size of the cache under heavy writes, in memtables. Up to four memtables then wait for
	// their flush, and open iterators keep some of the flushed ones.
	busyMemTables = 8
	// busyTime is the time after the start of a flush for which the writes count as heavy.
	busyTime = 2 * time.Second
)

// blockCache is Pebble's cache of blocks, with additional room during heavy writes.
//
// Pebble deducts all memtables from the size of its cache. Under heavy writes, nothing would be left of a small cache,
// and every lookup would read the indexes and filters of its tables again. A cache that is always larger would fill up
// on a quiet member too. So the additional room is reserved, and only released while memtables are being flushed.
type blockCache struct {
	*pebble.Cache
	spareBytes int

	mu      sync.Mutex
	release func() // ends the reservation; nil while the spare room is in use
	timer   *time.Timer
	closed  bool
}

// newBlockCache returns a cache that must be closed after its database.
func newBlockCache(o Options) *blockCache {
	quiet := o.BlockCacheBytes + quietMemTables*int64(o.MemTableBytes)
	busy := max(quiet, busyMemTables*int64(o.MemTableBytes))

	c := &blockCache{Cache: pebble.NewCache(busy), spareBytes: int(busy - quiet)}
	c.shrink()
	return c
}

// grow is the listener for the start of a flush.
func (c *blockCache) grow(pebble.FlushInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.release == nil {
		c.timer.Reset(busyTime)
		return
	}

	c.release()
	c.release = nil
	c.timer = time.AfterFunc(busyTime, c.shrink)
}

func (c *blockCache) shrink() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.release == nil && !c.closed {
		c.release = c.Reserve(c.spareBytes)
	}
}

func (c *blockCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	c.Unref()
}
