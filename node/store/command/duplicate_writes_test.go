package command

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"
)

func putOf(key []byte) Op { return Op{Put: &PutRequest{Key: key}} }

func deleteOf(key []byte) Op { return Op{Delete: &DeleteRequest{Key: key}} }

func cpuTime(t *testing.T) int64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return usage.Utime.Nano() + usage.Stime.Nano()
}

// inner returns a nested transaction with the given branches.
func inner(then, otherwise []Op) Op { return Op{Txn: &Txn{Success: then, Failure: otherwise}} }

// TestDuplicateWriteRules checks each of etcd's rules against writing a key twice in one transaction. A key may be put
// only once, and not be both put and deleted, unless the writes are in opposite branches. As a quirk, a nested put may
// be followed by a delete in a later nested transaction.
func TestDuplicateWriteRules(t *testing.T) {
	// p puts the key k, d deletes it, and all deletes a range that includes it. q puts another key.
	p, q := putOf([]byte("k")), putOf([]byte("q"))
	d := deleteOf([]byte("k"))
	all := Op{Delete: &DeleteRequest{Key: []byte("a"), End: []byte("z")}}
	for name, x := range map[string]struct {
		ops      []Op
		ok, both bool // ok: the transaction is accepted; both: it puts a key and then deletes it
	}{
		"two puts":                  {ops: []Op{p, p}},
		"a put, its delete":         {ops: []Op{p, d}},
		"other keys":                {ops: []Op{p, q, deleteOf([]byte("x"))}, ok: true},
		"a put, a nested delete":    {ops: []Op{p, inner([]Op{d}, nil)}},
		"a nested put, a delete":    {ops: []Op{inner([]Op{p}, nil), d}},
		"nested put, nested delete": {ops: []Op{inner([]Op{p}, nil), inner([]Op{d}, nil)}, ok: true, both: true},
		"nested put, nested range":  {ops: []Op{inner(nil, []Op{p}), inner(nil, []Op{all})}, ok: true, both: true},
		"nested delete, nested put": {ops: []Op{inner([]Op{d}, nil), inner([]Op{p}, nil)}},
		"either branch":             {ops: []Op{inner([]Op{p}, []Op{d}), inner([]Op{q}, []Op{q})}, ok: true},
		"either branch, then again": {ops: []Op{inner([]Op{q}, []Op{p}), inner([]Op{p}, nil)}},
		"put, delete, put":          {ops: []Op{inner([]Op{p}, nil), inner([]Op{d}, nil), inner([]Op{p}, nil)}},
		"deeper put, nested delete": {
			ops:  []Op{inner([]Op{inner([]Op{p}, nil)}, nil), inner([]Op{d}, nil)},
			ok:   true,
			both: true,
		},
		"an empty range before itself": {
			ops: []Op{p, {Delete: &DeleteRequest{Key: []byte("k"), End: []byte("a")}}},
			ok:  true,
		},
	} {
		both, err := (&Txn{Success: x.ops}).CheckDuplicateWrites(t.Context())
		switch {
		case !x.ok && !errors.Is(err, ErrDuplicateKey):
			t.Errorf("%s: error = %v, want ErrDuplicateKey", name, err)
		case x.ok && err != nil:
			t.Errorf("%s: error = %v, want nil", name, err)
		case x.ok && both != x.both:
			t.Errorf("%s: deletesPuts = %v, want %v", name, both, x.both)
		}
	}
}

// wide returns a valid transaction of n writes that is expensive to check. Its first nested transaction puts distinct
// keys in a scattered order, and the second deletes ranges that overlap those keys and each other.
func wide(n int) Txn {
	const each = 64
	var t Txn
	for i := 0; i < n; i += 2 * each {
		puts, deletes := &Txn{}, &Txn{}
		for j := range each {
			key := fmt.Appendf(nil, "%08d", (i+j)*7919%n*each+j)
			puts.Success = append(puts.Success, Op{Put: &PutRequest{Key: key}})
			deletes.Failure = append(deletes.Failure, Op{Delete: &DeleteRequest{Key: []byte("0"), End: key}})
		}
		t.Success = append(t.Success, Op{Txn: puts})
		t.Failure = append(t.Failure, Op{Txn: deletes})
	}

	return Txn{Success: []Op{{Txn: &Txn{Success: t.Success}}, {Txn: &Txn{Success: t.Failure}}}}
}

// The check stops when the client's request is canceled.
func TestCheckWritesCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	x := wide(1000)
	if err := x.CheckWrites(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("CheckWrites: error = %v, want context.Canceled", err)
	}
}

// Checking ten times as many writes takes far less than a hundred times as long.
func TestCheckWritesIsNotQuadratic(t *testing.T) {
	took := func(n int) time.Duration {
		x, best := wide(n), time.Hour
		for range 5 {
			begin := cpuTime(t)
			if err := x.CheckWrites(t.Context()); err != nil {
				t.Fatal(err)
			}
			best = min(best, time.Duration(cpuTime(t)-begin))
		}
		return best
	}
	if small, large := took(8000), took(80_000); large > 40*max(small, time.Millisecond) {
		t.Errorf("8,000 writes took %v and 80,000 took %v, want at most 40 times as long", small, large)
	}
}

// BenchmarkCheckWrites checks 55,000 writes, which a request of 1.5 MiB can hold.
func BenchmarkCheckWrites(b *testing.B) {
	x := wide(55_000)
	for b.Loop() {
		if err := x.CheckWrites(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
