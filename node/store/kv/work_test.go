package kv

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/kv/engine"
	"raftsman.dev/node/store/kv/memory"
	"raftsman.dev/node/store/limit"
)

// workOf returns the work that is counted for a transaction, and its error.
func workOf(src source, t *Txn) (int, error) {
	p := planner{work: work{src: src, max: limit.DefaultWork, writing: true}}
	b, err := p.choose(t)
	if err == nil {
		err = p.check(&b)
	}
	return p.total, err
}

// TestWorkIsEqualOnAllMembers counts random transactions on two members. One commits every entry, purges at once and
// separates values. The other has long batches, purges nothing and separates no value.
func TestWorkIsEqualOnAllMembers(t *testing.T) {
	for _, seed := range seeds.Of(t, 4) {
		eager := mustOpen(t, "a", onDisk(memory.New()))
		lazy := mustOpen(t, "b", Options{
			Engine:                   memory.New(),
			ValueSeparationThreshold: 1 << 20,
			PieceBytes:               int(seed%2) * 5000, // with every other seed its batches write pieces
		})
		g := newGenerator(seed)
		counted := 0

		lazy.batch.begin()
		for index := uint64(1); index <= 1500; index++ {
			g.now, g.old = eager.Revision(), eager.Compacted()
			g.term, g.index = 1, index
			c := g.command()
			if index%10 == 0 { // a value that counts as several keys
				c = Command{ID: c.ID, Floor: c.Floor, Txn: Txn{Success: []Op{putOf(g.key())}}}
				c.Txn.Success[0].Put.Value = make([]byte, 3*bytesPerKey)
			}

			txn := g.txn(0, false)
			txn.Compares = slices.Repeat(txn.Compares, 2)
			txn.Success = slices.Repeat(txn.Success, 2)
			eager.batch.begin()
			want, wantErr := workOf(&eager.batch, &txn)
			got, err := workOf(&lazy.batch, &txn)
			if got != want || sentinel(err) != sentinel(wantErr) {
				t.Fatalf("seed %d, entry %d: %d, %v in a batch; %d, %v without", seed, index, got, err, want, wantErr)
			}
			counted += countTrue(want%seekWork != 0)

			applyToBoth(t, eager, lazy, Entry{Index: index, Term: 1, Command: c.AppendTo(nil)}, g.one(30))
		}

		if counted < 100 {
			t.Errorf("seed %d: keys were counted for only %d transactions", seed, counted)
		}
		wantLeaseCounts(t, eager)
		lazy.batch.end()
		mustClose(t, eager)
		mustClose(t, lazy)
	}
}

// applyToBoth commits an entry on eager and purges its history. It adds the entry to the open batch of lazy.
func applyToBoth(t *testing.T, eager, lazy *Store, e Entry, commitLazy bool) {
	t.Helper()
	mustApply(t, eager, []Entry{e})
	_, gcErr := eager.GC(1 << 20)

	lazy.batch.meta.Index, lazy.batch.meta.Term = e.Index, e.Term
	_, err := lazy.batch.command(&e)
	if commitLazy && err == nil {
		err = lazy.commitBatch(&lazy.batch)
		lazy.batch.begin()
		wantLeaseCounts(t, lazy)
	}
	if err := errors.Join(gcErr, err); err != nil {
		t.Fatal(err)
	}
}

// wantLeaseCounts compares the counts that a store has kept with those that it would read at a start.
func wantLeaseCounts(t *testing.T, s *Store) {
	t.Helper()
	want, err := readLeaseCounts(s.gen.db)
	got := s.leaseCounts
	if err != nil || got.all != want.all || !maps.Equal(got.byOwner, want.byOwner) || !maps.Equal(got.keys, want.keys) {
		t.Fatalf("counts of leases: %+v, want %+v; %v", got, want, err)
	}
}

// TestFirstPassIsFree: comparing, reading and deleting a range once each counts no key, so the range may have any size.
func TestFirstPassIsFree(t *testing.T) {
	s := newLimitStore(t)
	s.want(nil, commandOf(numberedPuts("p", 1000, nil)...))
	v := s.View()
	defer v.Close()

	txn := comparesOn("p", 1)
	txn.Success = []Op{rangeOn("p", 0), deleteOn("p")}
	if got, err := workOf(v, &txn); err != nil || got != 3*seekWork {
		t.Errorf("one pass of each kind: %d, %v", got, err)
	}

	txn = Txn{Success: []Op{deleteOn("p99"), deleteOn("p")}}
	if got, err := workOf(v, &txn); err != nil || got != seekWork+overlapWork+11 {
		t.Errorf("a second pass over 11 of the keys: %d, %v", got, err)
	}
}

