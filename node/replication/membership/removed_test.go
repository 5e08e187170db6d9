package membership_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// awaitClientPortClosed waits until a client has lost its connection to a member and cannot connect again. The member
// must still pass its liveness probe.
func awaitClientPortClosed(t *testing.T, cluster *nodetest.Cluster, name string, conn *grpc.ClientConn) {
	t.Helper()
	nodetest.Eventually(t, "the client port of "+name+" closed", func() error {
		conn.Connect()
		if state := conn.GetState(); state != connectivity.TransientFailure {
			return fmt.Errorf("the connection is %v", state)
		}
		return nil
	})

	live := cluster.MetricsPage(name, "/livez")
	failed := len(cluster.Member(name).Failed()) > 0
	if failed || live.Code != http.StatusOK {
		t.Errorf("/livez returns %d; the member has failed: %v", live.Code, failed)
	}
}

// TestRemovedMemberDisconnectsClients: a member answers the request for its own removal, ends its streams and closes
// its client port. Its admin and metrics ports stay open.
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
				t.Fatalf("MemberRemove returns %v, %v", left, err)
			}

			if _, err := w.Stream.Recv(); status.Code(err) != codes.Unavailable {
				t.Fatalf("the watch ends with %v", err)
			}

			awaitClientPortClosed(t, cluster, name, conn)
			nodetest.Eventually(t, "the report of the removal", func() error {
				if state := cluster.Status(name).State; state != admin.StateRemoved {
					return fmt.Errorf("the state is %s", state)
				}
				return nil
			})
		})
	}
}

// TestRemovalEndsWaitingRequests: no leader answers a removed member, so its requests must fail without waiting for
// their timeout. Their clients then continue at another member.
func TestRemovalEndsWaitingRequests(t *testing.T) {
	t.Parallel()
	// The end of the drain must not be what ends the requests.
	longDrain := func(cfg *node.Config) { cfg.DrainTimeout = time.Minute }
	cluster := nodetest.StartCluster(t, longDrain, "a", "b", "c")
	name := cluster.Follower()
	client := cluster.KV(name)
	ctx := nodetest.Context(t)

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
				t.Errorf("the request of client %d ends with %v", i, err)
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
