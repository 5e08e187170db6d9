package mvcc

import (
	"bytes"
	"container/list"
	"slices"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// The key space is divided into regions of a few hundred keys (see region.go). Within a region, a scan still has to
// skip deleted keys, old versions and the engine's tombstones. Locks, queues and registries repeatedly scan the same
// few live keys among many such rows. The range cache therefore keeps the live keys of frequently scanned regions in
// memory, and each commit updates them. In this example, k@18 is key k as written at revision 18, and "since" is the
// revision from which the cache entry is valid:
//
//	revision 20  the 16th scan of the region fills its entry   since 20: k@18 l@19
//	revision 21  put x, in another region                      since 20: k@18 l@19
//	revision 22  delete k                                       since 22: l@19
//
// A reader at revision 22 or later uses the entry. A reader that still has the snapshot of revision 21 reads the
// database instead, so old snapshots do not pin cache memory.
//
// Invariants:
//   - An entry holds exactly the live keys of its region, at every revision from since to the newest.
//   - Only regions in the newest region tree have an entry, because commits would not update any other region.
//   - The entries take at most Options.RangeCacheBytes in total.
const (
	// hotScans is the number of scans after which a region is cached. If the scanned data does not fit in the cache,
	// entries are evicted before they are used. The overhead is then limited to one extra scan per hotScans scans.
	hotScans = 16
	// coldCommits is the number of updates without a scan after which an entry is dropped, because each update copies
	// the entry's key list.
	coldCommits = 256
	// cachedKeyOverhead is the approximate memory of a cached key without its key and value bytes, and of an empty
	// entry.
	cachedKeyOverhead = 128
)

// rangeSlot holds a region's cache entry, if any, and its usage counters.
type rangeSlot struct {
	entry   atomic.Pointer[rangeEntry]
	scans   atomic.Int32  // database scans since the last attempt to fill the entry
	commits atomic.Int32  // updates since the entry was last used
	element *list.Element // in rangeCache.slots; under Store.mu
}

// rangeEntry is immutable once it is in a slot.
type rangeEntry struct {
	since Revision
	kvs   []*KeyValue // in key order; large values, which are stored in separate rows, are omitted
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

// withWrites returns a copy of the entry with a batch's writes applied. writes holds indexes into w, in key order.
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
	if cap(next.kvs) > 2*len(next.kvs) { // e.bytes does not account for the capacity left by deleted keys
		next.kvs = append([]*KeyValue(nil), next.kvs...)
	}
	return next
}

// rangeCache bounds the memory of the entries. Store.mu guards it.
type rangeCache struct {
	maxBytes int
	bytes    int
	slots    list.List // the *rangeSlots that have an entry, least recently set first
}

// set stores e in slot, and evicts entries until the cache is within its limit.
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

// update applies a batch's writes to the cached regions. revision is the batch's newest revision. touched has one item
// for each region that the batch wrote to, in which before is the region as it was before the batch.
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
			// The region had no live keys, as when a lock gets its next holder, so the entry can be built without a
			// read.
			empty := rangeEntry{bytes: cachedKeyOverhead}
			c.set(slot, empty.withWrites(w, t.writes, revision))
		}
	}
}

// cached returns the entry for reg that is valid at revision, or nil. A reader calls it before it scans the region. It
// fills the entry if the region is scanned often, or if most of its keys are deleted, in which case the entry is small
// and saves the most work.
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

// fillEntry tries to cache reg. If that is not possible now, a later scan tries again. fillEntry holds the store's lock
// while it reads, because the regions that benefit most are written so often that an entry read without the lock would
// always be outdated.
func (s *Store) fillEntry(reg *region) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()

	newest := s.newest
	// reg comes from the reader's snapshot, and may have been split or merged since, which gives it a new slot. While
	// s.partial is set, the database holds part of an uncommitted batch.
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
	if err == nil { // a read error is left to the caller's scan, if it affects that scan's keys
		s.ranges.set(reg.slot, entry)
	}
}
