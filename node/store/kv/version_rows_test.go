package kv

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/mvcc"
)

// The store keeps key counts only for the newest revision. It counts the keys of a past revision by reading the events
// since then. If there are more than fewEvents, it caches the count, and derives the counts of later pages from it by
// scanning the keys in between. Most tests here measure the cost of such reads in iterator steps.

// Copies of the thresholds in mvcc/count_past.go at which a count at a past revision changes its strategy.
const (
	fewEvents = 256
	pageKeys  = 1 << 14
)

// openCounted opens a store that counts the steps of its iterators.
func openCounted(t *testing.T) *Store {
	t.Helper()
	o := memoryOptions(memory.New())
	o.Engine = rowCounter{o.Engine, &atomic.Int64{}}
	return mustOpen(t, "s", o)
}

// readCounted reads a range from a store that openCounted has opened, and also returns the number of iterator steps.
func readCounted(t *testing.T, s *Store, r *RangeRequest) (res *RangeResult, steps int) {
	t.Helper()
	rows := s.opts.Engine.(rowCounter).rows
	rows.Store(0)

	result, err := s.Read(t.Context(), Txn{Success: []Op{{Range: r}}})
	must(t, err)
	return result.Responses[0].Range, int(rows.Load())
}

// The cost of reading a key at a past revision does not depend on how often the key was written since.
func TestPastReadOfOneKey(t *testing.T) {
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)
	for i := range 500 {
		mustApply(t, s, []Entry{w.put("a", fmt.Sprint(i))})
	}

	res, steps := readCounted(t, s, &RangeRequest{Key: []byte("a"), End: []byte("b"), Revision: 2})
	if got := string(res.KVs[0].Value); got != "0" {
		t.Errorf("value at revision 2 = %q, want \"0\"", got)
	}
	if steps > 5 {
		t.Errorf("the read took %d steps, want at most 5", steps)
	}
}

// In a paginated list at a past revision, every page has the right count, and each page after the first costs only
// about as much as its keys. Two interleaved lists at the same revision do not disturb each other.
func TestPastPages(t *testing.T) {
	const keys, page = 600, 20
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, keys))
	at := s.Revision()
	// Change every key after that revision, which makes more than fewEvents events.
	var changes []Entry
	for i := range keys / 2 {
		changes = append(changes, w.entry(putOf(numbered(2*i)), deleteOf(numbered(2*i+1))))
	}
	mustApply(t, s, changes)

	// The two lists start at the middle and at the first key. read is how many keys each has read so far.
	for read := 0; read < keys/2; read += page {
		for _, first := range []int{keys/2 + read, read} {
			r := &RangeRequest{Key: numbered(first), End: []byte{0}, Limit: page, Revision: at}
			res, steps := readCounted(t, s, r)
			if res.Count != int64(keys-first) || len(res.KVs) != page {
				t.Fatalf("from key %d: %d keys, count %d; want %d, %d",
					first, len(res.KVs), res.Count, page, keys-first)
			}
			if read > 0 && steps > 5*page {
				t.Fatalf("the page from key %d took %d steps, want at most %d", first, steps, 5*page)
			}
		}
	}
}

// The first page of a list at a past revision does not seek to each key that has been deleted since. A page of a small
// range does not read the events of all these deletions either.
func TestFirstPageBeforeDeletions(t *testing.T) {
	const keys = 2000
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, keys))
	at := s.Revision()
	for i := 0; i < keys; i += 10 {
		mustApply(t, s, []Entry{w.entry(Op{Delete: &DeleteRequest{Key: numbered(i), End: numbered(i + 10)}})})
	}

	// The table maps the number of keys in the range to the allowed steps. Neither bound allows a step for each deleted
	// key.
	for end, maxSteps := range map[int]int{keys: keys / 4, 5: keys / 20} {
		res, steps := readCounted(t, s, &RangeRequest{Key: numbered(0), End: numbered(end), Limit: 1, Revision: at})
		if res.Count != int64(end) || steps > maxSteps {
			t.Errorf("%d keys are counted in %d steps, want %d in at most %d", res.Count, steps, end, maxSteps)
		}
	}
}

