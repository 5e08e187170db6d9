package kv

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/store/kv/memory"
)

func TestCheckCost(t *testing.T) {
	o := small(nil)
	o.Engine = memory.New()
	var now time.Time // every scan takes a tenth of the limit
	o.Clock.Now = func() time.Time { now = now.Add(maxScanTime / 10); return now }
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)

	mustApply(t, s, puts(1, 4, letter, strings.Repeat("x", 3<<20))) // b to e
	keep := func(keys ...string) (ops []Op) {
		for _, key := range keys {
			ops = append(ops, Op{Put: &PutRequest{Key: []byte(key), IgnoreValue: true}})
		}
		return ops
	}

	compares := func(n int, target CompareTarget, end string) Txn {
		return Txn{Compares: slices.Repeat([]Compare{{Key: []byte("b"), End: []byte(end), Target: target}}, n)}
	}
	repeated := func(n int, op Op) Txn { return Txn{Failure: slices.Repeat([]Op{op}, n)} }
	nested, b := compares(12, CompareVersion, "z"), []byte("b")
	ownPuts := repeated(11, Op{Range: &RangeRequest{Key: b, End: []byte("z")}})
	ownPuts.Success = []Op{putOf(b)}

	for name, test := range map[string]struct {
		txn  Txn
		want error
	}{
		"two kept values":    {Txn{Success: keep("b", "c")}, nil},
		"two in each branch": {Txn{Success: keep("b", "c"), Failure: keep("d", "e")}, nil},
		"four kept values":   {Txn{Success: keep("b", "c", "d", "e")}, ErrKeepsTooMuch},
		"four, two of them nested": {
			Txn{Success: append(keep("b", "c"), Op{Txn: &Txn{Failure: keep("d", "e")}})},
			ErrKeepsTooMuch,
		},
		"the slowest does not count": {compares(11, CompareVersion, "z"), nil},
		"one more compare":           {compares(12, CompareVersion, "z"), ErrScansTooMuch},
		"nested compares":            {Txn{Success: []Op{{Txn: &nested}}}, ErrScansTooMuch},
		"compares of one version":    {compares(100, CompareVersion, ""), nil},
		"compares of one value":      {compares(12, CompareValue, ""), ErrScansTooMuch},
		"counts of one key": {
			repeated(12, Op{Range: &RangeRequest{Key: b, CountOnly: true}}),
			ErrScansTooMuch,
		},
		"reads of the past": {repeated(12, Op{Range: &RangeRequest{Key: b, Revision: 2}}), ErrScansTooMuch},
		"deletions of an empty range": {
			repeated(12, Op{Delete: &DeleteRequest{Key: []byte("x"), End: []byte("z")}}),
			ErrScansTooMuch,
		},
		"ranges over own puts": {ownPuts, ErrScansTooMuch},
	} {
		if err := s.CheckCost(t.Context(), &test.txn); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if empty := compares(2, CompareVersion, "a"); !errors.Is(s.CheckCost(ctx, &empty), context.Canceled) {
		t.Error("the check continues after the request has ended")
	}
}
