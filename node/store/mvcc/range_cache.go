package mvcc

import (
	"container/list"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// The range cache keeps the live keys of frequently read regions in memory, and serves gets, scans and counts. It saves
// decoding and copying the rows. For locks, queues and registries, it also saves skipping many deleted keys, old
// versions and tombstones of the engine. range_entry.go describes the entry of one region, and range_policy.go decides
// which regions have one.
//
// Readers fill the entries, and the writer supplies the later versions. A separated (large) value is added only by a
// read that has fetched it anyway. Neither writes nor counts and keys-only lists therefore copy or read large values.
//
// Invariants:
//   - Only regions in the writer's region tree have an entry, because commits would not update any other region.
//   - The entries take at most Options.RangeCacheBytes in total. Only one more entry exists, while it is being filled.
type rangeCache struct {
	hash func(key []byte) uint64 // Options.Hash

	// clock orders reads for the eviction policy. It advances only when a reading of it must differ from all earlier
	// readings, so most reads just load it.
	clock     atomic.Int64
	lastSweep atomic.Int64 // the clock at the last call of SweepRangeCache

	// mu is never held during I/O, so a reader cannot stall the writer. Reads of an unchanged entry do not need it.
	mu         sync.Mutex
	maxBytes   int
	bytes      int
	valueBytes int        // the part of bytes that separated values take
	slots      list.List  // the *rangeSlots that have an entry, in the order in which they are considered for eviction
	filling    *rangeFill // nil unless a reader is filling an entry
}

// rangeSlot is a region's place in the range cache.
type rangeSlot struct {
	entry  atomic.Pointer[rangeEntry] // nil unless the region is cached
	behind atomic.Bool                // pending is not empty
	usage

	// rangeCache.mu guards the remaining fields.
	element  *list.Element    // in rangeCache.slots
	pending  []*cachedVersion // the writes that the entry lacks, in commit order
	bytes    int              // memory of the entry and the pending writes
	written  Revision         // revision of the last commit that wrote to the region since the slot was created
	keyBytes int32            // average memory of a key when the region was last read for an entry
	retired  bool             // the region was split or merged, so commits no longer update this slot
}

// rangeFill collects the writes to a region while a reader reads that region for its entry. Without them, the regions
// that benefit most could never be cached, because they are written more often than they can be read.
type rangeFill struct {
	slot      *rangeSlot
	writes    []*cachedVersion // in commit order
	overtaken bool             // there were too many writes, so the fill is discarded
}

// maxPendingWrites limits the writes that wait for a reader or for a fill.
const maxPendingWrites = 256

// update passes a batch's writes to the cached regions. revision is the batch's newest revision. touched has one item
// for each region that the batch wrote to, in which before is the region as it was before the batch.
func (c *rangeCache) update(touched []regionWrites, w *WriteSet, revision Revision) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, t := range touched {
		slot := t.before.slot
		slot.written = revision
		if c.filling != nil && c.filling.slot == slot {
			c.filling.add(w, t.writes)
		}

		if !c.prepareUpdateLocked(t) {
			continue
		}

		for _, i := range t.writes {
			c.addPendingLocked(slot, newCachedVersion(&w.list[i].kv))
		}
		// Applying the writes frees the versions that they replace, which usually makes an eviction unnecessary.
		if len(slot.pending) > maxPendingWrites || c.bytes > c.maxBytes {
			c.catchUpLocked(slot)
			c.trimLocked()
		}
	}
}

func (c *rangeCache) addPendingLocked(slot *rangeSlot, v *cachedVersion) {
	c.adoptLocked(slot, v)
	slot.pending = append(slot.pending, v)
	slot.behind.Store(true)
}

// current returns the slot's entry with all writes of the existing snapshots, or nil.
func (c *rangeCache) current(slot *rangeSlot) *rangeEntry {
	if slot.behind.Load() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.catchUpLocked(slot)
	}
	return slot.entry.Load()
}

func (c *rangeCache) catchUpLocked(slot *rangeSlot) {
	if len(slot.pending) > 0 {
		c.applyLocked(slot, slot.entry.Load())
	}
}

// prepareUpdateLocked creates or drops the entry of a written region, and reports whether the region then has an entry.
func (c *rangeCache) prepareUpdateLocked(t regionWrites) bool {
	slot := t.before.slot
	isCached := slot.entry.Load() != nil
	wasEmptied := t.before.live == 0 && t.before.deleted > 0

	switch {
	case t.split:
		c.retireLocked(slot)
	case isCached && slot.commits.Add(1) > coldCommits:
		c.dropLocked(slot)
	case !isCached && wasEmptied && !slot.retired && c.makeRoomLocked(slot, cachedKeyOverhead*(1+len(t.writes))):
		// The region had no live keys, as when a lock gets its next holder, so the entry can be built without a read.
		c.installLocked(slot, newRangeEntry(t.before.lastDeletion, 0), nil)
	}
	return slot.entry.Load() != nil
}

