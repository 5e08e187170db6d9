package mvcc

import (
	"bytes"
	"slices"
	"sort"
	"sync/atomic"
)

// An entry of the range cache lists the live keys of one region, each with its newest version. It also serves reads at
// earlier revisions, and readers whose snapshot is no longer the newest. In this example, k@18 is key k as written at
// revision 18:
//
//	revision 20  the entry is filled   since 0    k@18 l@19
//	revision 21  put l                 since 0    k@18 l@21
//	revision 22  put m                 since 0    k@18 l@21 m@22
//	revision 23  delete k              since 23        l@21 m@22
//
// Before the deletion, a read at revision 20 takes k@18 from the entry. It looks up l and m in the database, because
// their cached versions are too new. After the deletion, that read cannot use the entry, which no longer lists k.
//
// A commit only appends its writes to the slot's pending writes, before its snapshot exists. The next reader of the
// region applies them. This keeps the work away from the writer, for which all other writes wait. A put of an existing
// key replaces one pointer. Only a creation or a deletion copies the list, into a new entry. An earlier reader may
// continue with the old entry, which lacks only writes after that reader's snapshot.
//
// Invariants, once the pending writes are applied:
//   - An entry lists every key of its region that was live at any revision from since to the newest.
//   - A listed version that is not newer than a reader's revision is the key's version at that revision.
type rangeEntry struct {
	since     Revision // upper bound for the revision of the region's last deletion
	lastAdded Revision // upper bound for the revision at which a key was last added to the list
	versions  versionList
	// tags has one byte of the hash of each listed key. A binary search of a long list has two CPU cache misses in each
	// step, whereas the tags lead to a key with hardly any.
	tags []byte
}

// versionList is sorted by key. Its elements change only under rangeCache.mu.
type versionList []atomic.Pointer[cachedVersion]

// cachedVersion is a version in the range cache. Its key and value are never modified, so results can share them.
type cachedVersion struct {
	// KeyValue is the version as a scan of the database returns it, without a separated value.
	KeyValue
	// value is the separated value, once a read has needed it. It is cleared when the version leaves the cache, so
	// that a paused scan of an evicted entry does not keep the large values alive.
	value atomic.Pointer[[]byte]
	// slot is the place that accounts for the version's memory, or nil if there is none. rangeCache.mu guards it.
	slot *rangeSlot
}

// cachedKeyOverhead is the approximate memory of a cached key without its key and value bytes, and of an empty entry.
const cachedKeyOverhead = 144

// newCachedVersion returns a copy of kv.
func newCachedVersion(kv *KeyValue) *cachedVersion {
	v := &cachedVersion{KeyValue: *kv}
	if v.separated() { // a version from a batch has its value nevertheless
		v.Value = nil
	}
	v.copyBytes()
	v.cached = v
	return v
}

// allocatedBytes returns the memory of an allocation. Go rounds its size up, on average by a sixteenth.
func allocatedBytes(size int) int { return size + size/16 }

func (v *cachedVersion) memoryBytes() int {
	bytes := cachedKeyOverhead + allocatedBytes(len(v.Key)+len(v.Value))
	if value := v.value.Load(); value != nil {
		bytes += allocatedBytes(len(*value))
	}
	return bytes
}

// search returns the position of key, or the position at which it would be inserted.
func (l versionList) search(key []byte) (at int, found bool) {
	return sort.Find(len(l), func(i int) int { return bytes.Compare(key, l[i].Load().Key) })
}

// within returns the versions in a span.
func (l versionList) within(keys Span) versionList {
	from, _ := l.search(keys.Lo)
	l = l[from:]
	if keys.Hi == nil {
		return l
	}
	to, _ := l.search(keys.Hi)
	return l[:to]
}

func (c *rangeCache) tagOf(key []byte) byte { return byte(c.hash(key)) }

