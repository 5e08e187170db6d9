package etcdapi_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
)

// TestStreamsExtendSimpleToken: the steps of a stream keep its token valid for other calls, but do not revive it.
func TestStreamsExtendSimpleToken(t *testing.T) {
	var seconds atomic.Int64
	cluster := nodetest.StartAuthCluster(t, func(c *node.Config) {
		c.Login.TTLSeconds = 5
		c.Login.Now = func() time.Time { return time.Unix(1e9+seconds.Load(), 0) }
	}, "a")
	conn := cluster.Dial("a")
	kv := pb.NewKVClient(conn)
	ok := nodetest.Expect(t, nil)
	ok(pb.NewLeaseClient(conn).LeaseGrant(cluster.User, &pb.LeaseGrantRequest{ID: 1, TTL: 600}))

	for name, open := range map[string]func(context.Context) (step func()){
		"renewals": func(ctx context.Context) func() {
			s, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
			nodetest.NoError(t, err)
			return func() {
				nodetest.NoError(t, s.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
				ok(s.Recv())
			}
		},
		"new watchers": func(ctx context.Context) func() {
			w := nodetest.OpenWatch(ctx, t, conn)
			return func() { w.Create(&pb.WatchCreateRequest{Key: []byte("a-unused")}) }
		},
		"an observed election": func(ctx context.Context) func() {
			s, err := v3electionpb.NewElectionClient(conn).Observe(ctx, &v3electionpb.LeaderRequest{Name: []byte("b")})
			nodetest.NoError(t, err)
			return func() {
				ok(kv.Put(cluster.Login("root"), &pb.PutRequest{Key: []byte("b/1")}))
				ok(s.Recv())
			}
		},
	} {
		ctx := cluster.Login("u")
		step := open(ctx)
		for range 4 {
			step()
			seconds.Add(3)
		}
		if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("a")}); err != nil {
			t.Errorf("a put after 12 s of %s: %v", name, err)
		}

		seconds.Add(6)
		step()
		nodetest.Expect(t, rpctypes.ErrGRPCInvalidAuthToken)(kv.Put(ctx, &pb.PutRequest{Key: []byte("a")}))
	}
}
