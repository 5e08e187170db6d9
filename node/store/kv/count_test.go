package kv

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/mvcc"
)

// inRegions returns options for an in-memory store that counts its keys in regions of the given size.
func inRegions(size int) Options {
	return Options{Engine: memory.New(), CacheSlots: 16, RegionKeys: size}
}

// rowCounter is an engine that counts the rows read by iterators.
type rowCounter struct {
	engine.Engine
	rows *atomic.Int64
}

type countedDB struct {
	engine.DB
	rows *atomic.Int64
}

type countedSnapshot struct {
	engine.Snapshot
	rows *atomic.Int64
}

type countedIterator struct {
	engine.Iterator
	rows *atomic.Int64
}

func (e rowCounter) Open(number uint64, exists bool, damaged func(error)) (engine.DB, error) {
	db, err := e.Engine.Open(number, exists, damaged)
	return countedDB{db, e.rows}, err
}

func (d countedDB) NewSnapshot() engine.Snapshot {
	return countedSnapshot{d.DB.NewSnapshot(), d.rows}
}

func (d countedDB) NewIter(lo, hi []byte) (engine.Iterator, error) {
	it, err := d.DB.NewIter(lo, hi)
	return countedIterator{it, d.rows}, err
}

func (s countedSnapshot) NewIter(lo, hi []byte) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIter(lo, hi)
	return countedIterator{it, s.rows}, err
}

func (i countedIterator) First() bool {
	i.rows.Add(1)
	return i.Iterator.First()
}

func (i countedIterator) Next() bool {
	i.rows.Add(1)
	return i.Iterator.Next()
}

func (i countedIterator) NextPrefix() bool {
	i.rows.Add(1)
	return i.Iterator.NextPrefix()
}

func (i countedIterator) Seek(key []byte) bool {
	i.rows.Add(1)
	return i.Iterator.Seek(key)
}

// Even right after a restart, neither a count nor a page in either order scans its whole range. Each reads only a few
// regions, the key ranges for which the store keeps counts.
func TestCountIsCheap(t *testing.T) {
	const n, size = 20_000, 64
	o := inRegions(size)
	o.Engine = rowCounter{o.Engine, &atomic.Int64{}}
	rows := o.Engine.(rowCounter).rows
	s, w := mustOpen(t, "s", o), &entryBuilder{}
	for batch := range slices.Chunk(w.keys(0, n), 1000) {
		mustApply(t, s, batch)
	}
	must(t, errors.Join(s.Flush(), s.Close()))
	s = mustOpen(t, "s", o)
	defer mustClose(t, s)

	// check reads r, and checks its count, its number of keys, and how many rows the engine visits.
	check := func(name string, r RangeRequest, count, keys, maxRows int) *RangeResult {
		t.Helper()
		rows.Store(0)
		res, err := s.Read(t.Context(), Txn{Success: []Op{{Range: &r}}})
		must(t, err)

		got := res.Responses[0].Range
		if got.Count != int64(count) {
			t.Errorf("%s: Count = %d, want %d", name, got.Count, count)
		}
		if len(got.KVs) != keys {
			t.Fatalf("%s: got %d keys, want %d", name, len(got.KVs), keys)
		}
		if visited := int(rows.Load()); visited > maxRows {
			t.Errorf("%s: visited %d rows, want at most %d", name, visited, maxRows)
		}
		return got
	}

	// A count scans the two regions at the ends of its range. A page may scan two more, in addition to its keys.
	all := RangeRequest{Key: []byte("key-"), End: []byte("key."), CountOnly: true}
	page := RangeRequest{Key: numbered(1234), End: []byte("key."), Limit: 50}
	last := RangeRequest{Key: all.Key, End: all.End, Limit: 1, Order: SortDescend}
	if got := check("last key", last, n, 1, 4*size).KVs[0].Key; !bytes.Equal(got, numbered(n-1)) {
		t.Errorf("last key = %q, want %q", got, numbered(n-1))
	}
	check("count", all, n, 0, 2*size)
	if !check("page", page, n-1234, 50, 50+4*size).More {
		t.Error("page: More = false, want true")
	}

	// A streamed page has the same cost.
	v := s.View()
	defer mustClose(t, v)

	rows.Store(0)
	must(t, v.Stream(t.Context(), &page, 100, Budget{}, func(c Chunk) error {
		if c.Last && (c.Count != n-1234 || !c.More) {
			t.Errorf("stream: Count = %d and More = %v, want %d and true", c.Count, c.More, n-1234)
		}
		return nil
	}))

	if rows := rows.Load(); rows > 50+4*size {
		t.Errorf("stream: visited %d rows, want at most %d", rows, 50+4*size)
	}

	// After three changes, a count at the earlier revision needs only a few more rows, for the events since then.
	at := s.Revision()
	mustApply(t, s, []Entry{w.entry(deleteOf(numbered(77)), deleteOf(numbered(15_000)), putOf([]byte("key-000100a")))})
	check("count after a change", all, n-1, 0, 2*size)

	all.Revision, page.Revision = at, at
	check("count before the change", all, n, 0, 2*size+8)
	check("page before the change", page, n-1234, 50, 60+4*size)

	// After many changes, only the first page of a list pays for the count. The others read just their own keys.
	mustApply(t, s, w.keys(n, n+1000))
	page.Limit = 10 * size
	got := check("first page of a list", page, n-1234, 10*size, n)
	for _, next := range [][]byte{append(got.KVs[10*size-1].Key, 0), numbered(1234 + 20*size)} {
		page.Key = next
		got = check("next page", page, int(got.Count)-10*size, 10*size, 12*size)
	}
}

