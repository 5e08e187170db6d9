package kv

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// answerSize returns the total size of a result's keys and values.
func answerSize(r *Result) (n int) {
	for _, op := range r.Responses {
		var all []KeyValue
		switch {
		case op.Range != nil:
			all = op.Range.KVs
		case op.Put != nil && op.Put.Prev != nil:
			all = []KeyValue{*op.Put.Prev}
		case op.Delete != nil:
			all = op.Delete.Prev
		case op.Txn != nil:
			n += answerSize(op.Txn)
		}
		for _, kv := range all {
			n += len(kv.Key) + len(kv.Value)
		}
	}
	return n
}

// A range in the branch that a transaction does not take counts towards neither its work limit nor its response limit.
func TestBranchNotTakenIsFree(t *testing.T) {
	s := newTestStore(t)
	s.wantLastError(nil, commandOf(numberedPuts("p", 100, make([]byte, 10_000))...))

	// The success branch is a put, which fits in the smallest limits. The failure branch reads 1 MB.
	c := withLimits(Limits{Work: 1, ResponseBytes: 1}, putOf([]byte("x")))
	c.Txn.Failure = readAllKeys().Success
	s.wantLastError(nil, c)

	// The compare (version of x equals 0) fails now that x exists, so the range is executed.
	c.Limits.Work = 1000
	c.Txn.Compares = []Compare{{Key: []byte("x")}}
	s.wantLastError(limit.ErrResponseBytes, c)
}

// A range needs memory only for the keys that it returns, both in a read and in a logged transaction. The store has 100
// large values and, as its last key, a small one. Each case gives the most memory that its range may need.
func TestRangesHoldOnlyTheirResult(t *testing.T) {
	// keyBytes is a generous allowance for one key and its metadata.
	const valueBytes, keyBytes = 10_000, 300
	s := newTestStore(t)
	s.wantLastError(nil, commandOf(numberedPuts("p", 100, make([]byte, valueBytes))...), commandOf(putOf([]byte("pz"))))

	for name, test := range map[string]struct {
		RangeRequest
		bytes int
	}{
		"the last key, which is small": {
			RangeRequest{Limit: 1, Order: SortDescend},
			// While it sorts, a range counts up to LargeValueBytes of a value that it may still drop.
			command.LargeValueBytes + keyBytes,
		},
		"the first key": {RangeRequest{Limit: 1, Order: SortAscend}, valueBytes + keyBytes},
		"a filter":      {RangeRequest{Limit: 1, MinMod: 2}, valueBytes + keyBytes},
		"the past": {
			RangeRequest{Limit: 1, Order: SortDescend, Revision: 2},
			valueBytes + keyBytes,
		},
		"keys only": {RangeRequest{Limit: 2, MaxCreate: 2, KeysOnly: true}, 2 * keyBytes},
		"a count":   {RangeRequest{MinMod: 2, CountOnly: true}, 1},
		"the oldest keys": {
			RangeRequest{Limit: 3, Order: SortAscend, Target: SortByCreate},
			4 * valueBytes,
		},
		"the largest value": {
			RangeRequest{Limit: 1, Order: SortDescend, Target: SortByValue},
			2 * valueBytes,
		},
	} {
		test.Key, test.End = []byte("p"), []byte("q")
		c := withLimits(Limits{ResponseBytes: test.bytes}, Op{Range: &test.RangeRequest})

		// The read must reserve at least its result and at most the case's bytes. The logged transaction has these
		// bytes as its response limit, and must not be rejected.
		reserved := 0
		res, err := s.ReadWithin(t.Context(), c.Txn, Budget{Reserve: func(bytes int) error {
			reserved += bytes
			return nil
		}})
		if err := errors.Join(err, s.apply(c)[0]); err != nil {
			t.Errorf("%s: error = %v, want nil", name, err)
		}
		if least := answerSize(&res); reserved < least || reserved > test.bytes {
			t.Errorf("%s: reserved %d bytes, want %d to %d", name, reserved, least, test.bytes)
		}
	}
}

