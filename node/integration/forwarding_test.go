package integration

import (
	"context"
	"errors"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// dialAsMember returns a connection from one member to the peer port of another.
func dialAsMember(t *testing.T, cluster *nodetest.Cluster, from, to string) *grpc.ClientConn {
	t.Helper()
	dialer := cluster.Member(from).Transport
	id := cluster.Member(to).Identity.Member
	conn, err := grpc.NewClient("passthrough:///"+to, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return dialer.DialRequests(ctx, id)
		}))
	nodetest.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// Followers forward requests to the leader's peer port, so they do not need its client port. The peer port serves only
// the methods that are forwarded, and does not forward a request a second time.
func TestForwardingOverPeerPort(t *testing.T) {
	t.Parallel()
	// The advertised client URL is unreachable, so forwarding cannot work through the client port.
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.AdvertiseClient = []string{"http://127.0.0.1:1"}
	}, "a", "b")
	leader := cluster.Leader()
	follower := cluster.Follower()
	ctx := nodetest.Context(t)

	// The follower forwards lease renewals, lease queries and membership changes.
	leases := pb.NewLeaseClient(cluster.Dial(follower))
	if _, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 60}); err != nil {
		t.Fatal(err)
	}

	stream, err := leases.LeaseKeepAlive(ctx)
	nodetest.NoError(t, err)
	nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	if r, err := stream.Recv(); r.GetTTL() != 60 {
		t.Errorf("LeaseKeepAlive = %v, %v; want TTL 60", r, err)
	}
	if r, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}); r.GetGrantedTTL() != 60 {
		t.Errorf("LeaseTimeToLive = %v, %v; want GrantedTTL 60", r, err)
	}

	// Only the leader can answer that member 1 does not exist.
	_, err = pb.NewClusterClient(cluster.Dial(follower)).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 1})
	if !errors.Is(err, rpctypes.ErrGRPCMemberNotFound) {
		t.Errorf("MemberRemove: error = %v, want ErrGRPCMemberNotFound", err)
	}

	// A follower rejects a request that arrives on its peer port, instead of forwarding it again.
	peerPort := dialAsMember(t, cluster, leader, follower)
	_, err = pb.NewLeaseClient(peerPort).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1})
	if !errors.Is(err, rpctypes.ErrGRPCNotLeader) {
		t.Errorf("request forwarded to a follower: error = %v, want ErrGRPCNotLeader", err)
	}

	// Methods that are never forwarded do not exist on the peer port.
	for _, method := range []string{
		pb.KV_Range_FullMethodName, pb.Lease_LeaseRevoke_FullMethodName, pb.Watch_Watch_FullMethodName,
	} {
		err := peerPort.Invoke(ctx, method, &pb.RangeRequest{}, &pb.RangeResponse{})
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("%s on the peer port: error = %v, want Unimplemented", method, err)
		}
	}
}

// The leader sends only the TTL to a follower, which fills in the rest of the response for its client.
func TestForwardedRenewalsAreSmall(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	follower := cluster.Follower()
	ctx := nodetest.Context(t)
	_, err := pb.NewLeaseClient(cluster.Dial(follower)).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	nodetest.NoError(t, err)

	renew := func(conn *grpc.ClientConn) *pb.LeaseKeepAliveResponse {
		stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		nodetest.NoError(t, err)
		nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		r, err := stream.Recv()
		nodetest.NoError(t, err)
		return r
	}
	if r := renew(dialAsMember(t, cluster, follower, cluster.Leader())); r.TTL != 60 || r.ID != 0 || r.Header != nil {
		t.Errorf("response to a member = %v, want only TTL 60", r)
	}
	if r := renew(cluster.Dial(follower)); r.TTL != 60 || r.ID != 1 || r.Header.GetRevision() == 0 {
		t.Errorf("response to a client = %v, want TTL 60, ID 1 and a header with a revision", r)
	}
}

// The removal succeeds, although it changes the leader while the follower is waiting for the response.
func TestRemoveLeaderThroughFollower(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	leader := cluster.Leader()
	follower := cluster.Follower()
	status, err := pb.NewMaintenanceClient(cluster.Dial(leader)).Status(nodetest.Context(t), &pb.StatusRequest{})
	nodetest.NoError(t, err)

	members := pb.NewClusterClient(cluster.Dial(follower))
	request := &pb.MemberRemoveRequest{ID: status.Header.MemberId}
	if r, err := members.MemberRemove(nodetest.Context(t), request); err != nil || len(r.Members) != 2 {
		t.Errorf("MemberRemove of the leader = %v, %v; want 2 remaining members", r, err)
	}
}
