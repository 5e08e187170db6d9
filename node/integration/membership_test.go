package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
)

// A member without a cluster logs how to create or join one.
func TestMemberWithoutClusterLogsHowToJoin(t *testing.T) {
	inVirtualTime(t, testMemberWithoutClusterLogsHowToJoin)
}

func testMemberWithoutClusterLogsHowToJoin(t *testing.T) {
	cluster := nodetest.NewCluster(t)
	for name, want := range map[string]string{"a": "--initial-cluster", "b": "operator"} {
		lines := make(chan string, 100)
		cfg := cluster.NewConfig(name)
		cfg.Managed = name == "b"

		cfg.Log = funcr.New(func(_, line string) {
			select {
			case lines <- line:
			default:
			}
		}, funcr.Options{})

		cluster.Start(cfg)
		late := time.After(nodetest.Timeout)
		for found := false; !found; {
			select {
			case line := <-lines:
				found = strings.Contains(line, "no cluster yet") && strings.Contains(line, want)
			case <-late:
				t.Fatalf("%s logged no line with \"no cluster yet\" and %q", name, want)
			}
		}
	}
}

// While a member is stopped, its peer address is updated through a follower. The member starts at the new address, and
// the others connect to it. Invalid addresses, and the addresses of other members, are rejected.
func TestMemberMovesToNewPeerAddress(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	moved := cluster.Follower()
	contacted := cluster.Leader()

	for name := range cluster.Members() {
		if name != moved && name != contacted {
			contacted = name // a follower, which must forward the request
		}
	}

	members := pb.NewClusterClient(cluster.Dial(contacted))
	id := uint64(cluster.Member(moved).Identity.Member)
	old := cluster.Config(moved).ListenPeer
	cluster.Stop(moved)
	newAddress := nodetest.FreeAddress(t)

	move := func(id uint64, urls ...string) error {
		ctx := nodetest.Context(t)
		_, err := members.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: id, PeerURLs: urls})
		return err
	}

	for _, x := range []struct {
		what string
		err  error
		want error
	}{
		{"unknown member", move(12345, "http://"+newAddress), rpctypes.ErrGRPCMemberNotFound},
		{"no URL", move(id), rpctypes.ErrGRPCMemberBadURLs},
		{"two URLs", move(id, "http://"+newAddress, "http://"+old), rpctypes.ErrGRPCMemberBadURLs},
		{"no port", move(id, "http://127.0.0.1"), rpctypes.ErrGRPCMemberBadURLs},
		{
			"address of another member",
			move(id, "http://"+cluster.Config(contacted).ListenPeer),
			rpctypes.ErrGRPCPeerURLExist,
		},
		{"current address", move(id, "http://"+old), nil},
		{"new address", move(id, "http://"+newAddress), nil},
	} {
		if (x.err == nil) != (x.want == nil) || (x.err != nil && x.err.Error() != x.want.Error()) {
			t.Errorf("MemberUpdate with %s: error = %v, want %v", x.what, x.err, x.want)
		}
	}

	cfg := cluster.Config(moved)
	cfg.ListenPeer = newAddress
	cluster.Start(cfg)
	cluster.AwaitReady(moved)
	cluster.AwaitKeyCount(moved, 1)

	for name, m := range cluster.Members() {
		nodetest.Eventually(t, "the new address in the membership of "+name, func() error {
			for _, x := range m.Membership.Members().Members {
				if uint64(x.ID) == id && x.PeerAddress != newAddress {
					return fmt.Errorf("PeerAddress = %s, want %s", x.PeerAddress, newAddress)
				}
			}
			return nil
		})
	}

	cluster.AwaitEqual()
}