// find returns the element that holds key, whose tag is given, or nil.
func (e *rangeEntry) find(key []byte, tag byte) *atomic.Pointer[cachedVersion] {
	for at := 0; ; at++ {
		skipped := bytes.IndexByte(e.tags[at:], tag)
		if skipped < 0 {
			return nil
		}

		at += skipped
		if bytes.Equal(e.versions[at].Load().Key, key) {
			return &e.versions[at]
		}
	}
}

// newRangeEntry returns an empty entry with room for the given number of keys.
func newRangeEntry(since Revision, keys int) *rangeEntry {
	return &rangeEntry{since: since, versions: make(versionList, 0, keys), tags: make([]byte, 0, keys)}
}

// add appends v, whose key has the given tag. No reader may have the entry yet.
func (e *rangeEntry) add(v *cachedVersion, tag byte) {
	e.versions = append(e.versions, atomic.Pointer[cachedVersion]{})
	e.versions[len(e.versions)-1].Store(v)
	e.tags = append(e.tags, tag)
	e.lastAdded = max(e.lastAdded, v.ModRevision)
}

// addFrom is like add for the keys of other at the positions [from, to).
func (e *rangeEntry) addFrom(other *rangeEntry, from, to int) {
	e.versions = append(e.versions, other.versions[from:to]...)
	e.tags = append(e.tags, other.tags[from:to]...)
	e.lastAdded = max(e.lastAdded, other.lastAdded)
}

// applyLocked applies the slot's pending writes to entry, and makes the result the slot's entry.
func (c *rangeCache) applyLocked(slot *rangeSlot, entry *rangeEntry) {
	for i, v := range slot.pending {
		var listed *atomic.Pointer[cachedVersion]
		if v.Version > 0 {
			listed = entry.find(v.Key, c.tagOf(v.Key))
		}
		if listed == nil {
			entry = c.mergeLocked(entry, slot.pending[i:])
			break
		}
		c.releaseLocked(listed.Swap(v))
	}

	// In the other order, a reader could take the old entry for up to date.
	slot.entry.Store(entry)
	slot.behind.Store(false)
	slot.pending = nil
}

// mergeLocked returns a copy of the entry with the writes applied. They are in commit order, and it reorders them.
func (c *rangeCache) mergeLocked(entry *rangeEntry, writes []*cachedVersion) *rangeEntry {
	slices.SortStableFunc(writes, func(a, b *cachedVersion) int { return bytes.Compare(a.Key, b.Key) })
	next := newRangeEntry(entry.since, len(entry.versions)+len(writes))

	done := 0 // number of keys of entry that have been copied or replaced
	for i, v := range writes {
		smaller, found := entry.versions[done:].search(v.Key)
		next.addFrom(entry, done, done+smaller)
		done += smaller
		if found {
			c.releaseLocked(entry.versions[done].Load())
			done++
		}

		// Even the deletion of an unlisted key counts, because the key may have been created since the entry was made.
		if v.Version == 0 {
			next.since = max(next.since, v.ModRevision)
		}
		overwritten := i+1 < len(writes) && bytes.Equal(writes[i+1].Key, v.Key)
		if v.Version == 0 || overwritten {
			c.releaseLocked(v)
		} else {
			next.add(v, c.tagOf(v.Key))
		}
	}
	next.addFrom(entry, done, len(entry.versions))

	if cap(next.versions) > 2*len(next.versions) { // the capacity left by deleted keys is not accounted for
		next.versions = append(versionList(nil), next.versions...)
		next.tags = append([]byte(nil), next.tags...)
	}
	return next
}

// adoptLocked accounts for v as a version in the slot's entry or among its pending writes.
func (c *rangeCache) adoptLocked(slot *rangeSlot, v *cachedVersion) {
	v.slot = slot
	c.chargeLocked(slot, v.memoryBytes())
}

// releaseLocked undoes adoptLocked.
func (c *rangeCache) releaseLocked(v *cachedVersion) {
	c.chargeLocked(v.slot, -v.memoryBytes())
	v.slot = nil
	if value := v.value.Swap(nil); value != nil {
		c.valueBytes -= allocatedBytes(len(*value))
	}
}
