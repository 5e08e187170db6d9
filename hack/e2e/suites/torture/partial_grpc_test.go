//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// connectPlain returns a gRPC client that uses its connected endpoints in turn, and knows nothing of etcd's errors.
// As in every gRPC library, a call that no server has begun to process still moves to another connection.
func (x *trial) connectPlain(endpoints []launch.Member) (*grpc.ClientConn, error) {
	var state resolver.State
	for _, m := range endpoints {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: m.Client})
	}
	addresses := manual.NewBuilderWithScheme("members")
	addresses.InitialState(state)

	conn, err := grpc.NewClient("members:///127.0.0.1",
		grpc.WithResolvers(addresses),
		grpc.WithTransportCredentials(x.group.Credentials),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithDisableRetry(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepAliveTime, Timeout: keepAliveTimeout}),
	)
	if err == nil {
		x.clients = append(x.clients, conn)
	}
	return conn, err
}

// openAt opens streams until round robin puts one on the member with an address. That stream ends with ctx.
func openAt[S grpc.ClientStream](
	ctx context.Context,
	address string,
	open func(context.Context, ...grpc.CallOption) (S, error),
) (call S, err error) {
	err = members.Wait{}.Until(ctx, func(context.Context) error {
		attempt, cancel := context.WithCancel(ctx)
		context.AfterFunc(ctx, cancel)

		if call, err = open(attempt); err != nil {
			return err
		}
		if p, ok := peer.FromContext(call.Context()); !ok || p.Addr.String() != address {
			cancel()
			return fmt.Errorf("no stream reaches %s", address)
		}
		return nil
	})
	return call, err
}

// plainWatch returns a watch that begins on member i.
func (x *trial) plainWatch(ctx context.Context, conn *grpc.ClientConn, i int) (watchFunc, error) {
	open := pb.NewWatchClient(conn).Watch
	call, err := openAt(ctx, x.group.Members[i].Client, open)

	return func(ctx context.Context, s *stream) (err error) {
		if call == nil {
			if call, err = open(ctx); err != nil {
				return err
			}
		}
		defer func() { call = nil }()

		_ = call.Send(watchRequest(s)) // Recv returns the cause of a failure
		for {
			response, err := call.Recv()
			if err != nil {
				return err
			}
			if response.Canceled {
				return errors.New("canceled: " + response.CancelReason)
			}
			s.recordEvents(response.Events)
		}
	}, err
}

// plainRenewals returns a function that renews a lease on a stream, which begins on member i.
func (x *trial) plainRenewals(
	ctx context.Context,
	conn *grpc.ClientConn,
	i int,
) (func(context.Context, int64) error, error) {
	open := pb.NewLeaseClient(conn).LeaseKeepAlive
	call, err := openAt(ctx, x.group.Members[i].Client, open)

	s := x.addStream(&stream{kind: plainGRPC})

	return func(ctx context.Context, id int64) (err error) {
		done := s.recordWait()
		defer done()

		if call == nil {
			call, err = open(ctx)
		}
		if err == nil {
			_ = call.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the cause of a failure
			_, err = call.Recv()
		}
		if err != nil {
			call = nil
			s.recordEnd()
		}
		return err
	}, err
}
