package forwarding

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/node/server/etcdapi/forwarding/forwardingtest"
	"raftsman.dev/node/store/auth"
)

// slowLeader takes as many milliseconds for a request as the lease's ID, and returns the ID as the TTL.
func slowLeader(ctx context.Context, id int64) (*pb.LeaseTimeToLiveResponse, error) {
	select {
	case <-time.After(time.Duration(id) * time.Millisecond):
		return &pb.LeaseTimeToLiveResponse{TTL: id}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func expectTTL(t *testing.T, l *Leader, conn *grpc.ClientConn, id int64) {
	t.Helper()
	if r, err := l.TimeToLive(t.Context(), conn, id); r.GetTTL() != id || err != nil {
		t.Errorf("TimeToLive(%d) = %v, %v; want the TTL %d", id, r, err, id)
	}
}

// Requests share a stream, but never with a renewal, and not after a request whose response is still to come.
func TestTimeToLiveReusesItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := grpc.NewServer()
		RegisterTimeToLive(server, forwardingtest.NewFollower(""), slowLeader)
		pb.RegisterLeaseServer(server, &numberingLeader{})
		conn := serveInMemory(t, server)
		l := NewLeader(nil)

		expectTTL(t, l, conn, 1)
		expectStream(t, &l.streams, conn, auth.Caller{}, 1)
		expectTTL(t, l, conn, 2)
		if open := l.streams.open.Load(); open != 2 {
			t.Errorf("%d streams are open, want one for TTLs and one for renewals", open)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if _, err := l.TimeToLive(ctx, conn, 20); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("TimeToLive after its deadline: error = %v, want DeadlineExceeded", err)
		}
		expectTTL(t, l, conn, 3)
	})
}

func TestIdleTimeToLiveStreamDoesNotDelayAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := forwardingtest.NewFollower("")
		leader.Stop = make(chan struct{})
		server := grpc.NewServer()
		RegisterTimeToLive(server, leader, slowLeader)
		expectTTL(t, NewLeader(nil), serveInMemory(t, server), 1)

		began := time.Now()
		close(leader.Stop)
		server.GracefulStop()
		if took := time.Since(began); took >= idleStreamTimeout {
			t.Errorf("the server took %v to stop, want less than %v", took, idleStreamTimeout)
		}
	})
}

// unaryLeader has only etcd's method, like release 0.3.
type unaryLeader struct{ pb.UnimplementedLeaseServer }

func (unaryLeader) LeaseTimeToLive(
	ctx context.Context,
	r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	return slowLeader(ctx, r.GetID())
}

func TestTimeToLiveAtLeaderWithoutTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := grpc.NewServer()
		pb.RegisterLeaseServer(server, unaryLeader{})
		expectTTL(t, NewLeader(nil), serveInMemory(t, server), 1)
	})
}
