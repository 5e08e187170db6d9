package grpclimit

import (
	"bytes"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// page returns a range response with values of the given sizes.
func page(sizes ...int) *pb.RangeResponse {
	r := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}, More: true, Count: 9}
	for i, size := range sizes {
		r.Kvs = append(r.Kvs, &mvccpb.KeyValue{
			Key:   []byte{byte(i)},
			Value: bytes.Repeat([]byte{byte(i)}, size),
			Lease: int64(i),
		})
	}
	return r
}

// TestEncodeInChunks checks encode, which writes a large message into buffers of about chunkBytes, and empties the
// message as it goes so that the data is not in memory twice. The value sizes lie around the chunk size, where buffers
// are most likely to be left half empty.
func TestEncodeInChunks(t *testing.T) {
	inTxn := func(ranges ...*pb.RangeResponse) *pb.TxnResponse {
		txn := &pb.TxnResponse{Succeeded: true}
		for _, r := range ranges {
			response := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r}}
			txn.Responses = append(txn.Responses, response)
		}
		return txn
	}

	for name, m := range map[string]proto.Message{
		"empty":       &pb.RangeResponse{},
		"small":       page(1, 2),
		"many":        page(slices.Repeat([]int{10}, 50_000)...),
		"half chunks": page(slices.Repeat([]int{chunkBytes/2 + 1}, 8)...),
		"mixed":       page(slices.Repeat([]int{0, chunkBytes + 1, 10, chunkBytes - 20}, 4)...),
		"deleted":     &pb.DeleteRangeResponse{PrevKvs: page(0, chunkBytes+1, 10, chunkBytes/2+1, chunkBytes-20).Kvs},
		"nested":      inTxn(page(1), page(chunkBytes, chunkBytes), page(), page(3*chunkBytes)),
		"only bytes":  &pb.SnapshotResponse{Header: &pb.ResponseHeader{Revision: 1}, Blob: make([]byte, chunkBytes)},
	} {
		want, size := proto.Clone(m), proto.Size(m)
		chunks, err := encode(m, size)
		if err != nil {
			t.Fatalf("encode %s: %v", name, err)
		}

		// The chunks must decode to the original message.
		got := m.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(chunks.Materialize(), got); err != nil {
			t.Errorf("%s: Unmarshal: error = %v, want nil", name, err)
		} else if !proto.Equal(got, want) {
			t.Errorf("%s: the decoded message differs from the original", name)
		}

		// Unused capacity is not charged to the client, so it must stay below an eighth.
		capacity := 0
		for _, chunk := range chunks {
			capacity += cap(chunk.ReadOnlyData())
		}
		if chunks.Len() != size {
			t.Errorf("%s: encoded length = %d, want %d", name, chunks.Len(), size)
		}
		if capacity > size+size/8 {
			t.Errorf("%s: total chunk capacity = %d, want at most %d", name, capacity, size+size/8)
		}
		// Of a large message, only a few scalar fields may remain.
		if size > 2*chunkBytes && proto.Size(m) > 100 {
			t.Errorf("%s: the original message still has %d bytes, want at most 100", name, proto.Size(m))
		}
	}
}

// TestLargeValuesAreNotCopied checks that large values become chunks of their own. Small values are copied, because a
// chunk for each would take too much uncharged memory.
func TestLargeValuesAreNotCopied(t *testing.T) {
	for size, wantShared := range map[int]bool{largeValueBytes / 2: false, largeValueBytes: true} {
		m := page(slices.Repeat([]int{size}, 500)...)
		// Any of the values would do. The message is large enough to be encoded in chunks.
		value := m.Kvs[7].Value
		chunks, err := encode(m, proto.Size(m))
		if err != nil {
			t.Fatal(err)
		}

		shared := slices.ContainsFunc(chunks, func(b mem.Buffer) bool { return &b.ReadOnlyData()[0] == &value[0] })
		if shared != wantShared {
			t.Errorf("value of %d bytes: sent without a copy = %v, want %v", size, shared, wantShared)
		}
	}
}
