//go:build integration

package kv

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/lsm"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/mvcc"
)

// These tests check that deleting very many keys in one revision takes bounded memory. The store achieves that by
// writing the deletions to the database in "partial batches" before the commit.

// manyKeys is the number of keys in a large deletion, and maxHeapGrowth is the memory that the deletion may use. That
// is about 200 bytes per key, which a single copy of all keys would exceed.
const (
	manyKeys      = 30_000
	maxHeapGrowth = 6 << 20
)

func longKey(i int) []byte { return fmt.Appendf(nil, "key-%0200d", i) }

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// keptHeap is like liveHeap, but measures again while the result is above bound. Pebble's flushes and compactions
// allocate in the background, and that memory counts as live if it coincides with a garbage collection. Memory that the
// code under test retains shows up in every measurement.
func keptHeap(bound int64) int64 {
	least := liveHeap()
	for tries := 0; least > bound && tries < 50; tries++ {
		least = min(least, liveHeap())
	}
	return least
}

// measuredStore is a store that uses Pebble on a real disk with small caches, so that its memory hardly depends on its
// data.
type measuredStore struct {
	*Store
	entryBuilder
	t         *testing.T
	committed func()
}

func openMeasured(t *testing.T) *measuredStore {
	s := &measuredStore{t: t}
	pebble := lsm.New(t.TempDir(), lsm.Options{
		FS:              vfs.Default,
		MemTableBytes:   512 << 10,
		BlockCacheBytes: 256 << 10,
		Logger:          discardLogger{},
	})
	s.Store = mustOpen(t, "s", Options{
		Engine:            hookedEngine{pebble, &s.committed},
		CacheSlots:        16,
		PartialBatchBytes: 1 << 20,
	})
	t.Cleanup(func() { mustClose(t, s.Store) })
	return s
}

// wantBoundedMemory runs f, and checks the heap growth at its first commits, at every 16th commit, and at its end.
func (s *measuredStore) wantBoundedMemory(what string, f func()) {
	before := liveHeap()
	peak, commits := before, 0
	s.committed = func() {
		if commits < 3 || commits%16 == 0 {
			peak = max(peak, keptHeap(before+maxHeapGrowth))
		}
		commits++
	}

	f()
	s.committed = nil
	growth := max(peak, keptHeap(before+maxHeapGrowth)) - before
	if growth > maxHeapGrowth {
		s.t.Errorf("%s takes %d KiB, want at most %d", what, growth>>10, maxHeapGrowth>>10)
	}
}

func (s *measuredStore) apply(c Command) Result {
	res := mustApply(s.t, s.Store, []Entry{s.command(c)})[0]
	must(s.t, res.Err)
	return res
}

// fill attaches manyKeys keys to lease 1.
func (s *measuredStore) fill() {
	s.apply(Command{Grant: &Lease{ID: 1, TTL: 60}})
	for i := 0; i < manyKeys; {
		var txn Txn
		for ; len(txn.Success) < 250; i++ {
			txn.Success = append(txn.Success, Op{Put: &PutRequest{Key: longKey(i), Lease: 1}})
		}
		s.apply(Command{Txn: txn})
	}
}

// wantDeletions checks that the store is at the revision after+1, and that this revision has deleted all manyKeys keys.
func (s *measuredStore) wantDeletions(after Revision) {
	v := s.View()
	defer mustClose(s.t, v)

	deletions := 0
	must(s.t, v.RevisionEvents(after+1, 0, func(e Event) error {
		if e.Deletion() {
			deletions++
		}
		return nil
	}))
	if left := countByScan(s.t, v, []byte("key-"), []byte("key.")); left > 0 {
		s.t.Errorf("%d keys are left, want 0", left)
	}
	if deletions != manyKeys {
		s.t.Errorf("the revision has %d deletions, want %d", deletions, manyKeys)
	}
	if v.Revision() != after+1 {
		s.t.Errorf("Revision = %d, want %d", v.Revision(), after+1)
	}
}

func TestDeleteRangeInBoundedMemory(t *testing.T) {
	s := openMeasured(t)
	s.fill()
	before := s.Revision()

	s.wantBoundedMemory("a deletion between two puts", func() {
		ops := []Op{putOf([]byte("a")), deleteRangeOf("key-", "key."), putOf([]byte("z"))}
		if res := s.apply(Command{Txn: Txn{Success: ops}}); res.Responses[1].Delete.Deleted != manyKeys {
			t.Errorf("response = %s, want %d deleted keys", show(&res), manyKeys)
		}
	})
	s.wantDeletions(before)

	s.apply(Command{Txn: Txn{Success: []Op{putOf([]byte("a"))}}})
	s.apply(Command{Compact: &Compaction{Revision: s.Revision()}})
	s.wantBoundedMemory("the purge", func() {
		_, err := s.GC(math.MaxInt)
		must(t, err)
	})
}

