package grpclimit

import (
	"bytes"
	"context"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/store/turn"
)

type pipeListener struct{ net.Listener }

func (pipeListener) Accept() (net.Conn, error) {
	server, _ := net.Pipe()
	return server, nil
}

func asUser(net.Conn) admission.Identity { return admission.Identity{Rank: admission.RankUser} }

// connect returns a new quota, and the context of a request on its only connection.
func connect(t *testing.T, limit int64) (*admission.Quota, context.Context) {
	t.Helper()
	q := admission.New(limit, 1)
	c, err := q.Listener(pipeListener{}, asUser).Accept()
	if err != nil {
		t.Fatal(err)
	}
	return q, peer.NewContext(t.Context(), &peer.Peer{Addr: c.RemoteAddr()})
}

// page returns a response with values of the given sizes.
func page(sizes ...int) *pb.RangeResponse {
	r := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 7}, More: true, Count: 9}
	for i, size := range sizes {
		r.Kvs = append(r.Kvs, &mvccpb.KeyValue{Key: []byte{byte(i)}, Value: bytes.Repeat([]byte{byte(i)}, size)})
	}
	return r
}

// TestUnreadResponsesStayCharged: many requests run at the same time, take a while to build their responses, and the
// responses are not read. Only as many requests get a response as there is room for.
func TestUnreadResponsesStayCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, value = 4 << 20, 64 << 10
		q, ctx := connect(t, limit)
		handle := func(ctx context.Context, _ any) (any, error) {
			if err := Reserve(ctx, value); err != nil {
				return nil, err
			}
			<-time.After(time.Second) // other requests wait for room in the meantime
			return page(value), nil
		}

		var all sync.WaitGroup
		var responses atomic.Int64
		for range 100 {
			all.Go(func() {
				if r, _ := (limiter{}).interceptUnary(ctx, &pb.RangeRequest{}, nil, handle); r != nil {
					responses.Add(1)
				}
			})
		}

		all.Wait()
		if n := responses.Load(); n == 0 || n > limit/value || q.Used() > limit {
			t.Errorf("%d requests were answered, and %d bytes are used", n, q.Used())
		}
	})
}

// TestChargeEndsWithResponse: the charge ends when gRPC frees a response, and also when it silently drops one.
func TestChargeEndsWithResponse(t *testing.T) {
	for _, freed := range []bool{true, false} {
		q, ctx := connect(t, 4<<20)
		handle := func(context.Context, any) (any, error) { return page(1 << 20), nil }
		response, err := limiter{}.interceptUnary(ctx, &pb.RangeRequest{}, nil, handle)
		if err != nil {
			t.Fatal(err)
		}

		data, err := newCodec(nil, &Traffic{}).Marshal(response)
		runtime.GC()
		if err != nil || q.Used() < 1<<20 {
			t.Fatalf("%d bytes are charged for an unsent response: %v", q.Used(), err)
		}
		runtime.KeepAlive(data)
		if freed {
			data.Free()
		}

		deadline := time.Now().Add(10 * time.Second)
		for !freed && q.Used() > admission.ConnectionBytes && time.Now().Before(deadline) {
			runtime.GC()
		}
		if q.Used() != admission.ConnectionBytes {
			t.Errorf("freed %v: %d bytes stay charged", freed, q.Used()-admission.ConnectionBytes)
		}
	}
}

// TestEncode: a message decodes to what it was, takes little more than its size, and no longer holds its large parts.
func TestEncode(t *testing.T) {
	inTxn := func(ranges ...*pb.RangeResponse) *pb.TxnResponse {
		txn := &pb.TxnResponse{Succeeded: true}
		for _, r := range ranges {
			response := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r}}
			txn.Responses = append(txn.Responses, response)
		}
		return txn
	}

	encoded := page(1)
	encoded.ProtoReflect().SetUnknown(protowire.AppendBytes([]byte{9<<3 | 2}, make([]byte, 3*pieceBytes)))

	for name, m := range map[string]proto.Message{
		"encoded":     encoded,
		"empty":       &pb.RangeResponse{},
		"small":       page(1, 2),
		"many":        page(slices.Repeat([]int{10}, 50_000)...),
		"half pieces": page(slices.Repeat([]int{pieceBytes/2 + 1}, 8)...),
		"mixed":       page(slices.Repeat([]int{0, pieceBytes + 1, 10, pieceBytes - 20}, 4)...),
		"nested":      inTxn(page(1), page(pieceBytes, pieceBytes), page(), page(3*pieceBytes)),
		"only bytes":  &pb.SnapshotResponse{Header: &pb.ResponseHeader{Revision: 1}, Blob: make([]byte, pieceBytes)},
	} {
		want, size := proto.Clone(m), proto.Size(m)
		pieces, err := encode(m, size)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		got := m.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(pieces.Materialize(), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: the decoded message differs: %v", name, err)
		}

		capacity := 0
		for _, piece := range pieces {
			capacity += cap(piece.ReadOnlyData())
		}
		if pieces.Len() != size || capacity > size+size/8 {
			t.Errorf("%s: %d bytes are encoded as %d, in buffers of %d", name, size, pieces.Len(), capacity)
		}
		if size > 2*pieceBytes && proto.Size(m) > 100 {
			t.Errorf("%s: the message still has %d bytes", name, proto.Size(m))
		}
	}
}

// largeMessages is a stream that receives messages as deferringCodec leaves large ones.
type largeMessages struct {
	grpc.ServerStream
	ctx     context.Context
	encoded []byte
}

func (s largeMessages) Context() context.Context { return s.ctx }

func (s largeMessages) RecvMsg(m any) error {
	m.(proto.Message).ProtoReflect().SetUnknown(s.encoded)
	return nil
}

// TestLargeMessageIsCharged: it is decoded in a turn of its user. It holds its memory while it waits for that, and then
// until the next message or the end of the handler.
func TestLargeMessageIsCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, ctx := connect(t, 4<<20)
		ctx = turn.NewContext(ctx, Account(ctx).Turns())
		release := make(chan struct{})
		for range 1000 { // more than there are processors
			go func() {
				_ = turn.Run(ctx, func() error {
					<-release
					return nil
				})
			}()
		}
		synctest.Wait()

		encoded, _ := proto.Marshal(&pb.PutRequest{Value: make([]byte, 1<<20)})
		stream := &chargedStream{ServerStream: largeMessages{ctx: ctx, encoded: encoded}, payer: payerOf(ctx)}
		var got pb.PutRequest
		done := make(chan error, 1)
		go func() { done <- stream.RecvMsg(&got) }()

		synctest.Wait()
		if len(done) > 0 || q.Used() < 1<<20 {
			t.Errorf("decoded without a turn: %v; %d bytes are charged", len(done) > 0, q.Used())
		}

		close(release)
		if err := <-done; err != nil || len(got.Value) != 1<<20 || q.Used() < 1<<20 {
			t.Errorf("%d bytes are decoded, %d are charged: %v", len(got.Value), q.Used(), err)
		}

		if err := stream.RecvMsg(&got); err != nil || q.Used() > 2<<20 {
			t.Errorf("%d bytes are charged for the second message: %v", q.Used(), err)
		}

		stream.end()
		if err := stream.RecvMsg(&got); err != nil || q.Used() != admission.ConnectionBytes {
			t.Errorf("%d bytes stay charged after the end of the handler: %v", q.Used(), err)
		}
	})
}
