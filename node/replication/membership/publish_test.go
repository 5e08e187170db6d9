package membership_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/nodetest"
)

// TestClientURLsArePublishedAtEveryStart: all members restart with other client addresses, and then with TLS. Every
// member lists the new URLs, and leases can be renewed through every member, whichever of them leads.
func TestClientURLsArePublishedAtEveryStart(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.NewCluster(t)
	one := nodetest.NewAuthority(t, "one")
	names := []string{"a", "b", "c"}
	cluster.Bootstrap(nil, names...)
	renewThroughAll(t, cluster, nil)

	for _, name := range names {
		cluster.Stop(name)
		cfg := cluster.Config(name)
		cfg.ListenClient = nodetest.FreeAddress(t)
		cluster.Start(cfg)
	}

	renewThroughAll(t, cluster, nil)
	for _, name := range names {
		cluster.Stop(name)
		cfg := cluster.Config(name)
		cert, key := one.SignLoopback(name)
		cfg.ClientTLS = cluster.WriteTLSFiles(name, cert, key, one)
		cluster.Start(cfg)
	}

	renewThroughAll(t, cluster, one.Client(one))
}

// renewThroughAll transfers leadership to each member in turn. Under each leader it renews a lease through every
// member.
func renewThroughAll(t *testing.T, cluster *nodetest.Cluster, secure *tls.Config) {
	t.Helper()
	ctx := nodetest.Context(t)
	conns := map[string]*grpc.ClientConn{}
	for name := range cluster.Members() {
		conns[name] = cluster.DialTLS(name, secure)
		defer conns[name].Close()
	}

	for leader, m := range cluster.Members() {
		nodetest.Eventually(t, leader+" leads", func() error {
			_, err := pb.NewMaintenanceClient(conns[cluster.Leader()]).MoveLeader(ctx, &pb.MoveLeaderRequest{
				TargetID: uint64(m.Identity.Member),
			})
			return err
		})

		granted, err := pb.NewLeaseClient(conns[leader]).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})
		nodetest.NoError(t, err)
		for name, conn := range conns {
			stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
			nodetest.NoError(t, err)
			nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: granted.ID}))
			if r, err := stream.Recv(); err != nil || r.TTL != 60 {
				t.Errorf("renewed through %s, while %s leads: %v, %v", name, leader, r, err)
			}
			nodetest.Eventually(t, "all client URLs in the member list of "+name, func() error {
				return checkClientURLs(ctx, cluster, conn)
			})
		}
	}
}

// checkClientURLs compares the client URLs that a member lists with the settings of the members.
func checkClientURLs(ctx context.Context, cluster *nodetest.Cluster, conn *grpc.ClientConn) error {
	r, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return err
	}
	for _, x := range r.Members {
		if want := cluster.Member(x.Name).Config.AdvertiseClient; !slices.Equal(x.ClientURLs, want) {
			return fmt.Errorf("%s is listed with %q, want %q", x.Name, x.ClientURLs, want)
		}
	}
	return nil
}
