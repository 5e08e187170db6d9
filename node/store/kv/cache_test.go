package kv

import (
	"fmt"
	"testing"
)

// After the first access to a key, puts find its previous version in the cache instead of reading the database, and the
// resulting versions are still correct.
func TestPutsDoNotReadTheDatabase(t *testing.T) { onEachEngine(t, testPutsDoNotReadTheDatabase) }

func testPutsDoNotReadTheDatabase(t *testing.T, g testEngine) {
	o := g.options("s")
	o.CacheSlots = 4096
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	lookups := countLookups(t, s)
	index := uint64(0)
	apply := func(ops ...Op) Result {
		t.Helper()
		index++
		c := Command{ID: CommandID{Origin: 1, Incarnation: 1, Seq: index}, Floor: index, Txn: Txn{Success: ops}}
		r := mustApply(t, s, []Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}})[0]
		if r.Err != nil || r.Duplicate {
			t.Fatalf("the result is %+v, want no error and no duplicate", r)
		}
		return r
	}

	key := func(i int) []byte { return fmt.Appendf(nil, "key-%03d", i) }
	put := func(i int) Op { return Op{Put: &PutRequest{Key: key(i), Value: make([]byte, 100)}} }
	for i := range 500 {
		apply(put(i))
	}

	first := *lookups
	if first != 500 {
		t.Fatalf("the first puts of 500 keys read the database %d times, want once each", first)
	}

	// Change the keys in every way: overwrite, delete by range and by key, and create again. Neither that nor a flush
	// may cause another lookup.
	for i := range 500 {
		apply(put(i))
	}

	apply(Op{Delete: &DeleteRequest{Key: key(100), End: key(200)}})
	apply(Op{Delete: &DeleteRequest{Key: key(7)}})
	apply(put(7), put(300))
	apply(Op{Delete: &DeleteRequest{Key: key(300)}})
	apply(put(300))
	for i := 100; i < 200; i++ {
		apply(put(i))
	}

	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	for i := range 500 {
		apply(put(i))
	}

	if *lookups != first {
		t.Fatalf("later puts read the database %d times, want 0", *lookups-first)
	}

	// A key that was never deleted was put three times, by the three loops over all keys. Each deleted key (7, 100 to
	// 199, and 300) was created again at version 1, and was then put once more by the last loop.
	for i, version := range map[int]int64{
		0:   3,
		7:   2,
		100: 2,
		199: 2,
		200: 3,
		300: 2,
	} {
		r, err := s.Read(t.Context(), get(string(key(i))))
		if err != nil || r.Responses[0].Range.KVs[0].Version != version {
			t.Errorf("get %s = %s, %v; want version %d", key(i), show(&r), err, version)
		}
	}
}

// A large range deletion or lease revocation does not evict the keys that are in use from the cache.
func TestLargeRemovalKeepsTheCache(t *testing.T) {
	const lease = 1
	used := Command{Txn: Txn{Success: numberedPuts("used/", 10, nil)}}
	old := numberedPuts("old/", 5000, nil)
	for _, op := range old {
		op.Put.Lease = lease
	}

	removals := map[string]Command{
		"revoke": {Revoke: &Revocation{Leases: []int64{lease}}},
		"delete": {Txn: Txn{Success: []Op{{Delete: &DeleteRequest{Key: []byte("old/"), End: []byte("old0")}}}}},
	}

	for name, removal := range removals {
		s := mustOpen(t, t.TempDir(), Options{CacheSlots: 256})
		lookups := countLookups(t, s)
		applyCommands(t, s, Command{Grant: &Lease{ID: lease, TTL: 60}})
		applyCommands(t, s, Command{Txn: Txn{Success: old}})
		applyCommands(t, s, used)
		applyCommands(t, s, removal)

		before := *lookups
		applyCommands(t, s, used)
		if *lookups > before {
			t.Errorf("%s: later puts read the database %d times, want 0", name, *lookups-before)
		}
		mustClose(t, s)
	}
}
