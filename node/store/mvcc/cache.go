package mvcc

import (
	"bytes"
	"math"
	"math/bits"
)

// metaCache caches the metadata of the newest version of recently written or looked up keys, so that a put need not
// read the database. A hit is always correct, and a miss only costs a read. Only the writing goroutine uses the cache.
//
// It consists of shards that grow independently up to a limit. A store with few keys therefore has a small cache, and
// no write waits for the whole cache to be resized.
type metaCache struct {
	shards []cacheShard
	shift  int // number of bits to shift a hash right to get its shard
}

// cacheShard is a hash table with open addressing. A key's hash selects a window of cacheWays consecutive slots, and
// the key may be in any of them. If the window is full, a new key evicts the oldest key in it.
//
// To avoid work for the garbage collector, the slots contain no pointers. The keys are stored in one ring buffer, in
// which new keys overwrite the oldest, and a slot holds its key's offset. Offsets count all bytes ever written, so they
// show whether a key is still in the ring. For example, with a ring of 100 bytes and 250 bytes written:
//
//	offset 170   80 bytes ago    the key is at ring[70]
//	offset 130   120 bytes ago   the key was overwritten, so its slot matches no key
//
// A shard starts small. Until it has maxSlots slots, it doubles instead of overwriting keys in the ring.
type cacheShard struct {
	hashes   []uint64 // one per slot, 0 if empty; a separate array, so that a search reads little memory
	slots    []cacheSlot
	ring     []byte
	at       uint64 // total number of bytes written to the ring
	used     int    // number of used slots
	maxSlots int    // maximum number of slots
}

// cacheSlot is the position of a key in the ring and the fields of its Meta, packed to save memory.
type cacheSlot struct {
	at          uint64 // offset of the key in the sequence of all bytes ever written to the ring
	valueBytes  uint32
	len         uint16
	separated   bool
	create, mod Revision
	version     int64
	lease       int64
}

func (s *cacheSlot) Meta() Meta {
	return Meta{
		CreateRevision: s.create,
		ModRevision:    s.mod,
		Version:        s.version,
		Lease:          s.lease,
		valueBytes:     s.valueBytes,
		separated:      s.separated,
	}
}

func (s *cacheSlot) set(p Meta) {
	s.create = p.CreateRevision
	s.mod = p.ModRevision
	s.version = p.Version
	s.lease = p.Lease
	s.valueBytes = p.valueBytes
	s.separated = p.separated
}

const (
	// cacheWays is the number of consecutive slots that a key may use. With fewer, a nearly full table loses many keys.
	cacheWays = 32
	// cacheFull is the load, in eighths (75 %), above which a shard grows if a new key's window is full. At a lower
	// load, that key evicts another key instead, because a larger table would be mostly empty.
	cacheFull = 6
	// cacheKeyBytes is the ring size per slot. All keys fit if their average length does not exceed it.
	cacheKeyBytes = 32
	// cacheShards is the number of shards, and cacheMinSlots their initial number of slots. A cache that is too small
	// for that has a single shard.
	cacheShards   = 64
	cacheMinSlots = 64
)

func newMetaCache(slots int) metaCache {
	n := 1
	if slots >= cacheShards*cacheMinSlots {
		n = cacheShards
	}

	// The top log2(n) bits of a hash select the shard.
	shardBits := bits.TrailingZeros(uint(n))
	c := metaCache{shards: make([]cacheShard, n), shift: 64 - shardBits}

	// Each shard may grow to the largest power of two within its share of the slots.
	limit := cacheWays
	for 2*limit <= slots/n {
		limit *= 2
	}

	for i := range c.shards {
		c.shards[i] = newCacheShard(min(limit, cacheMinSlots), limit)
	}
	return c
}

// newCacheShard allocates cacheWays extra slots, so that a key's consecutive slots never wrap around.
func newCacheShard(slots, limit int) cacheShard {
	return cacheShard{
		hashes:   make([]uint64, slots+cacheWays),
		slots:    make([]cacheSlot, slots+cacheWays),
		ring:     make([]byte, cacheKeyBytes*slots),
		maxSlots: limit,
	}
}

func (c *metaCache) shard(hash uint64) *cacheShard { return &c.shards[hash>>c.shift] }

func (c *metaCache) get(key []byte, hash uint64) (Meta, bool) { return c.shard(hash).get(key, hash) }

