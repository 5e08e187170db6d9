package lsm

import "github.com/cockroachdb/pebble/v2"

const (
	// cacheSteps is the number of sizes between which a block cache changes. It also gives the smallest size, which
	// must not be a constant: Pebble divides a large cache into many shards, and each must hold a few index blocks.
	cacheSteps = 8
	// minCacheStepBytes keeps a cache whole that is small anyway.
	minCacheStepBytes = 8 << 20
)

// blockCache is Pebble's cache with a limit that can change. Pebble's own size is fixed, so the part beyond the limit
// is held as a reservation, which takes no memory.
type blockCache struct {
	*pebble.Cache
	maxBytes int64
	limit    int64
	release  func() // ends the reservation
}

func newBlockCache(opts Options) *blockCache {
	return &blockCache{
		// Pebble deducts the memtables (the active one and the one being flushed) from the size of the cache.
		Cache:    pebble.NewCache(opts.BlockCacheBytes + 2*int64(opts.MemTableBytes)),
		maxBytes: opts.BlockCacheBytes,
		limit:    opts.BlockCacheBytes,
		release:  func() {},
	}
}

// LimitCache sets the limit of the block cache to the next step above bytes, and at most to Options.BlockCacheBytes.
func (d db) LimitCache(bytes int64) {
	c := d.cache
	step := max(c.maxBytes/cacheSteps, minCacheStepBytes)
	limit := min((max(bytes, 0)/step+1)*step, c.maxBytes)
	if limit == c.limit {
		return
	}

	c.release() // first, because both reservations together would empty the cache
	c.release = c.Reserve(int(c.maxBytes - limit))
	c.limit = limit
}
