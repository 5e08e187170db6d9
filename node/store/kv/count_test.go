package kv

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv/rangecount"
)

// countByScan counts the keys of [lo, hi) one by one.
func countByScan(t *testing.T, v *View, lo, hi []byte) (n int64) {
	t.Helper()
	must(t, v.scan(lo, hi, func(KeyValue) error { n++; return nil }))
	return n
}

// countKeys counts the keys of [lo, hi) like a client's count.
func countKeys(t *testing.T, v *View, lo, hi []byte) int64 {
	t.Helper()
	n, err := v.beginCount().count(lo, hi)
	must(t, err)
	return n
}

// stretches returns the known stretches in order.
func stretches(x rangecount.Index) (all []rangecount.Stretch) {
	for p := range x.Pieces(nil, nil) {
		if p.Kind == rangecount.Known {
			all = append(all, p.Stretch)
		}
	}
	return all
}

// checkStretches checks that all stretches known to the store are correct, and that their number is between least and
// most.
func checkStretches(t *testing.T, s *Store, least, limit int) {
	t.Helper()
	v := s.View()
	defer mustClose(t, v)

	all := stretches(v.counts)
	for _, k := range all {
		if n := countByScan(t, v, k.Lo, k.Hi); n != k.N {
			t.Fatalf("[%q, %q) has %d keys, the store knows of %d", k.Lo, k.Hi, n, k.N)
		}
	}

	if len(all) < least || len(all) > limit {
		t.Fatalf("%d stretches are known, want %d to %d", len(all), least, limit)
	}

	s.published.mu.Lock()
	defer s.published.mu.Unlock()

	if n := len(s.published.scans); n > 0 {
		t.Fatalf("%d walkers are left", n)
	}
}

// entryBuilder creates entries with consecutive indexes.
type entryBuilder struct{ index uint64 }

func (w *entryBuilder) entry(ops ...Op) Entry { return w.command(Command{Txn: Txn{Success: ops}}) }

func (w *entryBuilder) command(c Command) Entry {
	w.index++
	c.ID, c.Floor = CommandID{Origin: 1, Boot: 1, Seq: w.index}, w.index
	return Entry{Index: w.index, Term: 1, Command: c.AppendTo(nil)}
}

func numbered(i int) []byte { return fmt.Appendf(nil, "key-%06d", i) }

func putOf(key []byte) Op { return Op{Put: &PutRequest{Key: key, Value: []byte("v")}} }

func deleteOf(key []byte) Op { return Op{Delete: &DeleteRequest{Key: key}} }

// keys returns entries that put the keys with the numbers [from, to).
func (w *entryBuilder) keys(from, to int) []Entry {
	var entries []Entry
	for i := from; i < to; i++ {
		entries = append(entries, w.entry(putOf(numbered(i))))
	}
	return entries
}

func inStretches(size int) Options {
	return Options{Engine: memory.New(), CacheSlots: 16, StretchKeys: size}
}

// TestCountDuringApply creates and deletes keys between the creation of a view and the end of its scan. The count
// must be correct for the view, and the recorded stretches for the newest state.
func TestCountDuringApply(t *testing.T) {
	s, w := mustOpen(t, "s", inStretches(4)), &entryBuilder{}
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, 100))
	v := s.View()
	defer mustClose(t, v)

	c := v.beginCount()
	mustApply(t, s, w.keys(90, 120))
	mustApply(t, s, []Entry{
		w.entry(deleteOf(numbered(3)), deleteOf(numbered(50)), putOf([]byte("key-000011a")), putOf(numbered(7))),
		w.entry(deleteOf([]byte("key-000011a"))), w.entry(putOf(numbered(3))), w.entry(putOf([]byte("key-000012a"))),
	})
	if n, err := c.count(nil, nil); n != 100 || err != nil {
		t.Fatalf("counted %d of 100 keys: %v", n, err)
	}

	checkStretches(t, s, 20, 30)
	if n := countKeys(t, v, nil, nil); n != 100 {
		t.Fatalf("counted %d of 100 keys of a state of the past", n)
	}

	now := s.View()
	defer mustClose(t, now)

	if n := countKeys(t, now, nil, nil); n != 120 {
		t.Fatalf("counted %d of 120 keys", n)
	}

	checkStretches(t, s, 25, 40)
}

