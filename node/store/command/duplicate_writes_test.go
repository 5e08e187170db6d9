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

// onSuccess, onFailure and branches return a nested transaction with an operation in one branch, or in both.
func onSuccess(op Op) Op { return Op{Txn: &Txn{Success: []Op{op}}} }

func onFailure(op Op) Op { return Op{Txn: &Txn{Failure: []Op{op}}} }

func branches(success, failure Op) Op {
	return Op{Txn: &Txn{Success: []Op{success}, Failure: []Op{failure}}}
}

// TestDuplicateWriteRules checks each of etcd's rules against writing a key twice in one transaction. A key may be put
// only once, and not be both put and deleted, unless the writes are in opposite branches. As a quirk, a nested put may
// be followed by a delete in a later nested transaction. CheckDuplicateWrites then reports that a put is deleted.
func TestDuplicateWriteRules(t *testing.T) {
	put := putOf([]byte("k"))
	del := deleteOf([]byte("k"))
	putOther := putOf([]byte("q"))
	deleteRange := Op{Delete: &DeleteRequest{Key: []byte("a"), End: []byte("z")}}
	deleteEmptyRange := Op{Delete: &DeleteRequest{Key: []byte("k"), End: []byte("a")}}

	for name, test := range map[string]struct {
		ops             []Op
		wantErr         error
		wantDeletesPuts bool
	}{
		"two puts":                       {ops: []Op{put, put}, wantErr: ErrDuplicateKey},
		"put, then delete":               {ops: []Op{put, del}, wantErr: ErrDuplicateKey},
		"put, then nested delete":        {ops: []Op{put, onSuccess(del)}, wantErr: ErrDuplicateKey},
		"nested put, then delete":        {ops: []Op{onSuccess(put), del}, wantErr: ErrDuplicateKey},
		"nested delete, then nested put": {ops: []Op{onSuccess(del), onSuccess(put)}, wantErr: ErrDuplicateKey},
		"a nested delete between two nested puts": {
			ops:     []Op{onSuccess(put), onSuccess(del), onSuccess(put)},
			wantErr: ErrDuplicateKey,
		},
		"puts in opposite branches of different transactions": {
			ops:     []Op{branches(putOther, put), onSuccess(put)},
			wantErr: ErrDuplicateKey,
		},

		"different keys":                       {ops: []Op{put, putOther, deleteOf([]byte("x"))}},
		"opposite branches of one transaction": {ops: []Op{branches(put, del), branches(putOther, putOther)}},
		"a range that ends before it starts":   {ops: []Op{put, deleteEmptyRange}},

		"nested put, then nested delete": {
			ops:             []Op{onSuccess(put), onSuccess(del)},
			wantDeletesPuts: true,
		},
		"nested put, then nested range delete": {
			ops:             []Op{onFailure(put), onFailure(deleteRange)},
			wantDeletesPuts: true,
		},
		"doubly nested put, then nested delete": {
			ops:             []Op{onSuccess(onSuccess(put)), onSuccess(del)},
			wantDeletesPuts: true,
		},
	} {
		deletesPuts, err := (&Txn{Success: test.ops}).CheckDuplicateWrites(t.Context())
		if !errors.Is(err, test.wantErr) {
			t.Errorf("%s: error = %v, want %v", name, err, test.wantErr)
		}
		if err == nil && deletesPuts != test.wantDeletesPuts {
			t.Errorf("%s: deletesPuts = %v, want %v", name, deletesPuts, test.wantDeletesPuts)
		}
	}
}

// wide returns a valid transaction of about n writes that is expensive to check. Its first nested transaction puts
// distinct keys in a scattered order, and the second deletes ranges that overlap those keys and each other. Both are
// divided into further nested transactions.
func wide(n int) Txn {
	const (
		perTxn  = 64
		scatter = 7919 // a prime, so multiplying by it permutes the numbers below n
	)

	var allPuts, allDeletes Txn
	for i := 0; i < n; i += 2 * perTxn {
		puts, deletes := &Txn{}, &Txn{}
		for j := range perTxn {
			key := fmt.Appendf(nil, "%08d", (i+j)*scatter%n*perTxn+j)
			puts.Success = append(puts.Success, putOf(key))
			deletes.Failure = append(deletes.Failure, Op{Delete: &DeleteRequest{Key: []byte("0"), End: key}})
		}

		allPuts.Success = append(allPuts.Success, Op{Txn: puts})
		allDeletes.Success = append(allDeletes.Success, Op{Txn: deletes})
	}
	return Txn{Success: []Op{{Txn: &allPuts}, {Txn: &allDeletes}}}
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