// A long read calls Budget.Step from time to time, so that its caller can pause or stop it. Every kind of long read
// does so, and stops at Step's error. A short read does not call it.
func TestLongReadsTakeSteps(t *testing.T) {
	s := newTestStore(t)
	// Each of the prefixes p, large and gone takes more than one step to read. The keys of p have a lease.
	leased := numberedPuts("p", 2*mvcc.StepWork, nil)
	for _, op := range leased {
		op.Put.Lease = 1
	}
	s.wantLastError(nil, grantBy("", 1), commandOf(leased...),
		commandOf(numberedPuts("large", 2, make([]byte, 1<<20))...))
	s.wantLastError(nil, commandOf(numberedPuts("gone", 2*mvcc.StepWork, nil)...), commandOf(deletePrefix("gone")))
	v := s.View()
	defer v.Close()

	ctx, errStopped := t.Context(), errors.New("stopped by the budget")
	b := Budget{Step: func() error { return errStopped }}
	read := func(ops ...Op) error {
		_, err := s.ReadWithin(ctx, Txn{Success: ops}, b)
		return err
	}
	// A short read succeeds, although every Step would fail.
	must(t, read(rangeOn("p99", 0)))

	_, hashErr := s.HashKeys(ctx, 0, b)
	for name, err := range map[string]error{
		"all keys":     read(readAllKeys().Success...),
		"past count":   read(rangeOn("p", 2)),
		"deleted keys": read(Op{Range: &RangeRequest{Key: []byte("gone"), End: []byte("h"), Revision: 2}}),
		"values":       read(rangeOn("large", 0)),
		"compare":      read(Op{Txn: new(comparesOn("p", 1))}),
		"hash":         hashErr,
		"stream":       v.Stream(ctx, readAllKeys().Success[0].Range, 1<<20, b, func(Chunk) error { return nil }),
		"keys":         v.EachKey(ctx, nil, nil, b, func([]byte, Revision) {}),
		"lease":        v.Within(ctx, b).LeaseKeys(1, func([]byte) bool { return true }),
	} {
		if !errors.Is(err, errStopped) {
			t.Errorf("%s: error = %v, want %v", name, err, errStopped)
		}
	}
}

// largeValueEntry returns an entry that puts a value of 1 MiB.
func largeValueEntry(w *entryBuilder) Entry {
	return w.put("large", string(bytes.Repeat([]byte("v"), 1<<20)))
}

// rewriteEntry returns a small entry that makes the store write the value of largeValueEntry again.
func rewriteEntry(w *entryBuilder, prevKV bool) Entry {
	return w.entry(Op{Put: &PutRequest{Key: []byte("large"), IgnoreValue: true, PrevKV: prevKV}})
}

// Small entries that each rewrite an existing value of 1 MiB (IgnoreValue) are split into several batches. The final
// state is the same as when they are applied one by one.
func TestMaxBatchBytes(t *testing.T) {
	const (
		entries = 100
		// Each entry takes at least 1 MiB, and a batch may have up to twice maxBatchBytes.
		maxPerBatch = 2 * maxBatchBytes >> 20
	)

	w := &entryBuilder{}
	log := []Entry{largeValueEntry(w)}
	for index := 2; index <= entries; index++ {
		log = append(log, rewriteEntry(w, index%2 == 0))
	}

	// Apply returns the results of one batch, which may cover only some of the entries.
	batched := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, batched)
	for rest := log; len(rest) > 0; {
		got := mustApply(t, batched, rest)
		if len(got) == 0 || len(got) > maxPerBatch {
			t.Fatalf("applied %d of %d entries in one batch, want 1 to %d", len(got), len(rest), maxPerBatch)
		}
		rest = rest[len(got):]
	}

	oneByOne := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, oneByOne)
	for i := range log {
		mustApply(t, oneByOne, log[i:i+1])
	}

	if got, want := hashOf(t, batched), hashOf(t, oneByOne); got != want {
		t.Errorf("hash after full batches = %s, want %s as after single entries", got, want)
	}
}

// A batch saves the membership that is passed to Apply. Even a full batch must therefore continue until it has applied
// the entry that changed the membership.
func TestFullBatchIncludesMembershipChange(t *testing.T) {
	w, s := &entryBuilder{}, mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, []Entry{largeValueEntry(w)})

	var log []Entry
	for range 100 {
		log = append(log, rewriteEntry(w, false))
	}
	configIndex := log[39].Index // after 40 MiB, far beyond maxBatchBytes

	got, err := s.Apply(log, configIndex, []byte("members"))
	must(t, err)
	if len(got) == len(log) {
		t.Errorf("applied all %d entries in one batch, want the batch to end early", len(log))
	}

	at := s.Applied()
	if at.Index < configIndex {
		t.Errorf("Index = %d, want at least %d", at.Index, configIndex)
	}
	if at.ConfigIndex != configIndex || string(at.Membership) != "members" {
		t.Errorf("membership = %q at index %d, want \"members\" at %d", at.Membership, at.ConfigIndex, configIndex)
	}
}
