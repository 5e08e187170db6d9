package admission_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/nodetest"
)

// TestKeptValuesAreBounded: a transaction that keeps many large values is rejected, because every member would copy
// them at once.
func TestKeptValuesAreBounded(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	p := nodetest.StartProcess(t)
	kv := pb.NewKVClient(p.Dial())

	keep := nodetest.Ops(100, func(i int) *pb.RequestOp {
		nodetest.Put(t, kv, fmt.Sprint(i), strings.Repeat("x", 1<<20))
		return &pb.RequestOp{
			Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i), IgnoreValue: true}},
		}
	})

	_, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: keep})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "ignore_value") {
		t.Errorf("keep 100 values: %v", err)
	}
	if _, err := kv.Txn(nodetest.Context(t), &pb.TxnRequest{Success: keep[:4]}); err != nil {
		t.Errorf("keep 4 values: %v", err)
	}

	p.CheckPeakMemory()
}

// TestScansAreBounded: a writing transaction that would scan the same keys again and again is rejected, because no
// other write is applied meanwhile.
func TestScansAreBounded(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	for batch := range 400 {
		puts := nodetest.Ops(128, func(i int) *pb.RequestOp {
			return nodetest.OpPut(fmt.Sprintf("k/%d/%d", batch, i), "v")
		})
		if _, err := client.Txn(nodetest.Context(t), &pb.TxnRequest{Success: puts}); err != nil {
			t.Fatal(err)
		}
	}

	compares := &pb.TxnRequest{}
	for range 60 {
		compares.Compare = append(compares.Compare, &pb.Compare{
			Key:      []byte("k/"),
			RangeEnd: []byte("k0"),
			Result:   pb.Compare_GREATER,
		})
	}

	nested := nodetest.Ops(60, func(int) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: compares}}
	})
	write := nodetest.OpPut("a", "1")
	_, err := client.Txn(nodetest.Context(t), &pb.TxnRequest{Success: append(nested, write)})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "limit on its work") {
		t.Errorf("3600 scans: %v", err)
	}

	_, err = client.Txn(nodetest.Context(t), &pb.TxnRequest{
		Compare: compares.Compare[:2],
		Success: []*pb.RequestOp{write},
	})
	if err != nil {
		t.Errorf("2 scans: %v", err)
	}
}

// TestRangesAreBounded: a range that needs more than the request memory is rejected, and its memory is released.
// The same range succeeds as a stream.
func TestRangesAreBounded(t *testing.T) {
	cluster := nodetest.StartCluster(t, withRequestMemory(2<<20), "a")
	kv := cluster.KV("a")
	ctx := nodetest.Context(t)
	for i := range 100 {
		nodetest.Put(t, kv, fmt.Sprintf("k%03d", i), fmt.Sprintf("%020000d", i))
	}

	all := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	for range 3 {
		const want = "needs more than the 1.8 MiB of memory that this member allows for one: read fewer keys"
		_, err := kv.Range(ctx, all)
		if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), want) {
			t.Errorf("a range of 2 MB: %v", err)
		}
		r, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 30})
		if err != nil || len(r.Kvs) != 30 || r.Count != 100 {
			t.Errorf("a range of 600 kB: %v", err)
		}
	}

	stream, err := kv.RangeStream(ctx, all)
	nodetest.NoError(t, err)
	keys := 0
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		nodetest.NoError(t, err)
		keys += len(part.RangeResponse.Kvs)
	}

	if keys != 100 {
		t.Errorf("%d keys were streamed", keys)
	}
}