// TestCountsAgainstScans compares counts with full scans of the same view, while keys are created and deleted, history
// is purged and snapshots replace the state.
func TestCountsAgainstScans(t *testing.T) { onEachEngine(t, testCountsAgainstScans) }

func testCountsAgainstScans(t *testing.T, g testEngine) {
	s, ahead := mustOpen(t, "s", g.options("s")), mustOpen(t, "ahead", g.options("ahead"))
	var done atomic.Bool
	var readers sync.WaitGroup
	for reader := range 3 {
		readers.Go(func() { countConcurrently(t, s, uint64(reader), &done) })
	}

	// The second store, ahead, applies every entry. In every third round, s skips the entries and then receives a
	// snapshot of ahead instead.
	rng, w := rand.New(rand.NewPCG(1, 5)), &entryBuilder{}
	for round := range 6 {
		for range 60 {
			var entries []Entry
			for range 1 + rng.IntN(8) {
				i := rng.IntN(300)
				part := Op{Delete: &DeleteRequest{Key: numbered(i), End: numbered(i + rng.IntN(12))}}
				ops := []Op{putOf(numbered(i)), putOf(numbered(i)), deleteOf(numbered(i)), part}
				// Of 16 operations, 10 are puts, 5 delete a key and 1 deletes a range.
				entries = append(entries, w.entry(ops[min(rng.IntN(16)/5, 3)]))
			}

			mustApply(t, ahead, entries)
			if round%3 != 1 {
				mustApply(t, s, entries)
			}
		}
		if round%3 == 1 {
			sendSnapshot(t, ahead, s)
		}
		if _, err := s.GC(100); err != nil {
			t.Error(err)
		}
	}

	done.Store(true)
	readers.Wait()
	v := s.View()
	must(t, v.CheckInvariants())
	mustClose(t, v)
	if a, b := hashOf(t, s), hashOf(t, ahead); a != b {
		t.Errorf("final state hash = %s, want %s", a, b)
	}

	mustClose(t, s)
	mustClose(t, ahead)
}

// countConcurrently compares counts with full scans of the same views.
func countConcurrently(t *testing.T, s *Store, seed uint64, done *atomic.Bool) {
	rng := rand.New(rand.NewPCG(seed, 6))
	for reads := 0; !done.Load() || reads == 0; reads++ {
		v := s.View()
		r := RangeRequest{Key: numbered(rng.IntN(300)), End: numbered(rng.IntN(300)), CountOnly: rng.IntN(2) == 0}
		if rng.IntN(2) == 0 {
			r.Key, r.End = []byte("key-"), []byte("key.")
		}
		if !r.CountOnly {
			r.Limit = 1 + int64(rng.IntN(20))
		}

		want := int64(0)
		err := mvcc.NewReader(v.Rows()).Scan(r.Key, r.End, func(KeyValue) error { want++; return nil })
		got, readErr := v.readRange(&r, Budget{})
		if err := errors.Join(err, readErr, v.Close()); err != nil {
			t.Errorf("reader %d, read %d: %v", seed, reads, err)
			return
		}
		if more := !r.CountOnly && want > r.Limit; got.Count != want || got.More != more {
			t.Errorf("reader %d, read %d: count %d, more %v; want %d, %v", seed, reads, got.Count, got.More, want, more)
			return
		}
	}
}