// TestLearnInParts records more stretches than are published at once. Keys that are created or deleted between two
// parts must be counted correctly in both.
func TestLearnInParts(t *testing.T) {
	s, w := mustOpen(t, "s", inStretches(2)), &entryBuilder{}
	defer mustClose(t, s)

	const n = 5 * maxLearnedStretches
	mustApply(t, s, w.keys(0, n))
	v := s.View()
	defer mustClose(t, v)

	c := v.beginCount()
	for p := range c.known.Pieces(nil, nil) {
		if got, err := c.countPiece(p, nil); got != n || err != nil {
			t.Fatalf("counted %d of %d keys: %v", got, n, err)
		}
	}

	c.it.close()
	for round := 0; len(c.scan.observed) > 0; round++ {
		mustApply(t, s, []Entry{
			w.entry(deleteOf(numbered(2*round)), putOf(fmt.Appendf(numbered(2*round+1), "%d", round)),
				deleteOf(numbered(n-9-2*round))),
		})
		if !s.published.learnSome(c.scan) || round > 5 {
			t.Fatalf("round %d has taught nothing", round)
		}
	}

	c.end()
	checkStretches(t, s, n/2-10, n/2)
}

// TestStretchBoundaries: a gap is divided into stretches of full size. The rest of it is recorded only if a known
// stretch follows, on its own or as part of the previous stretch.
func TestStretchBoundaries(t *testing.T) {
	for _, c := range []struct {
		ranges [][2]int // numbers of the keys that are counted, in this order
		want   string   // first key and number of keys of each stretch
	}{
		{[][2]int{{0, 4}}, "[]"},
		{[][2]int{{0, 5}}, "[0:4]"},
		{[][2]int{{0, 8}}, "[0:4]"},
		{[][2]int{{0, 100}, {3, 50}, {2, 7}}, "[0:4 4:4 8:4 12:4 16:4]"},
		{[][2]int{{8, 13}, {0, 10}}, "[0:4 4:4 8:4]"},
		{[][2]int{{9, 14}, {0, 10}}, "[0:4 4:5 9:4]"},
		{[][2]int{{10, 15}, {0, 14}}, "[0:4 4:4 8:2 10:4]"},
		{[][2]int{{10, 15}, {7, 15}}, "[7:3 10:4]"},
		{[][2]int{{10, 15}, {9, 15}}, "[9:5]"},
	} {
		s, w := mustOpen(t, "s", inStretches(4)), &entryBuilder{}
		mustApply(t, s, w.keys(0, 21))
		v := s.View()
		for _, r := range c.ranges {
			countKeys(t, v, numbered(r[0]), numbered(r[1]))
		}

		got := []string{}
		for _, k := range stretches(s.published.Load().counts) {
			got = append(got, fmt.Sprintf("%d:%d", number(t, k.Lo), k.N))
		}

		if fmt.Sprint(got) != c.want {
			t.Errorf("%v: %s, want %s", c.ranges, got, c.want)
		}

		mustClose(t, v)
		mustClose(t, s)
	}
}

func number(t *testing.T, key []byte) (i int) {
	t.Helper()
	_, err := fmt.Sscanf(string(key), "key-%06d", &i)
	must(t, err)
	return i
}

// hookedEngine calls a function after each commit, before the store publishes the new state.
type hookedEngine struct {
	engine.Engine
	committed *func()
}

type hookedDB struct {
	engine.DB
	committed *func()
}

type hookedBatch struct {
	engine.Batch
	committed *func()
}

func (e hookedEngine) Open(number uint64, exists bool, damaged func(error)) (engine.DB, error) {
	db, err := e.Engine.Open(number, exists, damaged)
	return hookedDB{db, e.committed}, err
}

