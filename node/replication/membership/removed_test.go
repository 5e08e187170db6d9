package membership_test

import (
	"fmt"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/admin"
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