// add records the writes of one commit, which are indexes into w.
func (f *rangeFill) add(w *WriteSet, writes []int32) {
	if len(f.writes)+len(writes) > maxPendingWrites {
		f.overtaken = true
		return
	}
	for _, i := range writes {
		f.writes = append(f.writes, newCachedVersion(&w.list[i].kv))
	}
}

// fill tries to cache reg, which it reads from rows. revision is the newest revision in rows. If that is not possible
// now, a later read tries again. A read error is left to the caller's own read, if it affects the keys of that read.
func (c *rangeCache) fill(reg *region, rows engine.Reader, revision Revision) {
	maxBytes, ok := c.beginFill(reg, revision)
	if !ok {
		return
	}

	entry := newRangeEntry(reg.lastDeletion, int(reg.live))
	bytes := cachedKeyOverhead
	err := NewReader(rows).scanLive(reg.Lo, reg.Hi, func(kv *KeyValue) error {
		v := newCachedVersion(kv)
		entry.add(v, c.tagOf(v.Key))
		bytes += v.memoryBytes()
		if bytes > maxBytes {
			return engine.ErrStop
		}
		return nil
	})
	c.endFill(entry, bytes, err == nil)
}

// beginFill reports whether a reader with a snapshot of the given revision may fill the entry of reg, and returns the
// maximum size of the entry. If ok is true, the reader must call endFill.
func (c *rangeCache) beginFill(reg *region, revision Revision) (maxBytes int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	slot := reg.slot
	outdated := slot.retired || slot.written > revision
	if outdated || c.filling != nil || slot.entry.Load() != nil {
		return 0, false
	}

	// Make room before the region is read, so that a full cache causes no reads in vain.
	slot.claimLocked(reg.storedKeys())
	expected := cachedKeyOverhead + int(reg.live)*max(int(slot.keyBytes), cachedKeyOverhead)
	if !c.makeRoomLocked(slot, expected) {
		return 0, false
	}

	c.filling = &rangeFill{slot: slot}
	return c.maxBytes, true
}

// endFill installs entry, which takes the given memory, if it is complete and can be brought up to date.
func (c *rangeCache) endFill(entry *rangeEntry, bytes int, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	fill := c.filling
	c.filling = nil
	slot := fill.slot
	slot.keyBytes = int32((bytes - cachedKeyOverhead) / max(len(entry.versions), 1))

	usable := complete && !slot.retired && !fill.overtaken
	if !usable || slot.entry.Load() != nil || !c.makeRoomLocked(slot, bytes) {
		return
	}
	c.installLocked(slot, entry, fill.writes)
	c.trimLocked()
}

// installLocked puts an entry into an empty slot. writes are those that the entry lacks. They are applied first,
// because readers may already have snapshots that contain them.
func (c *rangeCache) installLocked(slot *rangeSlot, entry *rangeEntry, writes []*cachedVersion) {
	c.chargeLocked(slot, cachedKeyOverhead)
	for i := range entry.versions {
		c.adoptLocked(slot, entry.versions[i].Load())
	}
	for _, v := range writes {
		c.addPendingLocked(slot, v)
	}

	slot.element = c.slots.PushBack(slot)
	c.hit(slot)
	c.applyLocked(slot, entry)
}

// keepValue adds the separated value of v to the cache, if there is room. The value must never be modified afterwards.
func (c *rangeCache) keepValue(v *cachedVersion, value []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	slot := v.slot
	if slot == nil || v.value.Load() != nil {
		return
	}

	c.miss(slot, 1)
	slot.claimLocked(int64(len(slot.entry.Load().versions)))
	if bytes := allocatedBytes(len(value)); c.makeRoomForValueLocked(slot, bytes) {
		v.value.Store(&value)
		c.valueBytes += bytes
		c.chargeLocked(slot, bytes)
	}
}

// retire is called for the slots of regions that were merged.
func (c *rangeCache) retire(slots []*rangeSlot) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, slot := range slots {
		c.retireLocked(slot)
	}
}

func (c *rangeCache) retireLocked(slot *rangeSlot) {
	slot.retired = true
	c.dropLocked(slot)
}

// close empties the cache for good.
func (c *rangeCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.maxBytes = 0
	c.trimLocked()
}

func (c *rangeCache) dropLocked(slot *rangeSlot) {
	entry := slot.entry.Swap(nil)
	if entry == nil {
		return
	}

	for i := range entry.versions {
		c.releaseLocked(entry.versions[i].Load())
	}
	for _, v := range slot.pending {
		c.releaseLocked(v)
	}
	slot.pending = nil
	slot.behind.Store(false)

	c.chargeLocked(slot, -cachedKeyOverhead)
	c.slots.Remove(slot.element)
	slot.element = nil
}

func (c *rangeCache) chargeLocked(slot *rangeSlot, bytes int) {
	slot.bytes += bytes
	c.bytes += bytes
}

// RangeCacheBytes returns the memory that the store's range cache takes now. It may be called after Close.
func (s *Snapshot) RangeCacheBytes() int {
	c := &s.store.ranges
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}