func (d hookedDB) NewBatch(size int) engine.Batch {
	return hookedBatch{d.DB.NewBatch(size), d.committed}
}

func (b hookedBatch) Commit() error {
	err := b.Batch.Commit()
	if *b.committed != nil {
		(*b.committed)()
	}
	return err
}

// TestCountBetweenCommitAndPublish creates views between a commit and its publication. Changes of that commit must not
// be counted twice, whether the scan ends before the publication or after it, and earlier counts must not be used for
// the view.
func TestCountBetweenCommitAndPublish(t *testing.T) {
	var committed func()
	o := inStretches(4)
	o.Engine = hookedEngine{o.Engine, &committed}
	s, w := mustOpen(t, "s", o), &entryBuilder{}
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, 100))
	for round := range 4 { // without known stretches at first, and with all of them from the third round on
		var count func()
		committed = func() {
			v := s.View()
			t.Cleanup(func() { mustClose(t, v) })
			c := v.beginCount()
			count = func() {
				if n, err := c.count(nil, nil); n != int64(101+2*round) || err != nil {
					t.Fatalf("round %d: counted %d keys: %v", round, n, err)
				}
			}
			if round%2 == 0 {
				count()
			}
		}

		mustApply(t, s, []Entry{
			w.entry(putOf(fmt.Appendf(nil, "key-000010%d", round)), deleteOf(numbered(20+round)),
				putOf(numbered(200+round))),
		})
		committed = nil
		mustApply(t, s, []Entry{w.entry(putOf(fmt.Appendf(nil, "key-000070%d", round)))})
		if round%2 == 1 {
			count()
		}
		if round < 2 {
			checkStretches(t, s, 0, 0)
		}

		if round == 1 {
			v := s.View()
			countKeys(t, v, nil, nil)
			mustClose(t, v)
		}
		if round > 0 {
			checkStretches(t, s, 20, 30)
		}
	}
}

// TestInvalidScanLearnsNothing: a scan that began too late, missed changes, or belongs to a replaced state returns the
// correct count but records no stretches.
func TestInvalidScanLearnsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		// Runs between the creation of the view and the start of the count.
		before func(t *testing.T, s *Store, w *entryBuilder)
		beside func(t *testing.T, s *Store, w *entryBuilder)
	}{
		"too late": {before: func(t *testing.T, s *Store, w *entryBuilder) { mustApply(t, s, w.keys(100, 101)) }},
		"too many changes": {beside: func(t *testing.T, s *Store, w *entryBuilder) {
			for at := 100; at < 100+maxScanChanges+1; at += 1 << 12 {
				mustApply(t, s, w.keys(at, at+1<<12))
			}
		}},
		"another state": {beside: func(t *testing.T, s *Store, w *entryBuilder) {
			ahead := mustOpen(t, "ahead", inStretches(4))
			defer mustClose(t, ahead)
			other := &entryBuilder{}
			mustApply(t, ahead, other.keys(50, 200))
			transfer(t, ahead, s)
		}},
		"closed": {beside: func(t *testing.T, s *Store, _ *entryBuilder) { mustClose(t, s) }},
	} {
		t.Run(name, func(t *testing.T) {
			s, w := mustOpen(t, "s", inStretches(4)), &entryBuilder{}
			defer mustClose(t, s)

			mustApply(t, s, w.keys(0, 100))
			v := s.View()
			defer mustClose(t, v)

			if c.before != nil {
				c.before(t, s, w)
			}

			count := v.beginCount()
			if c.beside != nil {
				c.beside(t, s, w)
			}
			if count.scan != nil && len(count.scan.changes) > maxScanChanges {
				t.Errorf("the scan keeps %d changes, want at most %d", len(count.scan.changes), maxScanChanges)
			}
			if n, err := count.count(nil, nil); n != 100 || err != nil {
				t.Fatalf("counted %d of 100 keys: %v", n, err)
			}

			if name != "closed" {
				checkStretches(t, s, 0, 0)
			}
		})
	}
}