// All members restart with new client addresses, and then with TLS. Each time, every member must list the new URLs, and
// leases must be renewable through every member, whichever member is the leader.
func TestClientURLsArePublishedAtEveryStart(t *testing.T) {
	t.Parallel()
	nodetest.SkipUnderRace(t)

	cluster := nodetest.NewCluster(t)
	one := nodetest.NewAuthority(t, "one")
	names := []string{"a", "b", "c"}
	cluster.Bootstrap(nil, names...)
	renewThroughAll(t, cluster, nil)

	// Restart with new client addresses.
	for _, name := range names {
		cluster.Stop(name)
		cfg := cluster.Config(name)
		cfg.ListenClient = nodetest.FreeAddress(t)
		cluster.Start(cfg)
	}

	renewThroughAll(t, cluster, nil)

	// Restart with TLS.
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
				t.Errorf("renewal through %s with leader %s = %v, %v; want TTL 60", name, leader, r, err)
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

// awaitClientPortClosed waits until a client has lost its connection to a member and cannot connect again. The member
// must still pass its liveness probe.
func awaitClientPortClosed(t *testing.T, cluster *nodetest.Cluster, name string, conn *grpc.ClientConn) {
	t.Helper()
	nodetest.Eventually(t, "the client port of "+name+" closed", func() error {
		conn.Connect()
		if state := conn.GetState(); state != connectivity.TransientFailure {
			return fmt.Errorf("connection state = %v, want %v", state, connectivity.TransientFailure)
		}
		return nil
	})

	checkEqual(t, "status of /livez", cluster.MetricsPage(name, "/livez").Code, http.StatusOK)
	checkEqual(t, "failures of "+name, len(cluster.Member(name).Failed()), 0)
}

// A member responds to the request for its own removal, ends its streams and closes its client port. Its admin and
// metrics ports stay open.
func TestRemovedMemberDisconnectsClients(t *testing.T) {
	t.Parallel()
	for role, choose := range map[string]func(*nodetest.Cluster) string{
		"follower": (*nodetest.Cluster).Follower,
		"leader":   (*nodetest.Cluster).Leader,
	} {
		t.Run(role, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
			name := choose(cluster)
			ctx := nodetest.Context(t)
			conn := cluster.Dial(name)
			w := nodetest.OpenWatch(ctx, t, cluster.Dial(name))
			w.Create(&pb.WatchCreateRequest{Key: []byte("k")})

			left, err := pb.NewClusterClient(conn).MemberRemove(ctx, &pb.MemberRemoveRequest{
				ID: uint64(cluster.Member(name).Identity.Member),
			})
			if err != nil || len(left.Members) != 2 {
				t.Fatalf("MemberRemove = %v, %v; want 2 remaining members", left, err)
			}

			if _, err := w.Stream.Recv(); status.Code(err) != codes.Unavailable {
				t.Fatalf("the watch ended with %v, want Unavailable", err)
			}

			awaitClientPortClosed(t, cluster, name, conn)
			nodetest.Eventually(t, "the report of the removal", func() error {
				if state := cluster.Status(name).State; state != admin.StateRemoved {
					return fmt.Errorf("State = %s, want %s", state, admin.StateRemoved)
				}
				return nil
			})
		})
	}
}

// A removed member gives up its ID, whether it was a follower or the leader. Under an operator, it restarts as an empty
// member with a new ID.
func TestRemovedMemberRestartsWithNewID(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	for _, choose := range []func() string{cluster.Follower, cluster.Leader} {
		name := choose()
		id := cluster.Member(name).Identity.Member

		nodetest.Eventually(t, "the removal of "+name, func() error {
			state := cluster.Status(name).State
			if state == admin.StateRemoved {
				return nil
			}
			_, err := cluster.Member(cluster.Leader()).Membership.Change(t.Context(),
				raft.Change{Remove: []raft.MemberID{id}})
			return errors.Join(fmt.Errorf("State = %s, want %s", state, admin.StateRemoved), err)
		})

		// Without an operator, a removed member refuses to start until the user has moved its data directory away.
		cluster.Stop(name)
		cfg := cluster.Config(name)
		cfg.Managed = true
		cfg.InitialCluster = nil // it cannot be combined with Managed
		if cluster.Start(cfg).Identity.Member == id {
			t.Errorf("%s kept the removed ID %v, want a new ID", name, id)
		}

		cluster.Stop(name)
	}
}

// No leader responds to a removed member, so the requests that wait there must fail at once, not after their timeout.
// Their clients can then continue at another member.
func TestRemovalEndsWaitingRequests(t *testing.T) {
	inVirtualTime(t, testRemovalEndsWaitingRequests)
}

func testRemovalEndsWaitingRequests(t *testing.T) {
	// Use a long drain timeout, so that it cannot be what ends the requests.
	longDrain := func(cfg *node.Config) { cfg.DrainTimeout = time.Minute }
	cluster := nodetest.StartCluster(t, longDrain, "a", "b", "c")
	name := cluster.Follower()
	client := cluster.KV(name)
	ctx := nodetest.Context(t)

	// Sixteen clients send requests without a pause, so that some are waiting at the moment of the removal.
	var started, ended sync.WaitGroup
	defer ended.Wait()
	for i := range 16 {
		started.Add(1)
		ended.Go(func() {
			err := putOrGet(ctx, client, i)
			started.Done()
			for err == nil {
				err = putOrGet(ctx, client, i)
			}

			timedOut := errors.Is(err, rpctypes.ErrGRPCTimeout) || errors.Is(err, rpctypes.ErrGRPCNoLeader)
			if timedOut || status.Code(err) != codes.Unavailable {
				t.Errorf("client %d: error = %v, want Unavailable, but no timeout and not \"no leader\"", i, err)
			}
		})
	}
	started.Wait()

	leader := pb.NewClusterClient(cluster.Dial(cluster.Leader()))
	_, err := leader.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: uint64(cluster.Member(name).Identity.Member)})
	nodetest.NoError(t, err)
}

// putOrGet writes a key if i is even, and reads it otherwise.
func putOrGet(ctx context.Context, client pb.KVClient, i int) (err error) {
	if i%2 == 0 {
		_, err = client.Put(ctx, &pb.PutRequest{Key: []byte("k")})
	} else {
		_, err = client.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
	}
	return err
}
