package forwarding

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
)

// numberingLeader is a leader that numbers its keep-alive streams from 1, and responds with the stream's number as the
// TTL. It ends the stream if the lease ID is 0.
type numberingLeader struct {
	pb.UnimplementedLeaseServer
	opened, ended atomic.Int64
}

func (n *numberingLeader) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	number := n.opened.Add(1)
	defer n.ended.Add(1)

	for {
		r, err := stream.Recv()
		if err != nil || r.ID == 0 {
			return status.Error(codes.Unavailable, "the stream has ended")
		}
		if err := stream.Send(&pb.LeaseKeepAliveResponse{TTL: number}); err != nil {
			return err
		}
	}
}

// connect returns a new connection to the leader, in memory.
func (n *numberingLeader) connect(t *testing.T) *grpc.ClientConn {
	server := grpc.NewServer()
	pb.RegisterLeaseServer(server, n)
	return serveInMemory(t, server)
}

// serveInMemory runs a server until the test ends, and returns a connection to it.
func serveInMemory(t *testing.T, server *grpc.Server) *grpc.ClientConn {
	listener := bufconn.Listen(1 << 16)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	conn, err := grpc.NewClient("passthrough:///leader", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return listener.DialContext(ctx)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// expectStream renews a lease as a client that then ends its stream, and checks the number of the leader's stream.
func expectStream(t *testing.T, streams *leaderStreams, conn *grpc.ClientConn, caller auth.Caller, want int64) {
	t.Helper()
	ctx, cancel := context.WithCancel(intercept.WithCaller(t.Context(), caller))
	defer cancel()
	f := &Forwarder{streams: streams}
	defer f.Close()

	ttls, err := f.Renew(ctx, conn, []int64{1})
	if err != nil || ttls[0] != want {
		t.Errorf("the renewal of %+v used the stream %v, want %d; error: %v", caller, ttls, want, err)
	}
}

// TestLeaderStreamIsReusedOnlyByItsCaller also checks that a stream is not used for another leader, and that idle
// streams end.
func TestLeaderStreamIsReusedOnlyByItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var streams leaderStreams
		leader := &numberingLeader{}
		conn := leader.connect(t)
		alice := auth.Caller{Name: "alice", Number: 1}

		expectStream(t, &streams, conn, alice, 1)
		expectStream(t, &streams, conn, auth.Caller{Name: "bob", Number: 1}, 2)
		expectStream(t, &streams, conn, auth.Caller{Name: "alice", Number: 2}, 3) // after a password change
		expectStream(t, &streams, leader.connect(t), alice, 4)
		expectStream(t, &streams, conn, alice, 1)

		<-time.After(idleStreamTimeout)
		synctest.Wait()
		if open, ended := streams.open.Load(), leader.ended.Load(); open != 0 || ended != 4 {
			t.Errorf("after the idle timeout, %d streams are open and %d have ended, want 0 and 4", open, ended)
		}
	})
}

// TestFailedRenewalClosesIdleStreams checks that the retry of a renewal does not try one dead stream after another.
func TestFailedRenewalClosesIdleStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var streams leaderStreams
		conn := new(numberingLeader).connect(t)

		failing := &Forwarder{streams: &streams}
		if _, err := failing.Renew(t.Context(), conn, []int64{1}); err != nil {
			t.Fatal(err)
		}
		expectStream(t, &streams, conn, auth.Caller{}, 2)

		if _, err := failing.Renew(t.Context(), conn, []int64{0}); status.Code(err) != codes.Unavailable {
			t.Errorf("error = %v, want Unavailable", err)
		}
		failing.Close()
		expectStream(t, &streams, conn, auth.Caller{}, 3)
	})
}