// TestAbortedCount: neither a failed count nor a range that ends early leaves an active scan behind.
func TestAbortedCount(t *testing.T) {
	disk := memory.New()
	o := inStretches(4)
	o.Engine = disk
	s, w := mustOpen(t, "s", o), &entryBuilder{}
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, 100))
	bad, all := errors.New("bad"), RangeRequest{Key: []byte{0}, End: []byte{0}}
	limited, counts := all, all
	limited.Limit, counts.CountOnly = 10, true

	for _, r := range []*RangeRequest{&limited, &counts} {
		for after := range 2 {
			v := s.View()
			disk.Set(memory.Rule{Ops: memory.OpRead, After: after, Err: bad})
			_, err := v.readRange(r, Budget{})
			disk.Set()
			checkStretches(t, s, 0, 30)
			if (err != nil) != (after == 0 || r.Limit > 0) || (err != nil && !errors.Is(err, bad)) {
				t.Fatalf("%+v, the disk failing after %d reads: %v", r, after, err)
			}
			mustClose(t, v)
		}
	}

	_, err := s.ReadWithin(t.Context(), Txn{Success: []Op{{Range: &limited}}},
		Budget{Reserve: func(int) error { return bad }})
	checkStretches(t, s, 0, 30)
	if !errors.Is(err, bad) {
		t.Fatal(err)
	}

	v := s.View()
	defer mustClose(t, v)

	err = v.Stream(t.Context(), &limited, 1, Budget{}, func(Chunk) error {
		checkStretches(t, s, 20, 30) // no scan is active while the stream waits for its client
		return bad
	})
	checkStretches(t, s, 20, 30)
	if !errors.Is(err, bad) {
		t.Fatal(err)
	}
}

// TestMaxCountScans: counts beyond the limit return correct results and record nothing.
func TestMaxCountScans(t *testing.T) {
	s, w := mustOpen(t, "s", inStretches(4)), &entryBuilder{}
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, 100))
	v := s.View()
	defer mustClose(t, v)

	var idle []*rangeCount
	for range maxCountScans {
		idle = append(idle, v.beginCount())
	}

	if n := countKeys(t, v, nil, nil); n != 100 || !s.published.Load().counts.Empty() {
		t.Fatalf("counted %d of 100 keys and learnt %v", n, stretches(s.published.Load().counts))
	}

	for _, c := range idle {
		c.end()
	}

	countKeys(t, v, nil, nil)
	checkStretches(t, s, 20, 30)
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

