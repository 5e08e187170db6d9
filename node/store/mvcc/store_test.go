package mvcc

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest/errtest"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
)

var must = errtest.Must

func numbered(i int) []byte { return fmt.Appendf(nil, "key-%06d", i) }

// testStore is a store in memory, whose snapshots need not be closed.
type testStore struct {
	*Store
	t     *testing.T
	state State
	moves int // steps of snapshot iterators from one key to the next
	// onMove, if set, is called before each of these steps, with the row that the iterator leaves.
	onMove func(row []byte)
}

func newTestStore(t *testing.T, regionKeys int) *testStore {
	db, err := memory.New().Open(1, false, func(error) {})
	must(t, err)

	s := &testStore{t: t, state: NewState()}
	s.Store, _, err = Open(countedDB{db, s}, s.state, Options{
		CacheSlots:               16,
		RegionKeys:               regionKeys,
		RangeCacheBytes:          1 << 20,
		ValueSeparationThreshold: 6,
		PartialBatchBytes:        1 << 30,
		Hash:                     memory.Hash,
		MayAppend:                func() bool { return true },
		MakeRoom:                 func(int) error { return nil },
	})
	must(t, err)
	return s
}

// reopen simulates a restart, which discards the caches.
func (s *testStore) reopen() {
	var err error
	s.Store, _, err = Open(s.db, s.state, s.opts)
	must(s.t, err)
}

func (s *testStore) view() *View { return new(s.newest.View()) }

// write puts the keys at one revision, or deletes them if the value is empty.
func (s *testStore) write(value string, keys ...[]byte) {
	s.commit(func(b *Batch) { s.add(b, value, keys) })
}

// commit commits the writes that fill adds to a batch.
func (s *testStore) commit(fill func(*Batch)) {
	b := s.Begin(&s.state)
	defer b.End()

	fill(b)
	_, err := b.Commit(func(*engine.Writer) {})
	must(s.t, err)
}

// add is like write, but only adds the revision to a batch.
func (s *testStore) add(b *Batch, value string, keys [][]byte) {
	at := s.state.Revision + 1
	for _, key := range keys {
		before, err := b.Newest(key)
		must(s.t, err)

		kv := KeyValue{Key: key, ModRevision: at}
		switch {
		case value != "":
			kv.Value = []byte(value)
			kv.Version = before.Version + 1
			kv.CreateRevision = cmp.Or(before.CreateRevision, at)
			b.Separate(&kv, nil)
		case before.Version == 0:
			continue
		default:
			must(s.t, b.BeforeDeletion(key))
		}
		b.Write(kv, before)
	}
}

// compact compacts at the given revision, and runs garbage collection to completion.
func (s *testStore) compact(at Revision) {
	s.state.Compacted = at
	s.state.Purged = at - 1
	for !s.state.IsPurged(at - 1) {
		_, err := s.Purge(&s.state, 100, func(*engine.Writer) error { return nil })
		must(s.t, err)
	}
}

// countedDB wraps a database to count the steps of its snapshots' iterators.
type countedDB struct {
	engine.DB
	s *testStore
}

type countedSnapshot struct {
	engine.Snapshot
	s *testStore
}

type countedIterator struct {
	engine.Iterator
	s *testStore
}

func (d countedDB) NewSnapshot() engine.Snapshot { return countedSnapshot{d.DB.NewSnapshot(), d.s} }

func (s countedSnapshot) NewIter(lo, hi []byte) (engine.Iterator, error) {
	it, err := s.Snapshot.NewIter(lo, hi)
	return countedIterator{it, s.s}, err
}

func (i countedIterator) NextPrefix() bool {
	i.s.moves++
	if i.s.onMove != nil {
		i.s.onMove(i.Key())
	}
	return i.Iterator.NextPrefix()
}

// Garbage collection leaves the rows that the example in the package doc shows. In the expected strings, "h3" is the
// history block of revision 3, "a@6" is the version of key a at revision 6, and "v2" is the row with the large value of
// revision 2.
//
// A compaction at revision r keeps the history blocks from r on. Of each key, it keeps the later versions, and the
// version that is current at r, unless that version is a deletion from before r.
func TestExampleOfGC(t *testing.T) {
	s := newTestStore(t, 4)
	a, b := []byte("a"), []byte("b")
	// These writes create the revisions 2 to 6. Revision 5 deletes b.
	s.write("large value", a)
	s.write("x", b)
	s.write("y", a)
	s.write("", b)
	s.write("z", a)

	// These are the rows after compactions at 3, 4, 5 and 6.
	for i, want := range []string{
		"h3 h4 h5 h6 a@6 a@4 a@2 b@5 b@3 v2",
		"h4 h5 h6 a@6 a@4 b@5 b@3",
		"h5 h6 a@6 a@4 b@5",
		"h6 a@6",
	} {
		s.compact(Revision(3 + i))

		var rows []string
		must(t, engine.EachRow(s.db.NewIter, "all", nil, nil, func(row, _ []byte) error {
			switch row[0] {
			case KindHistory, KindValue:
				// The row key is the kind followed by a big-endian revision of 8 bytes, so row[8] is the revision's low
				// byte.
				rows = append(rows, fmt.Sprintf("%c%d", row[0], row[8]))
			case KindVersion:
				at, _ := RevisionOf(row)
				rows = append(rows, fmt.Sprintf("%s@%d", KeyOf(row), at))
			}
			return nil
		}))
		if got := strings.Join(rows, " "); got != want {
			t.Errorf("the rows after a compaction at %d are %s, want %s", 3+i, got, want)
		}
	}
}

// CheckInvariants detects a missing version row, value row, history block or region row.
func TestInvariantsFindMissingRows(t *testing.T) {
	for name, row := range map[string][]byte{
		"the version of a live key":       VersionRow(nil, numbered(1), 2),
		"the large value of a live key":   ValueRow(nil, 2, numbered(1)),
		"the history block of a deletion": rowHistory(eventPosition{revision: 3}),
		"the key counts of a region":      append([]byte{KindRegion}, numbered(4)...),
	} {
		s := newTestStore(t, 4)
		// Revision 2 puts 20 keys, and revision 3 deletes one. With 4 keys per region, a region begins at key 4.
		s.write("large value", keysOf(0, 20)...)
		s.write("", numbered(0))
		must(t, s.view().CheckInvariants())

		_, err := s.Begin(&s.state).Commit(func(rows *engine.Writer) { rows.Delete(row) })
		must(t, err)
		if err := s.view().CheckInvariants(); !errors.Is(err, ErrInvariant) {
			t.Errorf("without %s: CheckInvariants() = %v, want %v", name, err, ErrInvariant)
		}
	}
}
