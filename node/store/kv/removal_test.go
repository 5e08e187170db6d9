package kv

import (
	"errors"
	"fmt"
	"testing"

	"raftsman.dev/node/store/kv/memory"
)

// removalStore returns a store with the keys a0 to a9 on lease 7, b0 to b4 on lease 8, and c. One command may delete 10
// such keys.
func removalStore(t *testing.T) *Store {
	o := small(nil)
	o.Engine, o.RemovalBytes = memory.New(), 10*removalBytes(2)
	s := mustOpen(t, "s", o)
	t.Cleanup(func() { mustClose(t, s) })
	index := uint64(0)

	apply := func(c Command) {
		index++
		c.ID, c.Floor = CommandID{Origin: 1, Boot: 1, Seq: index}, index
		mustApply(t, s, []Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}})
	}

	put := func(key string, lease int64) {
		apply(Command{Txn: Txn{Success: []Op{{Put: &PutRequest{Key: []byte(key), Lease: lease}}}}})
	}
	apply(Command{Grant: &Lease{ID: 7, TTL: 60}})
	apply(Command{Grant: &Lease{ID: 8, TTL: 60}})
	for i := range 10 {
		put(fmt.Sprint("a", i), 7)
	}

	for i := range 5 {
		put(fmt.Sprint("b", i), 8)
	}

	put("c", 0)
	return s
}

// TestRemovalIsBounded: a request that deletes more keys than the limit is rejected before it is proposed.
func TestRemovalIsBounded(t *testing.T) {
	s := removalStore(t)
	del := func(key, end string) Op { return Op{Delete: &DeleteRequest{Key: []byte(key), End: []byte(end)}} }
	put := func(key string, lease int64) Op { return Op{Put: &PutRequest{Key: []byte(key), Lease: lease}} }
	for name, test := range map[string]struct {
		txn  Txn
		want *RemovalError
	}{
		"a range of ten":          {txn: Txn{Success: []Op{del("a", "b")}}},
		"ten, and one more":       {txn: Txn{Success: []Op{del("a", "b"), del("c", "d")}}, want: &RemovalError{}},
		"everything":              {txn: Txn{Success: []Op{del("\x00", "\x00")}}, want: &RemovalError{}},
		"in the branch not taken": {txn: Txn{Failure: []Op{del("a", "c")}}, want: &RemovalError{}},
		"ten in each branch":      {txn: Txn{Success: []Op{del("a", "b")}, Failure: []Op{del("a", "b")}}},
		"nested": {
			txn:  Txn{Success: []Op{del("b", "c"), {Txn: &Txn{Success: []Op{del("a", "b")}}}}},
			want: &RemovalError{},
		},
		"another key for a lease":     {txn: Txn{Success: []Op{put("b5", 8)}}},
		"an eleventh key for one":     {txn: Txn{Success: []Op{put("d", 7)}}, want: &RemovalError{Lease: 7}},
		"a key that the lease has":    {txn: Txn{Success: []Op{put("a3", 7)}}},
		"a lease that does not exist": {txn: Txn{Success: []Op{put("d", 9)}}},
	} {
		err := s.CheckRemoval(t.Context(), &test.txn)
		var got *RemovalError
		errors.As(err, &got)
		if (test.want == nil && err != nil) || (test.want != nil && (got == nil || *got != *test.want)) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
}

// TestRevocable: leases that expire together are revoked by several commands if they have many keys.
func TestRevocable(t *testing.T) {
	s := removalStore(t)
	for want, leases := range map[int][]int64{1: {7, 8}, 2: {8, 9, 7}, 3: {9, 10, 8}} {
		if got := s.RevocableCount(leases); got != want {
			t.Errorf("%d of the leases %v may go with one command, want %d", got, leases, want)
		}
	}
}