// TestRepeatedCountIsCheap: keys that were counted once are not scanned again, neither for the same range, nor for a
// page of it, nor after changes.
func TestRepeatedCountIsCheap(t *testing.T) {
	const n, size = 20_000, 64
	o := inStretches(size)
	o.Engine = rowCounter{o.Engine, &atomic.Int64{}}
	rows := o.Engine.(rowCounter).rows
	s, w := mustOpen(t, "s", o), &entryBuilder{}
	defer mustClose(t, s)

	for batch := range slices.Chunk(w.keys(0, n), 1000) {
		mustApply(t, s, batch)
	}
	read := func(r RangeRequest) (*RangeResult, int) {
		t.Helper()
		rows.Store(0)
		res, err := s.Read(t.Context(), Txn{Success: []Op{{Range: &r}}})
		must(t, err)
		return res.Responses[0].Range, int(rows.Load())
	}

	all := RangeRequest{Key: []byte("key-"), End: []byte("key."), CountOnly: true}
	page := RangeRequest{Key: numbered(1234), End: []byte("key."), Limit: 50}
	if res, rows := read(all); res.Count != n || rows < n {
		t.Fatalf("the first count is %d, over %d rows", res.Count, rows)
	}
	if res, rows := read(all); res.Count != n || rows > 2*size {
		t.Fatalf("the second count is %d, over %d rows", res.Count, rows)
	}
	if res, rows := read(page); res.Count != n-1234 || !res.More || len(res.KVs) != 50 || rows > 50+4*size {
		t.Fatalf("a page: count %d, more %v, %d keys, over %d rows", res.Count, res.More, len(res.KVs), rows)
	}

	v := s.View()
	defer mustClose(t, v)

	rows.Store(0)
	must(t, v.Stream(t.Context(), &page, 100, Budget{}, func(c Chunk) error {
		if c.Last && (c.Count != n-1234 || !c.More) {
			t.Errorf("a stream: count %d, more %v", c.Count, c.More)
		}
		return nil
	}))

	if rows := rows.Load(); rows > 50+4*size {
		t.Errorf("a stream: over %d rows", rows)
	}

	at := s.Revision()
	mustApply(t, s, []Entry{w.entry(deleteOf(numbered(77)), deleteOf(numbered(15_000)), putOf([]byte("key-000100a")))})
	if res, rows := read(all); res.Count != n-1 || rows > 2*size {
		t.Fatalf("the count after a change is %d, over %d rows", res.Count, rows)
	}

	all.Revision, page.Revision = at, at
	if res, rows := read(all); res.Count != n || rows > 2*size+8 {
		t.Fatalf("the count before the change is %d, over %d rows", res.Count, rows)
	}
	if res, rows := read(page); res.Count != n-1234 || len(res.KVs) != 50 || rows > 60+4*size {
		t.Fatalf("a page of before the change: count %d, %d keys, over %d rows", res.Count, len(res.KVs), rows)
	}

	checkStretches(t, s, n/size-2, n/size+2)
}

// TestQueue adds keys at one end and deletes them at the other. Counts must stay cheap and no empty stretches remain.
// Many small ranges must not create more stretches than half-full ones.
func TestQueue(t *testing.T) {
	const size, length = 8, 400
	for _, seed := range seeds.Of(t, 3) {
		rng := rand.New(rand.NewPCG(seed, 11))
		s, w := mustOpen(t, "s", inStretches(size)), &entryBuilder{}
		mustApply(t, s, w.keys(0, length))
		for at := 0; at < 3000; {
			n := 1 + rng.IntN(30)
			var ops []Op
			for i := range n {
				ops = append(ops, deleteOf(numbered(at+i)))
			}

			mustApply(t, s, append(w.keys(length+at, length+at+n), w.entry(ops...)))
			at += n
			v := s.View()
			if got := countKeys(t, v, []byte("key-"), []byte("key.")); got != length {
				t.Fatalf("seed %d: counted %d of %d keys", seed, got, length)
			}

			for range 20 {
				lo := at + rng.IntN(length)
				hi := lo + rng.IntN(5*size)
				if got, want := countKeys(t, v, numbered(lo), numbered(hi)), int64(min(hi, at+length)-lo); got != want {
					t.Fatalf("seed %d: counted %d of %d keys", seed, got, want)
				}
			}

			mustClose(t, v)
			checkStretches(t, s, length/(4*size)-1, length/(size/2))
		}

		mustClose(t, s)
	}
}

// TestCountsAgainstScans compares counts with full scans of the same view, while keys are created and deleted, history
// is purged and snapshots replace the state. All known stretches must be correct at the end.
func TestCountsAgainstScans(t *testing.T) { onEachEngine(t, testCountsAgainstScans) }

