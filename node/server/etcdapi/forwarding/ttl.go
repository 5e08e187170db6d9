package forwarding

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/intercept"
)

// This file has both ends of intercept.TimeToLiveStream. Its messages are those of etcd's unary LeaseTimeToLive.

// TimeToLive asks the leader at the other end of conn for a lease's TTL, without the keys.
func (l *Leader) TimeToLive(ctx context.Context, conn *grpc.ClientConn, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	f := l.NewForwarder()
	defer f.Close()

	request := &pb.LeaseTimeToLiveRequest{ID: id}
	response := &pb.LeaseTimeToLiveResponse{}
	err := f.use(ctx, conn, intercept.TimeToLiveStreamFullMethod, func(stream grpc.ClientStream) error {
		_ = stream.SendMsg(request) // a failure ends the stream, and RecvMsg then returns the reason
		return stream.RecvMsg(response)
	})

	switch {
	case err == nil:
		return response, nil
	case ctx.Err() != nil: // the stream reports a deadline as a cancellation
		return nil, status.FromContextError(ctx.Err()).Err()
	case status.Code(err) == codes.Unimplemented: // during an upgrade from 0.3
		return pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, request)
	}
	return nil, err
}

// TimeToLiveHandler returns the response to a LeaseTimeToLive request without keys.
type TimeToLiveHandler func(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error)

// RegisterTimeToLive registers the leader's end with the server for forwarded requests.
func RegisterTimeToLive(server grpc.ServiceRegistrar, self Member, handle TimeToLiveHandler) {
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: intercept.ForwardingService,
		HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{
			StreamName:    intercept.TimeToLiveStream,
			ClientStreams: true,
			ServerStreams: true,
			Handler:       func(_ any, stream grpc.ServerStream) error { return serveTimeToLive(stream, self, handle) },
		}},
	}, self)
}

// serveTimeToLive answers requests until one fails. It receives them on another goroutine, because an idle stream must
// not delay a member that is stopping.
func serveTimeToLive(stream grpc.ServerStream, self Member, handle TimeToLiveHandler) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)

	ids := make(chan int64)
	go func() { cancel(receiveLeaseIDs(ctx, stream, ids)) }()

	for {
		select {
		case id := <-ids:
			response, err := handle(ctx, id)
			if err != nil {
				return err
			}
			if err := stream.SendMsg(response); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-self.Stopping():
			return outcome.ErrStopped
		}
	}
}

func receiveLeaseIDs(ctx context.Context, stream grpc.ServerStream, ids chan<- int64) error {
	for {
		var request pb.LeaseTimeToLiveRequest
		if err := stream.RecvMsg(&request); err != nil {
			return err
		}

		select {
		case ids <- request.GetID():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
