package grpclimit

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"raftsman.dev/node/server/admission"
)

// TestUnreadResponsesStayCharged: many requests run at the same time, take a while to build their responses, and the
// responses are not read. Only as many requests get a response as there is room for.
func TestUnreadResponsesStayCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			limit    = 4 << 20
			value    = 64 << 10
			requests = 100
		)
		q := admission.New(limit)
		c := New(q)
		read := func(reserve func(bytes int) error) error { return reserve(value) }

		handle := func(ctx context.Context, _ any) (any, error) {
			if err := WithReservation(ctx, read); err != nil {
				return nil, err
			}
			<-time.After(admission.WaitTimeout / 10) // other requests wait for room in the meantime
			return &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Value: make([]byte, value)}}}, nil
		}

		var all sync.WaitGroup
		var mu sync.Mutex
		responses := 0
		for range requests {
			all.Go(func() {
				if r, _ := c.unary(t.Context(), &pb.RangeRequest{}, nil, handle); r != nil {
					mu.Lock()
					defer mu.Unlock()
					responses++
				}
			})
		}

		all.Wait()
		if maximum := limit / 2 / value; responses == 0 || responses > maximum {
			t.Errorf("%d requests were answered, there is room for %d", responses, maximum)
		}
		if used := q.Used(); used > limit/2 {
			t.Errorf("%d bytes are used, one account may have %d", used, limit/2)
		}
	})
}

// resetStream is a stream that drops its messages without an error, as gRPC does when a client has just reset the
// stream.
type resetStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s resetStream) Context() context.Context { return s.ctx }

func (s resetStream) SendMsg(m any) error {
	_, err := codec{traffic: &traffic{}}.Marshal(m)
	return err
}

// TestDroppedResponses: when a client cancels requests, gRPC silently drops the responses. The client stays connected
// nevertheless. A client that does not read a stream is disconnected.
func TestDroppedResponses(t *testing.T) {
	q := admission.New(4 << 20)
	c := New(q)
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()

	client, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	server, err := q.Listener(inner).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	stream := resetStream{ctx: peer.NewContext(t.Context(), &peer.Peer{Addr: server.RemoteAddr()})}
	send := func(_ any, s grpc.ServerStream) error { return s.SendMsg(&pb.WatchResponse{}) }
	for range 10 {
		r, err := c.unary(stream.ctx, &pb.RangeRequest{}, nil,
			func(context.Context, any) (any, error) { return &pb.RangeResponse{}, nil })
		if err := errors.Join(err, stream.SendMsg(r), c.stream(nil, stream, nil, send)); err != nil {
			t.Fatal(err)
		}
	}

	for range 3 {
		q.Sweep()
	}

	if q.Disconnected() != 0 {
		t.Error("a client was disconnected for answers that were dropped")
	}

	err = c.stream(nil, stream, nil, func(_ any, s grpc.ServerStream) error {
		err := send(nil, s)
		q.Sweep()
		q.Sweep()
		return err
	})
	if err != nil || q.Disconnected() != 1 {
		t.Errorf("%d clients were disconnected for a stream that is not read: %v", q.Disconnected(), err)
	}
}