func testCountsAgainstScans(t *testing.T, g testEngine) {
	s, ahead := mustOpen(t, "s", g.options("s")), mustOpen(t, "ahead", g.options("ahead"))
	var done atomic.Bool
	var readers sync.WaitGroup
	for reader := range 3 {
		readers.Go(func() { countConcurrently(t, s, uint64(reader), &done) })
	}

	rng, w := rand.New(rand.NewPCG(1, 5)), &entryBuilder{}
	for round := range 6 {
		for range 60 {
			var entries []Entry
			for range 1 + rng.IntN(8) {
				i := rng.IntN(300)
				part := Op{Delete: &DeleteRequest{Key: numbered(i), End: numbered(i + rng.IntN(12))}}
				entries = append(
					entries, w.entry([]Op{
						putOf(numbered(i)), putOf(numbered(i)), deleteOf(numbered(i)), part,
					}[min(rng.IntN(16)/5, 3)]))
			}

			mustApply(t, ahead, entries)
			if round%3 != 1 {
				mustApply(t, s, entries)
			}
		}
		if round%3 == 1 {
			transfer(t, ahead, s)
		}
		if _, err := s.GC(100); err != nil {
			t.Error(err)
		}
	}

	done.Store(true)
	readers.Wait()
	v := s.View()
	countKeys(t, v, nil, nil)
	mustClose(t, v)
	checkStretches(t, s, 10, 200)
	if a, b := hashOf(t, s), hashOf(t, ahead); a != b {
		t.Errorf("states %s and %s", a, b)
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
		err := v.scan(r.Key, r.End, func(KeyValue) error { want++; return nil })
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

// compareCounts compares counts, with and without a limit, with the model, and the known stretches with the model's
// keys.
func (p *modelTest) compareCounts(s *Store) {
	p.t.Helper()
	for range 8 {
		r := &RangeRequest{Key: p.gen.key(), End: p.gen.end(), CountOnly: p.gen.one(2)}
		if p.gen.one(3) {
			r.Key, r.End = []byte{}, []byte{0}
		}
		if !r.CountOnly {
			r.Limit = 1 + int64(p.gen.rng.IntN(12))
		}
		if p.gen.one(3) && p.model.compacted < p.model.revision { // often with few later events
			r.Revision = max(1, p.model.compacted, p.model.revision-Revision(p.gen.rng.IntN(12)))
		}

		got, err := s.Read(p.t.Context(), Txn{Success: []Op{{Range: r}}})
		want, _ := p.model.read(Txn{Success: []Op{{Range: r}}})
		if err != nil || show(&got) != show(&want) {
			p.fatalf("count\n have %s %v\n want %s\n of %+v", show(&got), err, show(&want), r)
		}
	}

	for _, k := range stretches(s.published.Load().counts) {
		n := int64(0)
		for key := range p.model.kvs {
			if bytes.Compare([]byte(key), k.Lo) >= 0 && bytes.Compare([]byte(key), k.Hi) < 0 {
				n++
			}
		}
		if n != k.N {
			p.fatalf("[%q, %q) has %d keys, the store knows of %d", k.Lo, k.Hi, n, k.N)
		}
	}

	p.known = max(p.known, len(stretches(s.published.Load().counts)))
}

// TestCountChanges: a batch reports which keys it creates and deletes compared with the database, regardless of
// intermediate writes.
func TestCountChanges(t *testing.T) {
	s, w := mustOpen(t, "s", inStretches(4)), &entryBuilder{}
	defer mustClose(t, s)

	mustApply(t, s, []Entry{w.entry(putOf([]byte("a")), putOf([]byte("b")), putOf([]byte("c")))})
	b := &s.batch
	b.begin()
	for _, op := range []Op{
		putOf([]byte("a")), deleteOf([]byte("b")), deleteOf([]byte("c")), putOf([]byte("c")), putOf([]byte("e")),
		putOf([]byte("d")), deleteOf([]byte("d")), putOf([]byte("f")), deleteOf([]byte("f")), putOf([]byte("f")),
	} {
		if _, err := b.txn(new(commandOf(op)), &Entry{}); err != nil {
			t.Fatal(err)
		}
	}

	want := fmt.Sprint([]rangecount.Change{
		{Key: []byte("b"), Delta: -1},
		{Key: []byte("e"), Delta: 1},
		{Key: []byte("f"), Delta: 1},
	})

	if got := fmt.Sprint(b.writes.countChanges()); got != want {
		t.Errorf("%s, want %s", got, want)
	}

	b.end()
}
