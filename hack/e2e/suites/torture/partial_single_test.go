//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// startSingles starts the two kinds of client whose only endpoint is member i, and returns their lease holders. These
// clients cannot move, so they show what it costs when a member sends its clients away.
func (x *trial) startSingles(ctx context.Context, i int) ([]holder, error) {
	c, goErr := x.connect(x.group.URLs()[i : i+1])
	conn, plainErr := x.connectPlain(x.group.Members[i : i+1])
	if err := errors.Join(goErr, plainErr); err != nil {
		return nil, err
	}

	watch, err := x.plainWatch(ctx, conn, i)
	if err != nil {
		return nil, err
	}
	x.addWatch(ctx, oneShot, watch)
	x.addWatch(ctx, goSingle, goWatch(c))

	x.addCaller(ctx, oneShot, plainStubs(conn), 4*requestInterval)
	x.addCaller(ctx, goSingle, goStubs(c), 4*requestInterval)

	err = errors.Join(
		x.addWaiter(ctx, conn, fmt.Sprint("lock-m", i), callLock),
		x.addWaiter(ctx, conn, fmt.Sprint("election-m", i), callCampaign),
	)

	return []holder{x.goHolder(goSingle, c), x.oneShotHolder(conn)}, err
}

// oneShotHolder renews each lease on a stream of its own, and gives the lease up when that stream ends. The KeepAlive
// class of etcd-cpp-apiv3 does the same.
func (x *trial) oneShotHolder(conn *grpc.ClientConn) holder {
	client := pb.NewLeaseClient(conn)

	return func(ctx context.Context) error {
		lease, err := client.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(comparedTTL / time.Second)})
		if err != nil {
			return fmt.Errorf("grant a lease: %w", err)
		}

		call, err := client.LeaseKeepAlive(ctx)
		if err != nil {
			return fmt.Errorf("open a renewal stream: %w", err)
		}

		s := x.addStream(&stream{kind: oneShot})
		renewals := make(chan *clientv3.LeaseKeepAliveResponse)
		x.addLease(heldLease{
			id:       clientv3.LeaseID(lease.ID),
			renewals: renewals,
			kind:     oneShot,
		})

		x.work.Go(func() {
			defer close(renewals)

			err := renewUntilFailure(ctx, call, lease.ID, s)
			x.events.add("%s: the renewal stream of %x has ended: %v", oneShot, lease.ID, err)
			s.recordEnd()
		})
		return nil
	}
}

func renewUntilFailure(ctx context.Context, call pb.Lease_LeaseKeepAliveClient, id int64, s *stream) error {
	for range ticks(ctx, renewalInterval) {
		done := s.recordWait()
		_ = call.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the cause of a failure
		_, err := call.Recv()
		done()

		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
