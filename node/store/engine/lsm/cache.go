package lsm

import "github.com/cockroachdb/pebble/v2"

// heldCacheShare is the size of a block cache divided by the part that it may fill even while it is held. That part is
// no constant, because Pebble divides a large cache into many shards, and each must hold a few index blocks.
const heldCacheShare = 8

// blockCache is Pebble's cache of blocks.
type blockCache struct {
	*pebble.Cache
	release func() // ends HoldCache; nil while the cache may grow
}

func newBlockCache(opts Options) *blockCache {
	// Pebble deducts the memtables (the active one and the one being flushed) from the size of the cache.
	return &blockCache{Cache: pebble.NewCache(opts.BlockCacheBytes + 2*int64(opts.MemTableBytes))}
}

// HoldCache reserves the unused part of the block cache, which takes no memory. Pebble has no way to read past its
// cache. The blocks of a scan then replace each other, and blocks that were read repeatedly stay (CLOCK-Pro).
func (d db) HoldCache(hold bool) {
	c := d.cache
	held := c.release != nil

	switch {
	case hold && !held:
		whole := d.e.opts.BlockCacheBytes
		unused := whole - max(c.Size(), whole/heldCacheShare)
		c.release = c.Reserve(int(max(unused, 0)))
	case !hold && held:
		c.release()
		c.release = nil
	}
}
