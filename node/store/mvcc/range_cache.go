package mvcc

import (
	"bytes"
	"container/list"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// Within a region, a scan still passes deleted keys, old versions and the engine's own tombstones. Locks, queues and
// registries scan the same few live keys among them again and again. So the live keys of regions that are scanned
// often are kept in memory, and each commit updates them:
//
//	revision 20  the 16th scan of the region fills its entry   since 20: k@18 l@19
//	revision 21  put x, in another region                      since 20: k@18 l@19
//	revision 22  delete k                                       since 22: l@19
//
// A reader at revision 22 or later uses the entry. One that still has the snapshot of revision 21 reads the database.
// So old snapshots hold no memory of the cache.
//
// Invariants:
//   - An entry has exactly the live keys of its region, at every revision from its own to the newest.
//   - Only regions of the newest tree have an entry. No commit would update any other.
//   - The entries take at most Options.RangeCacheBytes.
const (
	// hotScans is the number of scans after which a region is cached. If more is scanned than fits, entries are
	// evicted before they are used; filling them then adds one scan to this many.
	hotScans = 16
	// coldCommits is how often an entry is updated without a scan before it is dropped. Each update copies its list.
	coldCommits = 256
	// cachedKeyOverhead is about how many bytes a key, or an empty entry, takes besides keys and values.
	cachedKeyOverhead = 128
)

// rangeSlot is the place of a region in the range cache.
type rangeSlot struct {
	entry   atomic.Pointer[rangeEntry]
	scans   atomic.Int32  // of the database, since the last attempt to fill the entry
	commits atomic.Int32  // since the last use of the entry
	element *list.Element // in rangeCache.slots; under Store.mu
}

// rangeEntry is immutable once it is in a slot.
type rangeEntry struct {
	since Revision
	kvs   []*KeyValue // in key order, without separated values
	bytes int
}

func cachedBytes(kv *KeyValue) int { return cachedKeyOverhead + len(kv.Key) + len(kv.Value) }

// add appends a copy of a version, unless it is a deletion.
func (e *rangeEntry) add(kv *KeyValue) {
	if kv.Version == 0 {
		return
	}

	own := *kv
	own.Key = bytes.Clone(kv.Key)
	own.Value = nil
	if !kv.separated() {
		own.Value = bytes.Clone(kv.Value)
	}
	e.kvs = append(e.kvs, &own)
	e.bytes += cachedBytes(&own)
}

func searchKey(kvs []*KeyValue, key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(kvs, key, func(kv *KeyValue, key []byte) int { return bytes.Compare(kv.Key, key) })
}

// within returns the entry's keys in a span.
func (e *rangeEntry) within(keys Span) []*KeyValue {
	from, _ := searchKey(e.kvs, keys.Lo)
	kvs := e.kvs[from:]
	if keys.Hi == nil {
		return kvs
	}
	to, _ := searchKey(kvs, keys.Hi)
	return kvs[:to]
}

// withWrites returns the entry after the writes of a batch, which are in key order.
func (e *rangeEntry) withWrites(w *WriteSet, writes []int32, revision Revision) *rangeEntry {
	next := &rangeEntry{since: revision, kvs: make([]*KeyValue, 0, len(e.kvs)+len(writes)), bytes: e.bytes}
	rest := e.kvs
	for _, i := range writes {
		at, replaces := searchKey(rest, w.key(i))
		next.kvs = append(next.kvs, rest[:at]...)
		rest = rest[at:]
		if replaces {
			next.bytes -= cachedBytes(rest[0])
			rest = rest[1:]
		}
		next.add(&w.list[i].kv)
	}

	next.kvs = append(next.kvs, rest...)
	if cap(next.kvs) > 2*len(next.kvs) { // bytes does not count the room of deleted keys
		next.kvs = append([]*KeyValue(nil), next.kvs...)
	}
	return next
}

// rangeCache bounds the memory of the entries. Store.mu guards it.
type rangeCache struct {
	maxBytes int
	bytes    int
	slots    list.List // of *rangeSlot with entries; the first was set longest ago
}

// set sets the entry of a slot, and evicts others until it fits.
func (c *rangeCache) set(slot *rangeSlot, e *rangeEntry) {
	if old := slot.entry.Swap(e); old != nil {
		c.bytes -= old.bytes
		c.slots.MoveToBack(slot.element)
	} else {
		slot.commits.Store(0)
		slot.element = c.slots.PushBack(slot)
	}

	c.bytes += e.bytes
	for c.bytes > c.maxBytes {
		c.drop(c.slots.Front().Value.(*rangeSlot))
	}
}

func (c *rangeCache) drop(slot *rangeSlot) {
	if old := slot.entry.Swap(nil); old != nil {
		c.bytes -= old.bytes
		c.slots.Remove(slot.element)
		slot.element = nil
	}
}

// update applies the writes of a batch, whose newest revision is given.
func (c *rangeCache) update(touched []regionWrites, w *WriteSet, revision Revision) {
	for _, t := range touched {
		slot := t.before.slot
		entry := slot.entry.Load()
		switch {
		case t.split, entry != nil && slot.commits.Add(1) > coldCommits:
			c.drop(slot)
		case entry != nil:
			c.set(slot, entry.withWrites(w, t.writes, revision))
		case t.before.live == 0 && t.before.deleted > 0:
			// A new key among deleted ones, such as the next holder of a lock. Its entry needs no read.
			empty := rangeEntry{bytes: cachedKeyOverhead}
			c.set(slot, empty.withWrites(w, t.writes, revision))
		}
	}
}

// cached returns the entry of a region that a reader at a revision is about to scan, or nil. It fills the entry of a
// region that is scanned often, or whose keys are mostly deleted: that entry is small, and saves the most.
func (s *Store) cached(reg *region, revision Revision) *rangeEntry {
	sparse := reg.deleted > 4*reg.live
	if reg.slot.entry.Load() == nil && (sparse || reg.slot.scans.Add(1) >= hotScans) {
		s.fillEntry(reg)
	}
	return reg.slot.use(revision)
}

// use returns the entry if it is valid at a revision, and nil otherwise.
func (s *rangeSlot) use(revision Revision) *rangeEntry {
	entry := s.entry.Load()
	if entry == nil || entry.since > revision {
		return nil
	}
	s.commits.Store(0)
	return entry
}

// fillEntry caches a region, or leaves that to a later scan. It holds the lock while it reads: the regions that need
// the cache most are written so often that an entry which was read without the lock would always be outdated.
func (s *Store) fillEntry(reg *region) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()

	newest := s.newest
	exists := newest.index.find(reg.Lo).slot == reg.slot
	if s.partial || !exists || !newest.Acquire() {
		return
	}
	defer newest.Close()

	reg.slot.scans.Store(0)
	entry := &rangeEntry{since: newest.state.Revision, bytes: cachedKeyOverhead}
	err := NewReader(newest.rows).scanVersions(reg.Lo, reg.Hi, func(kv *KeyValue) error {
		entry.add(kv)
		if entry.bytes > s.ranges.maxBytes {
			return engine.ErrStop
		}
		return nil
	})
	if err == nil { // otherwise the scan itself meets the error, if it concerns its keys
		s.ranges.set(reg.slot, entry)
	}
}
