package wire

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
)

// pairs returns mostly a few pairs, and sometimes enough to fill several buffers.
func (r randomFields) pairs() (all []kv.KeyValue) {
	for range r.IntN(1 << r.IntN(9)) {
		all = append(all, r.version())
	}
	return all
}

// txn returns the result of a transaction with all kinds of operations, nested up to the given depth.
func (r randomFields) txn(depth int) *kv.Result {
	res := &kv.Result{Revision: kv.Revision(r.number()), Succeeded: r.flag()}
	for range r.IntN(5) {
		var op kv.OpResult
		switch r.IntN(4 + min(depth, 1)) {
		case 0:
			op.Range = &kv.RangeResult{KVs: r.pairs(), Count: r.number(), More: r.flag()}
		case 1:
			op.Put = &kv.PutResult{}
		case 2:
			op.Put = &kv.PutResult{Prev: new(r.version())}
		case 3:
			op.Delete = &kv.DeleteResult{Deleted: r.number(), Prev: r.pairs()}
		default:
			op.Txn = r.txn(depth - 1)
		}
		res.Responses = append(res.Responses, op)
	}
	return res
}

func generatedPairs(all []kv.KeyValue) (out []*mvccpb.KeyValue) {
	for i := range all {
		out = append(out, ToKeyValue(&all[i]))
	}
	return out
}

// fillPairs adds the pairs of res to m, as the reference for the hand-written encoder.
func fillPairs(m *pb.TxnResponse, res *kv.Result) {
	for i, op := range res.Responses {
		out := m.GetResponses()[i]
		switch {
		case op.Range != nil:
			out.GetResponseRange().Kvs = generatedPairs(op.Range.KVs)
		case op.Put != nil:
			out.GetResponsePut().PrevKv = ToKeyValue(op.Put.Prev)
		case op.Delete != nil:
			out.GetResponseDeleteRange().PrevKvs = generatedPairs(op.Delete.Prev)
		default:
			fillPairs(out.GetResponseTxn(), op.Txn)
		}
	}
}

func mustEncode(t *testing.T, r *Response) mem.BufferSlice {
	t.Helper()
	chunks, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return chunks
}

// checkEncoding checks that r decodes to want, and is as large as the library's encoding of want.
func checkEncoding(t *testing.T, r *Response, want proto.Message) {
	t.Helper()
	encoded := mustEncode(t, r).Materialize()
	got := want.ProtoReflect().New().Interface()
	if err := proto.Unmarshal(encoded, got); err != nil {
		t.Fatalf("Unmarshal: %v", err)
	}

	if !proto.Equal(got, want) {
		t.Fatalf("decoded response:\n got %.500v\nwant %.500v", got, want)
	}
	if size := proto.Size(want); len(encoded) != size || r.size != size {
		t.Fatalf("encoded size = %d and predicted size = %d, want %d", len(encoded), r.size, size)
	}
}

// Transactions contain the responses of all other unary methods, so this test covers those too.
func TestKVEncoding(t *testing.T) {
	rng := randomFields{rand.New(rand.NewPCG(1, 2))}
	for range 300 {
		res := rng.txn(3)
		h := &pb.ResponseHeader{Revision: rng.number()}
		want := ToTxn(res, h)
		fillPairs(want, res)
		checkEncoding(t, NewResponse(ToTxn(res, h), kv.OpResult{Txn: res}), want)
	}
}

func TestRangeStreamEncoding(t *testing.T) {
	rng := randomFields{rand.New(rand.NewPCG(1, 2))}
	for range 100 {
		pairs, count := rng.pairs(), rng.number()
		want := &pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: generatedPairs(pairs), Count: count}}
		checkEncoding(t, NewStreamResponse(&pb.RangeResponse{Count: count}, pairs), want)
	}
}

// pageOf returns a range result of 2,000 pairs with the given sizes.
func pageOf(keyBytes, valueBytes int) kv.OpResult {
	page := &kv.RangeResult{}
	for range 2000 {
		pair := kv.KeyValue{Key: make([]byte, keyBytes), Value: make([]byte, valueBytes), ModRevision: 2}
		page.KVs = append(page.KVs, pair)
	}
	return kv.OpResult{Range: page}
}

func TestLargeValuesAreNotCopied(t *testing.T) {
	for size, wantShared := range map[int]bool{sharedValueBytes - 1: false, sharedValueBytes: true} {
		page := pageOf(10, size)
		value := page.Range.KVs[7].Value
		chunks := mustEncode(t, NewResponse(&pb.RangeResponse{}, page))

		shared := slices.ContainsFunc(chunks, func(b mem.Buffer) bool { return &b.ReadOnlyData()[0] == &value[0] })
		if shared != wantShared {
			t.Errorf("value of %d bytes: sent without a copy = %v, want %v", size, shared, wantShared)
		}
	}
}

// The charge for a response covers the values that it shares, and nearly all that the encoder allocates. The encoder
// releases the pairs, so that they and their encoding are not in memory at the same time.
func TestEncodingIsCharged(t *testing.T) {
	for _, c := range []struct{ keyBytes, valueBytes, sharedBytes int }{
		{10, 0, 0},
		{10, sharedValueBytes - 1, 0},
		{10, sharedValueBytes, sharedValueBytes},
		{8 << 10, sharedValueBytes - 1, 0},
		{8 << 10, 10_000, 10_000},
	} {
		page := pageOf(c.keyBytes, c.valueBytes)
		r := NewResponse(&pb.RangeResponse{}, page)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		mustEncode(t, r)
		runtime.ReadMemStats(&after)

		held := int(after.TotalAlloc-before.TotalAlloc) + c.sharedBytes*len(page.Range.KVs)
		if charged := r.MemoryBytes(); held > charged+charged/16+4096 {
			t.Errorf("%+v: the encoding holds %d bytes, want about the charged %d", c, held, charged)
		}
		if slices.ContainsFunc(page.Range.KVs, func(v kv.KeyValue) bool { return v.Key != nil }) {
			t.Errorf("%+v: the result still has its pairs after Encode", c)
		}
	}
}
