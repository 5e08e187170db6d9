package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node/nodetest"
)

// TestStreamsEnd: if a member has no leader, streams of clients that require one end, and new ones are rejected. When
// a member stops, all its streams end, so that clients connect to other members.
func TestStreamsEnd(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	ctx := nodetest.Context(t)
	requireLeader := metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey,
		rpctypes.MetadataHasLeader)

	w := nodetest.OpenWatch(requireLeader, t, cluster.Dial("a"))
	other := nodetest.OpenWatch(ctx, t, cluster.Dial("a"))
	w.Create(&pb.WatchCreateRequest{Key: []byte("k")})
	other.Create(&pb.WatchCreateRequest{Key: []byte("k")})

	health := healthpb.NewHealthClient(cluster.Dial("a"))
	nodetest.Eventually(t, "healthy", func() error {
		return serving(ctx, health, healthpb.HealthCheckResponse_SERVING)
	})

	cluster.Stop("b", "c")
	nodetest.Eventually(t, "not healthy", func() error {
		return serving(ctx, health, healthpb.HealthCheckResponse_NOT_SERVING)
	})
	if _, err := w.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("without a leader: %v", err)
	}

	late := nodetest.OpenWatch(requireLeader, t, cluster.Dial("a"))
	if _, err := late.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("opened without a leader: %v", err)
	}

	cluster.Stop("a")
	if _, err := other.Stream.Recv(); !errors.Is(err, rpctypes.ErrGRPCStopped) {
		t.Errorf("on a member that has stopped: %v", err)
	}
}

// TestWatchersOutliveRequests: watchers still receive events after the client has closed its side of the stream, as
// with etcd.
func TestWatchersOutliveRequests(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	w := nodetest.OpenWatch(nodetest.Context(t), t, cluster.Dial("a"))
	w.Create(&pb.WatchCreateRequest{Key: []byte("k")})
	nodetest.NoError(t, w.Stream.CloseSend())

	for _, value := range []string{"1", "2"} {
		nodetest.Put(t, cluster.KV("a"), "k", value)
	}

	if got, want := w.Events(2), []string{"PUT k=1@2", "PUT k=2@3"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func serving(ctx context.Context, c healthpb.HealthClient, want healthpb.HealthCheckResponse_ServingStatus) error {
	r, err := c.Check(ctx, &healthpb.HealthCheckRequest{})
	if err == nil && r.Status != want {
		err = fmt.Errorf("the status is %v", r.Status)
	}
	return err
}