// Cached counts of past revisions give correct results for a range without a start key, and for a range that starts
// after its end.
func TestPastCountsOfOddRanges(t *testing.T) {
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)

	mustApply(t, s, w.keys(0, 30))
	at := s.Revision()
	mustApply(t, s, []Entry{w.entry(numberedPuts("later", 2*fewEvents, nil)...)})

	// The first read caches its count, and the later reads use it.
	for _, test := range []struct {
		first []byte
		want  int64
	}{{nil, 10}, {nil, 10}, {numbered(20), 0}, {numbered(5), 5}} {
		res, _ := readCounted(t, s, &RangeRequest{Key: test.first, End: numbered(10), CountOnly: true, Revision: at})
		if res.Count != test.want {
			t.Errorf("from %q on: %d keys, want %d", test.first, res.Count, test.want)
		}
	}
}

// A read stops when its context is canceled, even if it finds no key.
func TestEmptyReadsStopWhenCanceled(t *testing.T) {
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)
	mustApply(t, s, w.keys(0, 10))

	ended, cancel := context.WithCancel(t.Context())
	cancel()

	for name, r := range map[string]*RangeRequest{
		"a missing key":         {Key: []byte("missing")},
		"a range of later keys": {Key: []byte{0}, End: []byte{0}, Revision: 1},
	} {
		v := s.View().Within(ended, Budget{})
		_, err := v.readRange(r, Budget{})
		mustClose(t, v)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v, want context.Canceled", name, err)
		}
	}
}

// A cached count of a past revision is used only for ranges with the same revision and the same end.
func TestPastCountsAreKeptApart(t *testing.T) {
	w, s := &entryBuilder{}, openCounted(t)
	defer mustClose(t, s)
	// Key i is created at revision i+2, so revision at has the first at-1 keys.
	mustApply(t, s, w.keys(0, 2*fewEvents))

	for _, at := range []Revision{21, 11} {
		for _, end := range []int{30, 15, 5} {
			r := &RangeRequest{Key: numbered(0), End: numbered(end), CountOnly: true, Revision: at}
			res, _ := readCounted(t, s, r)
			if want := int64(min(int(at)-1, end)); res.Count != want {
				t.Errorf("up to key %d at revision %d: %d keys, want %d", end, at, res.Count, want)
			}
		}
	}
}

// With long keys, a GC step reaches its byte limit before it has visited the requested number of events. The history
// blocks of the remaining events must stay, or the versions that they replaced would never be removed.
func TestPurgeOfLongKeys(t *testing.T) {
	const keys = 100
	onEachEngine(t, func(t *testing.T, g testEngine) {
		w, s := &entryBuilder{}, mustOpen(t, "s", g.options("s"))
		defer mustClose(t, s)

		// A zero byte takes two bytes in a row's key, so the rows of one revision exceed mvcc.MaxPurgeBytes.
		zeros := string(make([]byte, 8000))
		create := numberedPuts(zeros, keys, nil)
		mustApply(t, s, []Entry{w.entry(create...)})
		mustApply(t, s, []Entry{w.entry(deleteRangeOf("\x00", "\x01"))})
		mustApply(t, s, []Entry{w.entry(create...)})
		mustApply(t, s, []Entry{w.entry(create...)})
		mustApply(t, s, []Entry{w.put("z", "1"), w.compact(6)})

		_, err := s.GC(1 << 20)
		must(t, err)

		rows := 0
		must(t, engine.EachRowOfKind(s.gen.db, "versions", mvcc.KindVersion, func(_, _ []byte) error {
			rows++
			return nil
		}))
		if rows != keys+1 {
			t.Errorf("%d version rows are left, want %d, one per key", rows, keys+1)
		}
	})
}

// To count at a past revision, a page does not scan all keys since an earlier page if there are fewer events to read.
func TestDistantPastPage(t *testing.T) {
	const keys = 2 * pageKeys
	w, s := &entryBuilder{}, openCounted(t)
	for from := 0; from < keys; from += 1024 {
		mustApply(t, s, w.keys(from, from+1024))
	}
	at := s.Revision()
	mustApply(t, s, w.keys(keys, keys+2*fewEvents))

	// The first page caches its count. The last page is about twice pageKeys keys further on, so its scan must give up
	// halfway, and read the events instead.
	readCounted(t, s, &RangeRequest{Key: numbered(0), End: []byte{0}, Revision: at, Limit: 1})
	res, steps := readCounted(t, s, &RangeRequest{Key: numbered(keys - 10), End: []byte{0}, Revision: at, Limit: 1})
	if res.Count != 10 || steps > keys*3/4 {
		t.Errorf("%d keys are counted in %d steps, want 10 in little more than %d", res.Count, steps, pageKeys)
	}
}
