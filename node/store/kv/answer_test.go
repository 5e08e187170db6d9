package kv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/hack/seeds"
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

// shifts reports whether a transaction may return old values that were not measured: keys beyond a limit, if it deletes
// keys before them, or keys that a filter excluded, if it writes them. The reserve for growth covers these cases too.
func (t *Txn) shifts() bool {
	deletes := false
	limits := false
	keeps := false
	filters := false
	var look func(*Txn)

	look = func(t *Txn) {
		for _, ops := range [][]Op{t.Success, t.Failure} {
			for _, op := range ops {
				deletes = deletes || op.Delete != nil
				limits = limits || (op.Range != nil && op.Range.Limit > 0)
				keeps = keeps || (op.Put != nil && op.Put.IgnoreValue)
				filters = filters || (op.Range != nil && op.Range.filtered())
				if op.Txn != nil {
					look(op.Txn)
				}
			}
		}
	}

	look(t)
	return (deletes && limits) || (keeps && filters)
}

// returnsSeveralKeys reports whether a response may contain more than one key.
func (t *Txn) returnsSeveralKeys() bool {
	keys := 0 // a range counts as two
	_ = t.addLarger(&keys, func(op *Op) error {
		if r := op.returnedRange(); r != nil {
			keys += 1 + min(len(r.End), 1)
		}
		return nil
	})
	return keys > 1
}

// TestReserveAnswer: the response to a random transaction is never larger than the size that was measured before.
func TestReserveAnswer(t *testing.T) {
	for _, seed := range seeds.Of(t, 6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			s := mustOpen(t, "s", small(vfs.NewMem()))
			g := newGenerator(seed)
			measured := 0
			defer mustClose(t, s)

			for i := uint64(1); i <= 1500; i++ {
				g.now, g.old = s.Revision(), s.Compacted()
				c := Command{ID: CommandID{Origin: 1, Boot: 1, Seq: i}, Floor: i, Txn: g.txn(0, false)}
				if i%3 != 0 {
					c.Txn = Txn{Success: []Op{{Put: &PutRequest{Key: g.key(), Value: g.value()}}}}
				}

				reserved := 0
				limit, err := s.ReserveAnswer(t.Context(), &c.Txn, func(n int) error { reserved += n; return nil })
				if err != nil || (limit == 0 && c.Txn.returnsSeveralKeys()) || (limit != 0 && limit < reserved) {
					t.Fatalf("entry %d: %d bytes reserved, %d billed: %v", i, limit, reserved, err)
				}

				e := Entry{Index: i, Term: 1, Command: c.AppendTo(nil)}
				if c.Txn.returnsSeveralKeys() && !c.Txn.shifts() {
					e.MaxAnswerBytes = max(1, reserved) // without the reserve for growth
					measured++
				}

				r := mustApply(t, s, []Entry{e})[0]
				if r.AnswerTooLarge || (e.MaxAnswerBytes > 0 && answerSize(&r) > e.MaxAnswerBytes) {
					t.Fatalf("entry %d: %d bytes billed are too few for %+v", i, reserved, c.Txn)
				}
			}

			if measured < 50 {
				t.Fatalf("only %d answers were measured", measured)
			}
		})
	}
}

// TestReserveAnswerStops: the measurement stops at the first error of reserve, and when the request is canceled.
func TestReserveAnswerStops(t *testing.T) {
	s := filled(t, small(vfs.NewMem()), 2000, 100)
	defer mustClose(t, s)

	txn := Txn{Success: []Op{putOf([]byte("a")), everything().Success[0]}}
	refused, reserved := errors.New("refused"), 0

	_, err := s.ReserveAnswer(t.Context(), &txn, func(n int) error {
		reserved += n
		if reserved > 1000 {
			return refused
		}
		return nil
	})
	if !errors.Is(err, refused) || reserved > 2000 {
		t.Errorf("refused with %v after %d bytes", err, reserved)
	}

	ctx, cancel := context.WithCancel(t.Context())
	keys := 0

	_, err = s.ReserveAnswer(ctx, &txn, func(int) error {
		keys++
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) || keys > 1000 {
		t.Errorf("the client is gone: %v after %d keys", err, keys)
	}
}

// TestMaxBatchBytes applies small entries that each keep a value of one megabyte. They must be split into several
// batches, with the same final state.
func TestMaxBatchBytes(t *testing.T) {
	const n = 100
	log := puts(1, 1, letter, string(bytes.Repeat([]byte("v"), 1<<20)))
	for i := uint64(2); i <= n; i++ {
		op := Op{Put: &PutRequest{Key: []byte(letter(1)), IgnoreValue: true, PrevKV: i%2 == 0}}
		c := Command{ID: CommandID{Origin: 1, Boot: 1, Seq: i}, Floor: i, Txn: Txn{Success: []Op{op}}}
		log = append(log, Entry{Index: i, Term: 1, Command: c.AppendTo(nil)})
	}

	a, b := mustOpen(t, "a", small(vfs.NewMem())), mustOpen(t, "b", small(vfs.NewMem()))
	defer mustClose(t, a)
	defer mustClose(t, b)

	for rest := log; len(rest) > 0; {
		got := mustApply(t, a, rest)
		if len(got) == 0 || len(got) > 2*maxBatchBytes>>20 {
			t.Fatalf("%d of %d entries in one batch", len(got), len(rest))
		}
		rest = rest[len(got):]
	}

	for i := range log {
		mustApply(t, b, log[i:i+1])
	}

	if x, y := hashOf(t, a), hashOf(t, b); x != y {
		t.Errorf("%s in full batches, %s one by one", x, y)
	}

	// The batch includes the membership change.
	c := Command{
		ID:    CommandID{Origin: 1, Boot: 1, Seq: n + 1},
		Floor: n + 1,
		Txn:   Txn{Success: []Op{{Put: &PutRequest{Key: []byte(letter(1)), IgnoreValue: true}}}},
	}

	rest := []Entry{{Index: n + 1, Term: 1, Command: c.AppendTo(nil)}}
	for i := uint64(n + 2); i <= 2*n; i++ {
		c.ID.Seq, c.Floor = i, i
		rest = append(rest, Entry{Index: i, Term: 1, Command: c.AppendTo(nil)})
	}

	const config = n + 40
	got, err := a.Apply(rest, config, []byte("members"))
	at := a.Applied()
	if err != nil || len(got) == len(rest) || at.Index < config || at.ConfigIndex != config ||
		string(at.Membership) != "members" {
		t.Errorf("%d of %d entries with a membership at %d: %+v, %v", len(got), len(rest), config, at, err)
	}
}
