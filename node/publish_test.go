package node

import (
	"context"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// TestClientURLsArePublishedAtEveryStart: all members restart with other client addresses, and then with TLS. Every
// member lists the new URLs, and leases can be renewed through every member, whichever of them leads.
func TestClientURLsArePublishedAtEveryStart(t *testing.T) {
	b, one := newTestCluster(t), newAuthority(t, "one")
	names := []string{"a", "b", "c"}
	b.bootstrap(nil, names...)
	b.renewThroughAll(insecure.NewCredentials())
	for _, name := range names {
		b.stop(name)
		cfg := b.configs[name]
		cfg.ListenClient = freeAddress(t)
		b.start(cfg)
	}
	b.renewThroughAll(insecure.NewCredentials())
	for _, name := range names {
		b.stop(name)
		cfg := b.configs[name]
		cert, key := one.issue(name)
		cfg.ClientTLS = b.tlsFiles(name, cert, key, one)
		b.start(cfg)
	}
	b.renewThroughAll(credentials.NewTLS(one.client(one)))
}

// renewThroughAll transfers leadership to each member in turn. Under each leader it renews a lease through every member.
func (b *testCluster) renewThroughAll(secure credentials.TransportCredentials) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	conns := map[string]*grpc.ClientConn{}
	for name, m := range b.members {
		conn, err := grpc.NewClient(m.ClientAddress(), grpc.WithTransportCredentials(secure))
		if err != nil {
			b.t.Fatal(err)
		}
		defer conn.Close()
		conns[name] = conn
	}
	for leader, m := range b.members {
		b.wait(leader+" leads", func() error {
			_, err := pb.NewMaintenanceClient(conns[b.leader()]).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: uint64(m.identity.Member)})
			return err
		})
		granted, err := pb.NewLeaseClient(conns[leader]).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})
		if err != nil {
			b.t.Fatal(err)
		}
		for name, conn := range conns {
			stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
			if err != nil {
				b.t.Fatal(err)
			}
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: granted.ID}); err != nil {
				b.t.Fatal(err)
			}
			if r, err := stream.Recv(); err != nil || r.TTL != 60 {
				b.t.Errorf("renewed through %s, while %s leads: %v, %v", name, leader, r, err)
			}
			b.wait("all client URLs in the member list of "+name, func() error { return b.checkClientURLs(ctx, conn) })
		}
	}
}

// checkClientURLs compares the client URLs that a member lists with the settings of the members.
func (b *testCluster) checkClientURLs(ctx context.Context, conn *grpc.ClientConn) error {
	r, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return err
	}
	for _, x := range r.Members {
		if want := b.members[x.Name].cfg.AdvertiseClient; !slices.Equal(x.ClientURLs, want) {
			return fmt.Errorf("%s is listed with %q, want %q", x.Name, x.ClientURLs, want)
		}
	}
	return nil
}