func TestRevocationInBoundedMemory(t *testing.T) {
	s := openMeasured(t)
	s.wantBoundedMemory("a lease with many keys", s.fill)
	before := s.Revision()

	s.wantBoundedMemory("its revocation", func() { s.apply(Command{Revoke: &Revocation{Leases: []int64{1}}}) })
	s.wantDeletions(before)
}

// A loaded state may contain any number of deletions at its newest revision.
func TestLoadInBoundedMemory(t *testing.T) {
	deletions := func(yield func(KeyValue, error) bool) {
		for i := range manyKeys {
			if !yield(KeyValue{Key: longKey(i), ModRevision: 2}, nil) {
				return
			}
		}
	}

	s := openMeasured(t)
	s.wantBoundedMemory("a state with a large deletion", func() {
		l, err := s.Load(Contents{Revision: 2, Versions: deletions}, Applied{Index: 1, Term: 1})
		must(t, err)
		defer l.Close()
		must(t, l.Commit())
	})
	s.wantDeletions(1)
}

func TestReplayInBoundedMemory(t *testing.T) {
	const perRevision = 100
	const last = 1 + manyKeys/perRevision
	puts := func(yield func(KeyValue, error) bool) {
		for i := range manyKeys {
			at := Revision(2 + i/perRevision)
			if !yield(KeyValue{Key: longKey(i), CreateRevision: at, ModRevision: at, Version: 1}, nil) {
				return
			}
		}
	}

	s := openMeasured(t)
	l, err := s.Load(Contents{Revision: last, Versions: puts}, Applied{Index: 1, Term: 1})
	must(t, err)
	defer l.Close()

	s.wantBoundedMemory("the replay of a large deletion", func() {
		for i := range manyKeys {
			must(t, l.Replay(KeyValue{Key: longKey(i), ModRevision: last + 1}))
		}
		must(t, l.Commit())
	})
	s.wantDeletions(last)
}

// GC completely purges a revision that spans many history blocks, even if the compaction is right after that revision
// and the store is reopened between GC steps.
func TestPurgeOfLargeRevision(t *testing.T) {
	o := inPartialBatches(memory.New())
	s := mustOpen(t, "s", o)
	w := &entryBuilder{}
	// Revisions 2 to 11 put ten keys. Revision 12 deletes them, with one history block for each key.
	mustApply(t, s, w.keys(0, 10))
	mustApply(t, s, []Entry{w.entry(deleteRangeOf("k", "l"))})
	mustApply(t, s, []Entry{w.put("z", "1"), w.compact(13)})

	for step, more := 0, true; more; step++ {
		var err error
		more, err = s.GC(1)
		must(t, err)
		if step == 5 {
			must(t, s.Flush())
			mustClose(t, s)
			s = mustOpen(t, "s", o)
		}
		if s.Purged() == more {
			t.Fatalf("after step %d: Purged = %v, want %v", step, more, !more)
		}
	}

	defer mustClose(t, s)
	if left := s.UsedBytes(); left > 1000 {
		t.Errorf("UsedBytes after GC = %d, want at most 1000", left)
	}
}

// A read at the revision before a large deletion finds all keys, and visits only a few rows for each.
func TestReadBeforeLargeDeletion(t *testing.T) {
	const keys = 300
	var rows atomic.Int64
	o := inPartialBatches(nil)
	o.Engine = rowCounter{memory.New(), &rows}
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	w := &entryBuilder{}
	middle := string(numbered(keys / 2))
	mustApply(t, s, w.keys(0, keys))
	before := s.Revision()
	// Delete the upper half first, so that the events are not in key order.
	mustApply(t, s, []Entry{w.entry(deleteRangeOf(middle, "l"), deleteRangeOf("k", middle))})

	read := readAllKeys()
	read.Success[0].Range.Revision = before
	rows.Store(0)
	res, err := s.Read(t.Context(), read)
	must(t, err)

	kvs := res.Responses[0].Range.KVs
	if len(kvs) != keys {
		t.Fatalf("read %d keys, want %d", len(kvs), keys)
	}
	if got, want := kvs[keys-1].Key, numbered(keys-1); !slices.Equal(got, want) {
		t.Errorf("last key = %q, want %q", got, want)
	}
	if got := rows.Load(); got > 10*keys {
		t.Errorf("visited %d rows, want at most %d", got, 10*keys)
	}
}

// countByScan counts the keys of [lo, hi) one by one.
func countByScan(t *testing.T, v *View, lo, hi []byte) (n int64) {
	t.Helper()
	must(t, mvcc.NewReader(v.Rows()).Scan(lo, hi, func(KeyValue) error { n++; return nil }))
	return n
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