func (c *metaCache) put(key []byte, hash uint64, p Meta) { c.shard(hash).put(key, hash, p) }

// update is like put, but does nothing if the key is not cached yet, so it never evicts another key.
func (c *metaCache) update(key []byte, hash uint64, p Meta) {
	shard := c.shard(hash)
	if i := shard.find(key, hash); i >= 0 {
		shard.slots[i].set(p)
	}
}

// size returns the number of slots without the extra slots at the end. It is a power of two.
func (c *cacheShard) size() int { return len(c.slots) - cacheWays }

// storedHash returns the form of a hash that cacheShard.hashes holds. Its lowest bit is set, because 0 marks an empty
// slot.
func storedHash(hash uint64) uint64 { return hash | 1 }

// first returns the index of the first slot in a key's window. It ignores the lowest bit, so a hash and its storedHash
// select the same window. grow relies on that.
func (c *cacheShard) first(hash uint64) int { return int((hash >> 1) & uint64(c.size()-1)) }

// find returns the index of key's slot, or -1.
func (c *cacheShard) find(key []byte, hash uint64) int {
	first := c.first(hash)
	for i, h := range c.hashes[first : first+cacheWays] {
		s := &c.slots[first+i]
		if h == storedHash(hash) && int(s.len) == len(key) && bytes.Equal(c.key(s), key) {
			return first + i
		}
	}
	return -1
}

// key returns a slot's key, or nil if it was overwritten.
func (c *cacheShard) key(s *cacheSlot) []byte {
	if c.at-s.at > uint64(len(c.ring)) {
		return nil
	}
	from := s.at % uint64(len(c.ring))
	return c.ring[from : from+uint64(s.len)]
}

func (c *cacheShard) get(key []byte, hash uint64) (Meta, bool) {
	if i := c.find(key, hash); i >= 0 {
		return c.slots[i].Meta(), true
	}
	return Meta{}, false
}

// put caches p for key. It skips an empty key, and a key that is longer than a quarter of the largest ring or does not
// fit in cacheSlot.len.
func (c *cacheShard) put(key []byte, hash uint64, p Meta) {
	if len(key) == 0 || len(key) > min(cacheKeyBytes*c.maxSlots/4, math.MaxUint16) {
		return
	}

	i := c.find(key, hash)
	if i < 0 {
		for c.size() < c.maxSlots && !c.fits(key, hash) {
			c.grow()
		}
		i = c.victim(hash)
		c.enter(i, key, hash)
	}

	c.slots[i].set(p)
}

// fits reports whether a new key should be added without growing the shard first.
func (c *cacheShard) fits(key []byte, hash uint64) bool {
	hasEmptySlot := c.hashes[c.victim(hash)] == 0
	mayEvict := c.used <= c.size()/8*cacheFull
	ringHasRoom := c.at+uint64(len(key)) <= uint64(len(c.ring))
	return (hasEmptySlot || mayEvict) && ringHasRoom
}

// enter assigns slot i to key, and copies the key into the ring.
func (c *cacheShard) enter(i int, key []byte, hash uint64) {
	room := uint64(len(c.ring)) - c.at%uint64(len(c.ring))
	if room < uint64(len(key)) { // a key never wraps around the end of the ring
		c.at += room
	}
	copy(c.ring[c.at%uint64(len(c.ring)):], key)
	if c.hashes[i] == 0 {
		c.used++
	}
	c.hashes[i] = storedHash(hash)
	c.slots[i].at, c.slots[i].len = c.at, uint16(len(key))
	c.at += uint64(len(key))
}

// grow doubles the table and the ring.
func (c *cacheShard) grow() {
	old := *c
	*c = newCacheShard(2*old.size(), old.maxSlots)
	for i, hash := range old.hashes {
		if key := old.key(&old.slots[i]); hash != 0 && key != nil {
			at := c.victim(hash)
			c.enter(at, key, hash)
			c.slots[at].set(old.slots[i].Meta())
		}
	}
}

// victim returns the slot for a new key: an empty slot if there is one, and otherwise the slot with the oldest key.
func (c *cacheShard) victim(hash uint64) int {
	first := c.first(hash)
	best := first
	for i := first; i < first+cacheWays; i++ {
		if c.hashes[i] == 0 {
			return i
		}
		if c.slots[i].at < c.slots[best].at {
			best = i
		}
	}
	return best
}
