package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/metrics/metricstest"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
)

// keepAlive renews a lease once through the named member and returns the TTL. The response header must contain that
// member's ID, even if the leader performed the renewal.
func keepAlive(ctx context.Context, t *testing.T, cluster *nodetest.Cluster, name string, id int64) int64 {
	t.Helper()
	s, err := pb.NewLeaseClient(cluster.Dial(name)).LeaseKeepAlive(ctx)
	nodetest.NoError(t, err)
	nodetest.NoError(t, s.Send(&pb.LeaseKeepAliveRequest{ID: id}))

	r, err := s.Recv()
	nodetest.NoError(t, err)
	status, err := pb.NewMaintenanceClient(cluster.Dial(name)).Status(ctx, &pb.StatusRequest{})
	nodetest.NoError(t, err)
	if of, own := r.Header.MemberId, status.Header.MemberId; of != own {
		t.Errorf("MemberId of a renewal through %s = %x, want %x", name, of, own)
	}

	return r.TTL
}

// A lease does not expire while it is renewed through any member, even if the leader changes. Without renewals it
// expires, its keys are deleted, and watchers receive the deletion.
func TestLeases(t *testing.T) { inVirtualTime(t, testLeases) }

func testLeases(t *testing.T) {
	names := []string{"a", "b", "c"}
	cluster := nodetest.StartCluster(t, nil, names...)
	ctx := nodetest.Context(t)
	kv := cluster.KV("a")
	leases := pb.NewLeaseClient(cluster.Dial("b"))

	granted, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 2})
	if err != nil || granted.ID == 0 || granted.TTL != 2 {
		t.Fatalf("granted %v (error %v), want an ID and a TTL of 2", granted, err)
	}

	_, err = leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: granted.ID, TTL: 5})
	if !errors.Is(err, rpctypes.ErrGRPCLeaseExist) {
		t.Errorf("granting the same ID again: error = %v, want ErrGRPCLeaseExist", err)
	}
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("leased"), Lease: granted.ID}); err != nil {
		t.Fatal(err)
	}

	w := nodetest.OpenWatch(ctx, t, cluster.Dial("c"))
	w.Create(&pb.WatchCreateRequest{
		Key:     []byte("leased"),
		Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT},
	})

	// Renew the lease for longer than its TTL, through each member in turn, and transfer leadership meanwhile.
	began := time.Now()
	renewals := time.Tick(200 * time.Millisecond)
	for i := 0; time.Since(began) < 5*time.Second; i++ {
		if ttl := keepAlive(ctx, t, cluster, names[i%3], granted.ID); ttl != 2 {
			t.Fatalf("TTL of the renewal after %v = %d, want 2", time.Since(began), ttl)
		}
		if i == 2 {
			_ = cluster.Member(cluster.Leader()).Membership.Transfer(ctx, 0) // it may fail
		}
		<-renewals
	}

	for _, name := range names {
		remaining, err := pb.NewLeaseClient(cluster.Dial(name)).LeaseTimeToLive(ctx,
			&pb.LeaseTimeToLiveRequest{ID: granted.ID, Keys: true})
		nodetest.NoError(t, err)
		checkEqual(t, "GrantedTTL at "+name, remaining.GrantedTTL, 2)
		if remaining.TTL < 0 || remaining.TTL > 2 {
			t.Errorf("TTL at %s = %d, want 0 to 2", name, remaining.TTL)
		}
		if len(remaining.Keys) != 1 || string(remaining.Keys[0]) != "leased" {
			t.Errorf("Keys at %s = %q, want [leased]", name, remaining.Keys)
		}
	}

	// After the last renewal, the lease expires, but not before its TTL has passed.
	renewed := time.Now()
	keepAlive(ctx, t, cluster, "a", granted.ID)
	r := w.Next()
	if len(r.Events) != 1 || r.Events[0].Type != mvccpb.Event_DELETE {
		t.Errorf("watch response = %v, want one DELETE event", r)
	}
	if lived := time.Since(renewed); lived < 2*time.Second {
		t.Errorf("the lease expired %v after its renewal, want at least 2s", lived)
	}
	if ttl := keepAlive(ctx, t, cluster, "b", granted.ID); ttl != 0 {
		t.Errorf("TTL from renewing an expired lease = %d, want 0", ttl)
	}

	remaining, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: granted.ID})
	if err != nil || remaining.TTL != -1 {
		t.Errorf("LeaseTimeToLive of an expired lease = %v, %v; want TTL -1", remaining, err)
	}

	_, err = leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: granted.ID})
	if !errors.Is(err, rpctypes.ErrGRPCLeaseNotFound) {
		t.Errorf("revoking an expired lease: error = %v, want ErrGRPCLeaseNotFound", err)
	}

	cluster.AwaitEqual()
}

