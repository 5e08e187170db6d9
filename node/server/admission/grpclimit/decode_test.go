package grpclimit

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

// sendThroughLimiter sends a request to a new gRPC server that has limit bytes of request memory. method is "unary" or
// "stream". It returns an error unless the handler receives the request unchanged.
func sendThroughLimiter(t *testing.T, limit int64, method string, request proto.Message) error {
	compare := func(_ context.Context, got any) (any, error) {
		if !proto.Equal(got.(proto.Message), request) {
			return nil, errors.New("the handler received another request")
		}
		return &emptypb.Empty{}, nil
	}

	got := request.ProtoReflect().New().Interface()
	unary := func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		if err := decode(got); err != nil {
			return nil, err
		}
		return compare(ctx, got)
	}

	stream := func(_ any, s grpc.ServerStream) error {
		if err := s.RecvMsg(got); err != nil {
			return err
		}
		_, err := compare(s.Context(), got)
		return errors.Join(err, s.SendMsg(&emptypb.Empty{}))
	}

	s := newServer(limit)
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "test",
		Methods:     []grpc.MethodDesc{{MethodName: "unary", Handler: unary}},
		Streams: []grpc.StreamDesc{
			{StreamName: "stream", Handler: stream, ClientStreams: true, ServerStreams: true},
		},
	}, nil)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	go func() { _ = s.Serve(s.cfg.Controller.Listener(l, asUser)) }()
	defer s.Stop()

	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	return conn.Invoke(t.Context(), "/test/"+method, request, &emptypb.Empty{})
}

// TestDecodedSizeIsCharged sends requests that fit in the small memory while encoded, but not once decoded. They must
// be rejected with the small memory and accepted with the large memory. Each request grows in a different way: by many
// messages, by the decoder's stack, or by many list elements.
func TestDecodedSizeIsCharged(t *testing.T) {
	const small, large = 2 << 20, 64 << 20

	// A protobuf tag is the field number, shifted by three bits, and the wire type. TxnRequest has no field 9.
	const startGroup, endGroup = 9<<3 | 3, 9<<3 | 4
	groups := append(bytes.Repeat([]byte{startGroup}, 5000), bytes.Repeat([]byte{endGroup}, 5000)...)

	nest := func(r *pb.TxnRequest, depth int) *pb.TxnRequest {
		for range depth {
			r = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
		}
		return r
	}

	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("key")}}}
	for _, method := range []string{"unary", "stream"} {
		for name, request := range map[string]proto.Message{
			"compares":    &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{}}, 20_000)},
			"nested puts": nest(&pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{put}, 55_000)}, 2),
			"depth":       nest(&pb.TxnRequest{}, 2000),
			"groups":      rawTxn(groups),
			"strings":     &pb.MemberAddRequest{PeerURLs: make([]string, 100_000)},
			"numbers":     &pb.WatchCreateRequest{Filters: make([]pb.WatchCreateRequest_FilterType, 500_000)},
		} {
			err := sendThroughLimiter(t, small, method, request)
			if !strings.Contains(status.Convert(err).Message(), "memory") {
				t.Errorf("%s, %s, small memory: error = %v, want a rejection for lack of memory", method, name, err)
			}
			if err := sendThroughLimiter(t, large, method, request); err != nil {
				t.Errorf("%s, %s, large memory: error = %v, want nil", method, name, err)
			}
		}
	}
}

// rawTxn returns a transaction that is sent as exactly the given bytes.
func rawTxn(encoded []byte) proto.Message {
	r := &pb.TxnRequest{}
	r.ProtoReflect().SetUnknown(encoded)
	return r
}

// emptyCompares returns the encoding of a transaction with n empty compares. Each is the tag of field 1 and the
// length 0.
func emptyCompares(n int) []byte { return bytes.Repeat([]byte{1<<3 | 2, 0}, n) }

// TestValuesAreNotChargedAsMessages checks that a value is opaque. As a transaction, the same bytes would not fit in
// the memory.
func TestValuesAreNotChargedAsMessages(t *testing.T) {
	for _, method := range []string{"unary", "stream"} {
		if err := sendThroughLimiter(t, 2<<20, method, &pb.PutRequest{Value: emptyCompares(20_000)}); err != nil {
			t.Errorf("%s, value that looks like nested messages: error = %v, want nil", method, err)
		}
	}
}

// TestTruncatedRequestIsRejected checks that a request that ends in the middle of a field gets the same code as in
// plain gRPC.
func TestTruncatedRequestIsRejected(t *testing.T) {
	encoded := emptyCompares(501)
	truncated := rawTxn(encoded[:len(encoded)-1])

	for _, method := range []string{"unary", "stream"} {
		if err := sendThroughLimiter(t, 64<<20, method, truncated); status.Code(err) != codes.Internal {
			t.Errorf("%s, truncated request: error = %v, want code Internal", method, err)
		}
	}
}