// TestComparedValuesCount: values are compressed, so a small volume holds more than a write may compare.
func TestComparedValuesCount(t *testing.T) {
	s := newLimitStore(t)
	s.want(nil, commandOf(numberedPuts("p", 10, make([]byte, 100*bytesPerKey))...))
	v := s.View()
	defer v.Close()

	txn := comparesOn("p", 1)
	txn.Compares[0].Target = CompareValue
	if got, err := workOf(v, &txn); err != nil || got != seekWork+10*100 {
		t.Errorf("one pass over the values: %d, %v", got, err)
	}
}

// TestMissingKeyIsLookedUpOnce: reads of a missing key count as no work, although each lookup passes the removed
// versions of the key. So a write must not repeat the lookup.
func TestMissingKeyIsLookedUpOnce(t *testing.T) {
	w, s := &entryBuilder{}, mustOpen(t, "s", onDisk(memory.New()))
	defer mustClose(t, s)

	lookups := 0
	s.gen.db = finderCounter{s.gen.db, &lookups}
	differs := Compare{Key: []byte("gone"), Target: CompareValue}
	ops := slices.Repeat([]Op{{Txn: &Txn{Compares: []Compare{differs}}}, get("gone").Success[0]}, 50)
	must(t, mustApply(t, s, []Entry{w.entry(ops...)})[0].Err)

	if lookups != 1 {
		t.Errorf("%d lookups", lookups)
	}
}

// finderCounter counts the finders of a database.
type finderCounter struct {
	engine.DB
	finders *int
}

func (d finderCounter) NewFinder() (engine.Finder, error) {
	*d.finders++
	return d.DB.NewFinder()
}

// TestCoverage compares the repeated parts of random spans with a set of single keys.
func TestCoverage(t *testing.T) {
	const keys = 12
	rng := newGenerator(1).rng
	for range 500 {
		var c coverage
		var covered [keys + 1]bool
		for range 6 {
			s := span{lo: []byte{byte(rng.IntN(keys))}}
			if hi := rng.IntN(keys + 1); hi < keys {
				s.hi = []byte{byte(hi)}
			}

			repeated := c.add(s)
			for i := range covered {
				key := []byte{byte(i)}
				got := slices.ContainsFunc(repeated, func(part span) bool { return part.contains(key) })
				if got != (covered[i] && s.contains(key)) {
					t.Fatalf("key %d of %v: repeated are %v, covered were %v", i, s, repeated, covered)
				}
				covered[i] = covered[i] || s.contains(key)
			}
		}
	}
}

// TestKeysOfOneLease fills the last places of a lease. Its count is preset, because a million puts take too long.
func TestKeysOfOneLease(t *testing.T) {
	s := newLimitStore(t)
	s.want(nil, grantBy("", 1))
	s.leaseCounts.keys.add(1, limit.LeaseKeys-2)

	attach := func(key string) Op { return attachBy("", key, 1).Txn.Success[0] }
	s.want(limit.ErrLeaseKeys, commandOf(attach("a")), commandOf(attach("b"), attach("c")))
	s.want(limit.ErrLeaseKeys, commandOf(attach("b")), commandOf(attach("a")), commandOf(attach("c")))
	s.want(nil, commandOf(deleteOn("a")), commandOf(attach("c")))
}

// TestCensus: the error names every limit that the data exceeds, and none that it only reaches.
func TestCensus(t *testing.T) {
	var c Census
	c.AddKey(make([]byte, limit.KeyBytes))
	for range limit.LeaseKeys {
		c.AddAttached(7)
	}
	if err := c.Check(limit.DefaultLeases); err != nil {
		t.Fatal(err)
	}

	c.AddKey(make([]byte, limit.KeyBytes+1))
	c.AddAttached(7)
	err := c.Check(limit.DefaultLeases + 1)
	for _, want := range []error{limit.ErrKeyBytes, limit.ErrLeases, limit.ErrLeaseKeys} {
		if !errors.Is(err, want) {
			t.Errorf("%v is missing in: %v", want, err)
		}
	}
}

// TestLoaderRejectsLongKeys: an event that arrives during a migration cannot bring a key beyond the limit.
func TestLoaderRejectsLongKeys(t *testing.T) {
	empty := Contents{Revision: 1, Versions: func(func(KeyValue, error) bool) {}}
	l, err := newLimitStore(t).Load(empty, Applied{Index: 1, Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	key := fmt.Appendf(nil, "%*s", limit.KeyBytes+1, "")
	err = l.Replay(KeyValue{Key: key, CreateRevision: 2, ModRevision: 2, Version: 1})
	if !errors.Is(err, limit.ErrKeyBytes) {
		t.Errorf("got %v", err)
	}
}