// The leader lists leases in the order of their expiry, not of their IDs.
func TestLeasesAreListedSoonestFirst(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	ctx := nodetest.Context(t)
	leases := pb.NewLeaseClient(cluster.Dial("a"))
	for id, ttl := range map[int64]int64{5: 3000, 6: 1000, 7: 2000} {
		if _, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: ttl}); err != nil {
			t.Fatal(err)
		}
	}

	r, err := leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	nodetest.NoError(t, err)
	var ids []int64
	for _, l := range r.Leases {
		ids = append(ids, l.ID)
	}

	if !slices.Equal(ids, []int64{6, 7, 5}) {
		t.Errorf("lease IDs = %v, want [6 7 5]", ids)
	}
}

// A client sends many renewals without waiting, and each gets its own response, in order. The leader must confirm its
// leadership for many renewals at once. With one round of messages per renewal, it would send more messages than there
// are renewals.
func TestRenewalsOfAStreamShareRounds(t *testing.T) {
	// Not parallel: the renewals keep the processors busy.
	const requests = 10_000
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	ctx := nodetest.Context(t)
	leader := cluster.Leader()

	ttls := []int64{0, 100, 200} // by ID; the first lease does not exist
	for id := 1; id < len(ttls); id++ {
		grant := &pb.LeaseGrantRequest{ID: int64(id), TTL: ttls[id]}
		_, err := pb.NewLeaseClient(cluster.Dial(leader)).LeaseGrant(ctx, grant)
		nodetest.NoError(t, err)
	}

	sent := func() float64 {
		return metricstest.Scrape(t, cluster.Member(leader).Metrics)["raftsman_peer_messages_sent_total"]
	}
	for _, name := range []string{leader, cluster.Follower()} {
		before := sent()
		stream, err := pb.NewLeaseClient(cluster.Dial(name)).LeaseKeepAlive(ctx)
		nodetest.NoError(t, err)
		go func() {
			for i := range int64(requests) {
				_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: i % 3}) // Recv reports an error
			}
		}()

		for i := range int64(requests) {
			r, err := stream.Recv()
			if err != nil || r.ID != i%3 || r.TTL != ttls[i%3] {
				t.Fatalf("response %d from %s = %v, %v; want ID %d and TTL %d", i, name, r, err, i%3, ttls[i%3])
			}
		}
		if messages := sent() - before; messages == 0 || messages > requests {
			t.Errorf("renewing through %s, the leader sent %v messages, want 1 to %d", name, messages, requests)
		}
	}
}

// A follower on a slow but healthy link can open its first connection for forwarding renewals.
func TestRenewalBehindSlowLink(t *testing.T) { inVirtualTime(t, testRenewalBehindSlowLink) }

func testRenewalBehindSlowLink(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.ElectionTimeout = 2 * time.Second }, "a", "b", "c")
	ctx := nodetest.Context(t)
	leader := cluster.Leader()
	follower := cluster.Follower()
	leases := pb.NewLeaseClient(cluster.Dial(follower))
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 15})
	nodetest.NoError(t, err)

	slow := memnet.Link{Delay: time.Second}
	cluster.Network.SetLink(leader, follower, slow)
	cluster.Network.SetLink(follower, leader, slow)

	stream, err := leases.LeaseKeepAlive(ctx)
	nodetest.NoError(t, err)
	nodetest.NoError(t, stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.ID}))
	if r, err := stream.Recv(); err != nil || r.TTL != lease.TTL {
		t.Errorf("renewal = %v, %v; want TTL %d", r, err, lease.TTL)
	}
}
