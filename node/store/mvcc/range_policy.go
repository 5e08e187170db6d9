package mvcc

import (
	"math"
	"sync/atomic"

	"raftsman.dev/node/store/command"
)

// This file decides which regions the range cache holds. Reading a region for its entry costs about as much as one scan
// of the region, and is in vain if the entry is evicted soon. Two rules prevent that:
//
//  1. A region is cached only when it is hot: the reads that the cache could not serve (misses) add up to hotReads
//     scans of the whole region.
//  2. A hot region may evict only entries that were not read at all while it collected those misses.
//
// For example, with a full cache:
//
//	one scan of the whole store               no region becomes hot, so nothing is evicted
//	repeated scans or random gets of all keys the cached regions are read as often as the others, so they stay
//	clients move on to other keys             the new regions evict the old regions, which are no longer read
//	a busy lock                               its region becomes hot within milliseconds, and evicts a slower one
//
// The same rules apply to adding a separated value to an entry, except that free room is used at once.
const (
	// hotReads is explained in rule 1. It limits the reads in vain to a quarter of all reads. One list in pages of 100
	// keys or more stays below it, although each page's count scans the rest of a region. With much smaller pages,
	// these counts do scan each region many times, so caching the region pays off within that list.
	hotReads = 4
	// alreadyHot is a number of misses that makes any region hot.
	alreadyHot = math.MaxInt32
	// coldCommits is the number of updates without a read after which an entry is dropped, so that writes to keys that
	// are no longer read do not pay for it.
	coldCommits = 256
	// evictionAttempts is the number of entries in use after which the search for room gives up.
	evictionAttempts = 8
)

// usage records how a region is read. Times are readings of rangeCache.clock. Readers update it without a lock, because
// a lost update affects only performance.
type usage struct {
	lastHit   atomic.Int64 // time of the last read of the entry
	misses    atomic.Int64 // cost of the misses since firstMiss, in scanned keys
	firstMiss atomic.Int64 // 0 if the next miss starts a new count
	commits   atomic.Int32 // updates of the entry since lastHit

	// evictsBefore implements rule 2: the region may evict entries whose lastHit is earlier. rangeCache.mu guards it.
	evictsBefore int64
}

// partialScanKeys returns the cost of a miss that may scan an unknown part of reg, such as a count.
func partialScanKeys(reg *region) int64 { return command.LookupWork + reg.storedKeys()/4 }

// hit records a read of the slot's entry.
func (c *rangeCache) hit(slot *rangeSlot) {
	slot.lastHit.Store(c.clock.Load())
	slot.commits.Store(0)
}

// miss records a read of the database that has cost as much as scanning the given number of keys. The misses before
// the last sweep no longer count, so that keys that are read rarely never become hot.
func (c *rangeCache) miss(slot *rangeSlot, keys int64) {
	if slot.firstMiss.Load() <= c.lastSweep.Load() {
		slot.firstMiss.Store(c.clock.Add(1))
		slot.misses.Store(0)
	}
	slot.misses.Add(keys)
}

// isHot implements rule 1 for a region with the given number of keys.
func (u *usage) isHot(keys int64) bool { return u.misses.Load() >= hotReads*(command.LookupWork+keys) }

// claimLocked turns the misses of a hot region into its right to evict entries, and starts a new count.
func (u *usage) claimLocked(keys int64) {
	if u.isHot(keys) {
		u.evictsBefore = u.firstMiss.Swap(0)
		u.misses.Store(0)
	}
}

// shouldFill reports whether a reader should try to cache the region. If most of its keys are deleted, the entry is
// small and saves the most work, so it may take free room before the region is hot.
func (s *region) shouldFill() bool { return s.deleted > 4*s.live || s.slot.isHot(s.storedKeys()) }

// makeRoomLocked evicts entries according to rule 2, and reports whether the slot may then grow by the given bytes.
func (c *rangeCache) makeRoomLocked(slot *rangeSlot, bytes int) bool {
	return slot.bytes+bytes <= c.maxBytes && c.evictLocked(slot, &c.bytes, c.maxBytes-bytes)
}

// makeRoomForValueLocked is makeRoomLocked for a separated value. These values get only half of a large cache. Reading
// one from its file costs little more than sending it, so if the data is larger than the cache, the second half would
// double the member's memory for hardly any gain.
func (c *rangeCache) makeRoomForValueLocked(slot *rangeSlot, bytes int) bool {
	const smallCacheBytes = 32 << 20
	return c.evictLocked(slot, &c.valueBytes, max(c.maxBytes/2, smallCacheBytes)-bytes) && c.makeRoomLocked(slot, bytes)
}

// evictLocked evicts entries for slot according to rule 2, and reports whether *used is then at most limit.
func (c *rangeCache) evictLocked(slot *rangeSlot, used *int, limit int) bool {
	for attempts := 0; *used > limit; {
		victim := c.slots.Front().Value.(*rangeSlot)
		if victim != slot && victim.lastHit.Load() < slot.evictsBefore {
			c.dropLocked(victim)
			continue
		}

		c.slots.MoveToBack(victim.element)
		attempts++
		if attempts == evictionAttempts {
			return false
		}
	}
	return true
}

// trimLocked evicts entries until the cache is within its limit. Writes need it, because an entry cannot refuse them.
func (c *rangeCache) trimLocked() {
	for c.bytes > c.maxBytes {
		c.dropLocked(c.slots.Front().Value.(*rangeSlot))
	}
}

// SweepRangeCache drops the entries of the store's range cache that have not been read since the previous call. Any
// goroutine may call it, also after Close.
func (s *Snapshot) SweepRangeCache() {
	c := &s.store.ranges
	previous := c.lastSweep.Swap(c.clock.Add(1))

	c.mu.Lock()
	var idle []*rangeSlot
	for element := c.slots.Front(); element != nil; element = element.Next() {
		if slot := element.Value.(*rangeSlot); slot.lastHit.Load() < previous {
			idle = append(idle, slot)
		}
	}
	c.mu.Unlock()

	// Dropping an entry visits all its keys, so let the writer in after each.
	for _, slot := range idle {
		c.mu.Lock()
		c.dropLocked(slot)
		c.mu.Unlock()
	}
}
