package mvcc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/engine"
)

// TestRegionsAgainstRows checks that the range cache returns correct results. The tests in this file check what it
// holds.

const (
	// cachedSet is a number of keys that fits into the cache of newCacheStore once, but not twice.
	cachedSet = 160
	// setCacheBytes is the size of that cache.
	setCacheBytes = cachedSet * 2 * cachedKeyOverhead
)

// newCacheStore returns a store with ten times cachedSet keys, whose values are separated, in regions of 16 keys.
func newCacheStore(t *testing.T) *testStore {
	s := newTestStore(t, 16)
	s.opts.RangeCacheBytes = setCacheBytes
	s.write(strings.Repeat("v", 50), keysOf(0, 10*cachedSet)...)
	s.reopen()
	return s
}

// scanSets scans the sets [from, to) of a store from newCacheStore n times.
func (s *testStore) scanSets(from, to, n int) {
	for range n {
		scanned(s.t, s.view().At(0), numbered(from*cachedSet), numbered(to*cachedSet))
	}
}

// withoutRows returns a reader for which every read of the database fails.
func (s *testStore) withoutRows(at Revision) Reader {
	r := s.view().At(at)
	r.r = unreadable{errors.New("a row was read")}
	return r
}

// cachedKeys returns how many keys of the sets [from, to) can be read with their values from memory.
func (s *testStore) cachedKeys(from, to int) (n int) {
	for _, key := range keysOf(from*cachedSet, to*cachedSet) {
		entry := s.ranges.current(s.newest.index.find(key).slot)
		if entry == nil {
			continue
		}
		if at, ok := entry.versions.search(key); ok && entry.versions[at].Load().value.Load() != nil {
			n++
		}
	}
	return n
}

func (s *testStore) wantCached(from, to, want int) {
	s.t.Helper()
	if got := s.cachedKeys(from, to); got != want {
		s.t.Fatalf("%d keys of the sets [%d, %d) are cached, want %d", got, from, to, want)
	}
}

func TestHotKeysAreServedFromMemory(t *testing.T) {
	for name, read := range map[string]func(*testStore){
		"scans": func(s *testStore) { s.scanSets(0, 1, hotReads+1) },
		"gets": func(s *testStore) {
			for _, key := range slices.Repeat(keysOf(0, cachedSet), 2) {
				found(t, s.view().At(0), key)
			}
		},
	} {
		s := newCacheStore(t)
		read(s)

		r := s.withoutRows(0)
		if got := listed(t, r, nil, numbered(cachedSet), func() {}); len(got) != cachedSet {
			t.Errorf("after %s: the list has %d keys, want %d", name, len(got), cachedSet)
		}
		if found(t, r, numbered(7)) == "" {
			t.Errorf("after %s: the get found no key", name)
		}
	}
}

func TestLargeScansKeepTheHotSet(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, hotReads+1)

	s.scanSets(1, 10, 1)
	s.wantCached(0, 1, cachedSet)

	// Even repeated scans evict nothing that they read themselves.
	s.scanSets(0, 10, 5*hotReads)
	s.wantCached(0, 1, cachedSet)
}

// Each page of a list also counts the remaining keys, which scans the rest of a region. That must not make even the
// largest regions hot. range_policy.go explains why much smaller pages do.
func TestPagedListKeepsTheHotSet(t *testing.T) {
	const regionKeys, pageKeys = 1000, 100
	s := newTestStore(t, regionKeys)
	s.opts.RangeCacheBytes = regionKeys * 2 * cachedKeyOverhead // enough for one region
	s.write(strings.Repeat("v", 50), keysOf(0, 5*regionKeys)...)
	s.reopen()
	s.scanSets(0, 1, hotReads*regionKeys/cachedSet+2)
	s.wantCached(0, 1, cachedSet)

	for from := regionKeys; from < 5*regionKeys; from += pageKeys {
		r := s.view().At(0)
		scanned(t, r, numbered(from), numbered(from+pageKeys))
		_, err := r.Count(numbered(from+pageKeys), nil)
		must(t, err)
	}
	s.wantCached(0, 1, cachedSet)
}

// A full cache does not make scans of other keys read these keys more than once.
func TestFullCacheCausesNoReads(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 10, 3*hotReads)

	s.moves = 0
	s.scanSets(0, 10, 3*hotReads)
	if most := 3 * hotReads * 9 * cachedSet; s.moves > most {
		t.Errorf("the scans took %d moves, want at most %d", s.moves, most)
	}
}

func TestNewHotSetReplacesTheOld(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, 100)
	s.scanSets(5, 6, hotReads+1)
	s.wantCached(5, 6, cachedSet)
	must(t, s.checkRangeCache())
}

// Separated values take only half of a large cache, and a new hot set still replaces the old one there.
func TestLargeCacheKeepsHalfForKeys(t *testing.T) {
	const cacheBytes = 64 << 20
	s := newTestStore(t, 16)
	s.opts.RangeCacheBytes = cacheBytes
	s.write(strings.Repeat("v", cacheBytes/3/cachedSet), keysOf(0, 3*cachedSet)...) // one set takes a third
	s.reopen()

	s.scanSets(0, 2, 2*hotReads)
	if got := s.newest.RangeCacheBytes(); got > cacheBytes*51/100 {
		t.Errorf("the cache has %d bytes, want about half of %d", got, cacheBytes)
	}

	s.scanSets(2, 3, 2*hotReads)
	s.wantCached(2, 3, cachedSet)

	s.Close()
	if got := s.ranges.valueBytes; got != 0 {
		t.Errorf("an empty cache counts %d bytes of values, want 0", got)
	}
}

