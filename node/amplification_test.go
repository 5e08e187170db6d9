package node

import (
	"context"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These tests send small requests that would take far more memory or time than their size.

// TestKeptValuesAreBounded: a transaction that keeps many large values is rejected, because every member would copy them at once.
func TestKeptValuesAreBounded(t *testing.T) {
	p := memberProcess(t, "true")
	kv := pb.NewKVClient(p.dial(t))
	keep := repeat(100, func(i int) *pb.RequestOp {
		put(t, kv, fmt.Sprint(i), strings.Repeat("x", 1<<20))
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i), IgnoreValue: true}}}
	})
	if _, err := kv.Txn(testContext(t), &pb.TxnRequest{Success: keep}); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "ignore_value") {
		t.Errorf("keep 100 values: %v", err)
	}
	if _, err := kv.Txn(testContext(t), &pb.TxnRequest{Success: keep[:4]}); err != nil {
		t.Errorf("keep 4 values: %v", err)
	}
	p.checkPeakMemory(t)
}

// TestScansAreBounded: a writing transaction that would scan the same keys again and again is rejected, because no other write is
// applied meanwhile.
func TestScansAreBounded(t *testing.T) {
	_, c := single(t, nil)
	for batch := range 400 {
		puts := repeat(128, func(i int) *pb.RequestOp { return opPut(fmt.Sprintf("k/%d/%d", batch, i), "v") })
		if _, err := c.kv.Txn(testContext(t), &pb.TxnRequest{Success: puts}); err != nil {
			t.Fatal(err)
		}
	}
	compares := &pb.TxnRequest{}
	for range 60 {
		compares.Compare = append(compares.Compare, &pb.Compare{Key: []byte("k/"), RangeEnd: []byte("k0"), Result: pb.Compare_GREATER})
	}
	nested := repeat(60, func(int) *pb.RequestOp { return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: compares}} })
	write := opPut("a", "1")
	if _, err := c.kv.Txn(testContext(t), &pb.TxnRequest{Success: append(nested, write)}); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "scan") {
		t.Errorf("3600 scans: %v", err)
	}
	if _, err := c.kv.Txn(testContext(t), &pb.TxnRequest{Compare: compares.Compare[:2], Success: []*pb.RequestOp{write}}); err != nil {
		t.Errorf("2 scans: %v", err)
	}
}

// TestUnreadAnswersThatGrew: responses stay within the quota even if they are larger than when their memory was reserved.
func TestUnreadAnswersThatGrew(t *testing.T) {
	p := memberProcess(t, "true")
	kv := pb.NewKVClient(p.dial(t))
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("k")}}}
	unread := p.dial(t, grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16))
	for range 8 {
		put(t, kv, "k", "small")
		slowClient{"grow", pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)}, 1}.send(t, unread)
		slowClient{"read", pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: []*pb.RequestOp{opPut("a", ""), read}}, 300}.send(t, unread)
	}
	put(t, kv, "k", "small")
	p.checkPeakMemory(t)
}

// TestWatchersAreCharged: a watcher counts towards the quota even with a short key, until it ends for whatever reason.
func TestWatchersAreCharged(t *testing.T) {
	const quotaBytes = 16 << 20
	b, c := single(t, func(c *Config) { c.Limits.QuotaBytes = quotaBytes })
	put(t, c.kv, "k", "v")
	if _, err := c.kv.Compact(testContext(t), &pb.CompactionRequest{Revision: 2}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(testContext(t))
	defer cancel()
	w, err := pb.NewWatchClient(b.dial("a")).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	// create creates a watcher and returns the last of its first responses.
	create := func(r *pb.WatchCreateRequest, responses int) (last *pb.WatchResponse) {
		t.Helper()
		err := w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
		for i := 0; i < responses && err == nil && !last.GetCanceled(); i++ {
			last, err = w.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
		return last
	}
	for i := range 20 { // the member cancels these itself
		if r := create(&pb.WatchCreateRequest{Key: make([]byte, 1<<20), StartRevision: 1}, 2); r.CompactRevision != 2 {
			t.Fatalf("watcher %d at a compacted revision: %q", i, r.CancelReason)
		}
	}
	const measuredBytes = 400 // of one watcher
	for n := 0; !create(&pb.WatchCreateRequest{Key: []byte("k")}, 1).Canceled; n++ {
		if n*measuredBytes > quotaBytes/2 {
			t.Fatalf("%d watchers were created", n)
		}
	}
}
