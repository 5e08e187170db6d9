package node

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
)

// awaitClientPortClosed waits until a client has lost its connection to a member and cannot connect again. The member must still
// pass its liveness probe.
func (b *testCluster) awaitClientPortClosed(name string, conn *grpc.ClientConn) {
	b.t.Helper()
	b.wait("the client port of "+name+" closed", func() error {
		conn.Connect()
		if state := conn.GetState(); state != connectivity.TransientFailure {
			return fmt.Errorf("the connection is %v", state)
		}
		return nil
	})
	live, err := http.Get("http://" + b.configs[name].ListenMetrics + "/livez")
	if err != nil {
		b.t.Fatal(err)
	}
	defer live.Body.Close()
	if failed := len(b.members[name].Failed()) > 0; failed || live.StatusCode != http.StatusOK {
		b.t.Errorf("/livez returns %s; the member has failed: %v", live.Status, failed)
	}
}

// TestRemovedMemberDisconnectsClients: a member answers the request for its own removal, ends its streams and closes its client
// port. Its admin and metrics ports stay open.
func TestRemovedMemberDisconnectsClients(t *testing.T) {
	for role, choose := range map[string]func(*testCluster) string{"follower": (*testCluster).follower, "leader": (*testCluster).leader} {
		t.Run(role, func(t *testing.T) {
			b := newTestCluster(t)
			b.bootstrap(nil, "a", "b", "c")
			name, ctx := choose(b), testContext(t)
			conn, w := b.dial(name), b.openWatch(ctx, name)
			w.create(&pb.WatchCreateRequest{Key: []byte("k")})
			left, err := pb.NewClusterClient(conn).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: uint64(b.members[name].identity.Member)})
			if err != nil || len(left.Members) != 2 {
				t.Fatalf("MemberRemove returns %v, %v", left, err)
			}
			if _, err := w.stream.Recv(); status.Code(err) != codes.Unavailable {
				t.Fatalf("the watch ends with %v", err)
			}
			b.awaitClientPortClosed(name, conn)
			b.wait("the report of the removal", func() error {
				if state := b.status(name).State; state != admin.StateRemoved {
					return fmt.Errorf("the state is %s", state)
				}
				return nil
			})
		})
	}
}