func TestSweepFreesWhatIsNotRead(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, hotReads+1)
	for range 3 {
		s.newest.SweepRangeCache()
		s.wantCached(0, 1, cachedSet)
		s.scanSets(0, 1, 1)
	}

	s.newest.SweepRangeCache()
	s.newest.SweepRangeCache()
	if got := s.newest.RangeCacheBytes(); got != 0 {
		t.Fatalf("RangeCacheBytes() = %d after two sweeps without a read, want 0", got)
	}

	// One scan between two sweeps is too rare to be cached.
	for range 2 * hotReads {
		s.scanSets(0, 1, 1)
		s.wantCached(0, 1, 0)
		s.newest.SweepRangeCache()
	}
}

// A reader at an earlier revision looks up only the keys that have changed since, and fills the cache too.
func TestPastScanUsesUnchangedKeys(t *testing.T) {
	s := newCacheStore(t)
	at := s.state.Revision
	s.write("new", numbered(3), numbered(50))
	for range hotReads + 1 {
		scanned(t, s.view().At(at), nil, numbered(cachedSet))
	}

	s.moves = 0
	if got := scanned(t, s.view().At(at), nil, numbered(cachedSet)); len(got) != cachedSet || s.moves > 0 {
		t.Errorf("the scan found %d keys in %d moves, want %d in 0", len(got), s.moves, cachedSet)
	}
	if got := scanned(t, s.withoutRows(at), numbered(4), numbered(50)); len(got) != 46 {
		t.Errorf("the scan of the unchanged keys found %d keys, want 46", len(got))
	}
}

// A region is cached even if it is written during every fill.
func TestFillCatchesUpWithWrites(t *testing.T) {
	s := newTestStore(t, 16)
	s.write("v", keysOf(0, 10)...)
	s.onMove = func([]byte) {
		if s.ranges.filling != nil {
			s.write(fmt.Sprint(s.state.Revision), numbered(0))
		}
	}
	for range hotReads + 1 {
		s.wantScan(10, 20)
	}

	want := scanned(t, NewReader(s.db), nil, nil)
	if got := scanned(t, s.withoutRows(0), nil, nil); !slices.Equal(got, want) {
		t.Errorf("the cached keys are %v, want %v", got, want)
	}
}

// A put of an existing key copies neither the region's list of keys nor a separated value.
func TestPutUpdatesEntryInPlace(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, hotReads+1)
	slot := s.newest.index.find(numbered(7)).slot
	entry := slot.entry.Load()

	s.write("another large value", numbered(7))
	if s.ranges.current(slot) != entry {
		t.Error("the put has replaced the entry")
	}
	s.wantCached(0, 1, cachedSet-1)
}

// The writer leaves it to the next reader to update an entry, unless too many writes are waiting.
func TestWriterDefersUpdates(t *testing.T) {
	s := newTestStore(t, 16)
	s.write("v", keysOf(0, 10)...)
	for range hotReads + 1 {
		s.wantScan(10, 20)
	}
	slot := s.newest.index.find(nil).slot

	s.write("v", numbered(10))
	if got := len(slot.entry.Load().versions); got != 10 {
		t.Errorf("the entry lists %d keys before the next read, want 10", got)
	}
	s.wantScan(11, 0)

	for range maxPendingWrites / 5 {
		s.write("v", keysOf(0, 10)...)
	}
	if got := len(slot.pending); got > maxPendingWrites {
		t.Errorf("%d writes are pending, want at most %d", got, maxPendingWrites)
	}
	s.wantScan(11, 0)
}

// A paused scan keeps its entry alive, but not the separated values, for which the scan has not been charged yet.
func TestEvictedEntryHasNoValues(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, hotReads+1)
	versions := s.newest.index.find(numbered(0)).slot.entry.Load().versions

	s.Close()
	for i := range versions {
		if v := versions[i].Load(); v.value.Load() != nil {
			t.Errorf("key %s still has its value", v.Key)
		}
	}
}

// The reads for hashes, backups and snapshots detect a lost value even if the cache has it.
func TestChecksBypassTheCache(t *testing.T) {
	s := newCacheStore(t)
	s.scanSets(0, 1, hotReads+1)
	lost := ValueRow(nil, s.state.Revision, numbered(7))
	_, err := s.Begin(&s.state).Commit(func(rows *engine.Writer) { rows.Delete(lost) })
	must(t, err)
	s.wantCached(0, 1, cachedSet)

	v := s.view()
	sorting := extsort.Resources{MemoryBytes: 1 << 20}
	unpaced := func() error { return nil }
	for name, err := range map[string]error{
		"CheckValues":    v.CheckValues(v.Current, sorting),
		"CurrentFrom":    v.CurrentFrom(nil, func(KeyValue) bool { return true }),
		"EachByRevision": v.EachByRevision(v.Current, sorting, unpaced, func(KeyValue) error { return nil }),
	} {
		if !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("%s: error = %v, want %v", name, err, engine.ErrCorrupt)
		}
	}
}
