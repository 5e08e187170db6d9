package kv

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/kv/memory"
)

func TestCheckCost(t *testing.T) {
	o := small(nil)
	o.Engine, o.RemovalBytes = memory.New(), 3<<20*keptFactor
	s := mustOpen(t, "s", o)
	defer mustClose(t, s)
	mustApply(t, s, puts(1, 4, letter, strings.Repeat("x", 1<<20))) // b to e
	keep := func(keys ...string) (ops []Op) {
		for _, key := range keys {
			ops = append(ops, Op{Put: &PutRequest{Key: []byte(key), IgnoreValue: true}})
		}
		return ops
	}
	compares := func(n int, target CompareTarget, end string) Txn {
		return Txn{Compares: slices.Repeat([]Compare{{Key: []byte("b"), End: []byte(end), Target: target}}, n)}
	}
	ranges := func(n int, r RangeRequest) Txn { return Txn{Failure: slices.Repeat([]Op{{Range: &r}}, n)} }
	nested := compares(300, CompareValue, "z")
	for name, test := range map[string]struct {
		txn  Txn
		want error
	}{
		"two kept values":             {Txn{Success: keep("b", "c")}, nil},
		"two in each branch":          {Txn{Success: keep("b", "c"), Failure: keep("d", "e")}, nil},
		"four kept values":            {Txn{Success: keep("b", "c", "d", "e")}, ErrKeepsTooMuch},
		"four, two of them nested":    {Txn{Success: append(keep("b", "c"), Op{Txn: &Txn{Failure: keep("d", "e")}})}, ErrKeepsTooMuch},
		"many compares of versions":   {compares(300, CompareVersion, "z"), nil},
		"many compares of values":     {compares(300, CompareValue, "z"), ErrScansTooMuch},
		"nested compares":             {Txn{Success: []Op{{Txn: &nested}}}, ErrScansTooMuch},
		"many compares of one value":  {compares(1100, CompareValue, ""), ErrScansTooMuch},
		"the largest does not count":  {compares(1+maxScanned/1025, CompareValue, ""), nil},
		"ranges that return nothing":  {ranges(300, RangeRequest{Key: []byte("b"), End: []byte("z"), MinMod: 99}), ErrScansTooMuch},
		"counts of one key":           {ranges(1100, RangeRequest{Key: []byte("b"), CountOnly: true}), ErrScansTooMuch},
		"ranges at a future revision": {ranges(300, RangeRequest{Key: []byte("b"), End: []byte("z"), Revision: 99}), nil},
	} {
		if err := s.CheckCost(t.Context(), &test.txn); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}
