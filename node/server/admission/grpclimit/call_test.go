package grpclimit

import (
	"context"
	"net"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// callPut sends a Put with gRPC's own client.
func (s *server) callPut(ctx context.Context, t *testing.T) error {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///test",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return s.listener.Dial() }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{})
	return err
}

// A call that CancelWith has canceled must not reach its client as "canceled". The client would not retry it, or would
// not learn that its write has succeeded.
func TestCanceledCallSendsItsResult(t *testing.T) {
	for _, want := range []codes.Code{codes.OK, codes.Unavailable} {
		withServer(t, func(t *testing.T, s *server) {
			s.onPut = func(ctx context.Context) error {
				other, cancel := context.WithCancel(context.Background())
				ctx, stop := CancelWith(ctx, other)
				defer stop()

				cancel()
				<-ctx.Done()
				return status.Error(want, "the handler's result")
			}

			if err := s.callPut(t.Context(), t); status.Code(err) != want {
				t.Errorf("Put: error = %v, want the code %v", err, want)
			}
		})
	}
}

func TestHeader(t *testing.T) {
	withServer(t, func(t *testing.T, s *server) {
		s.onPut = func(ctx context.Context) error {
			for key, want := range map[string][]string{"token": {"a", "b"}, "missing": nil} {
				if got := Header(ctx, key); !slices.Equal(got, want) {
					t.Errorf("Header(%q) = %q, want %q", key, got, want)
				}
			}
			return nil
		}

		ctx := metadata.AppendToOutgoingContext(t.Context(), "Token", "a", "token", "b")
		if err := s.callPut(ctx, t); err != nil {
			t.Fatal(err)
		}
	})
}
