package integration

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/node/nodetest"
)

// localReads returns all requests that read a member's own state without contacting the leader. Each function returns
// the revision in the response header.
func localReads(c *grpc.ClientConn) map[string]func(context.Context) (int64, error) {
	revision := func(h interface{ GetRevision() int64 }, err error) (int64, error) { return h.GetRevision(), err }
	return map[string]func(context.Context) (int64, error){
		"serializable range": func(ctx context.Context) (int64, error) {
			r, err := pb.NewKVClient(c).Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
			return revision(r.GetHeader(), err)
		},
		"Status": func(ctx context.Context) (int64, error) {
			r, err := pb.NewMaintenanceClient(c).Status(ctx, &pb.StatusRequest{})
			return revision(r.GetHeader(), err)
		},
		"Hash": func(ctx context.Context) (int64, error) {
			r, err := pb.NewMaintenanceClient(c).Hash(ctx, &pb.HashRequest{})
			return revision(r.GetHeader(), err)
		},
		"HashKV": func(ctx context.Context) (int64, error) {
			r, err := pb.NewMaintenanceClient(c).HashKV(ctx, &pb.HashKVRequest{})
			return revision(r.GetHeader(), err)
		},
		"LeaseLeases": func(ctx context.Context) (int64, error) {
			r, err := pb.NewLeaseClient(c).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
			return revision(r.GetHeader(), err)
		},
		"Alarm": func(ctx context.Context) (int64, error) {
			r, err := pb.NewMaintenanceClient(c).Alarm(ctx, &pb.AlarmRequest{})
			return revision(r.GetHeader(), err)
		},
		"Watch": func(ctx context.Context) (int64, error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()

			s, err := pb.NewWatchClient(c).Watch(ctx)
			if err != nil {
				return 0, err
			}

			create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
			if err := s.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
				return 0, err
			}

			r, err := s.Recv()
			return revision(r.GetHeader(), err)
		},
	}
}

// After a crash, the store lacks the writes that it had not flushed. Still, no request may return a state older than
// the writes that were acknowledged before the crash.
func TestNoStaleReadAfterCrash(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	c := cluster.KV("a")
	nodetest.Put(t, c, "k", "old")
	nodetest.Put(t, c, "k", "new")
	before := int64(cluster.Member("a").Disk.Store.Revision())
	cluster.Crash("a")
	cluster.Restart("a")

	type answer struct {
		what     string
		revision int64
		err      error
	}

	answers := make(chan answer)
	ctx := nodetest.Context(t)
	all := localReads(cluster.Dial("a"))
	for what, read := range all {
		go func() {
			revision, err := read(ctx)
			answers <- answer{what, revision, err}
		}()
	}

	for range all {
		if got := <-answers; got.err != nil || got.revision < before {
			t.Errorf("%s after a restart: revision = %d, error = %v; want at least the acknowledged revision %d",
				got.what, got.revision, got.err, before)
		}
	}
}

// After a restart, a member without a quorum does not know which entries are committed. Until it has a quorum, it
// serves no reads and fails its readiness probe.
func TestRestartedMemberServesNoReadsWithoutQuorum(t *testing.T) {
	inVirtualTime(t, testRestartedMemberServesNoReadsWithoutQuorum)
}

func testRestartedMemberServesNoReadsWithoutQuorum(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	before := int64(cluster.Member("a").Disk.Store.Revision())
	for _, name := range []string{"a", "b", "c"} {
		cluster.Crash(name)
	}

	m := cluster.Restart("a")
	conn := cluster.Dial("a")
	short, cancel := context.WithTimeout(context.Background(), 3*m.Config.ElectionTimeout)
	defer cancel()

	results := make(chan error)
	all := localReads(conn)
	for what, read := range all {
		go func() {
			revision, err := read(short)
			if err == nil {
				results <- fmt.Errorf("%s without a quorum returned revision %d, want an error", what, revision)
				return
			}
			results <- nil
		}()
	}

	for range all {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}

	for _, path := range []string{"/readyz", "/v1/status"} {
		page := nodetest.Fetch(t, cluster.HTTPClient(nil), "http://"+m.ClientAddress()+path, "")
		checkContains(t, path+" without a quorum", page.Text, "has not applied all entries")
	}

	cluster.Restart("b")
	ctx := nodetest.Context(t)
	began := time.Now()
	for what, read := range localReads(conn) {
		if revision, err := read(ctx); err != nil || revision < before {
			t.Errorf("%s with a quorum: revision = %d, error = %v after %v; want at least revision %d",
				what, revision, err, time.Since(began), before)
		}
	}
}

// The only voter of a cluster becomes the leader and serves clients without waiting for an election timeout. As soon as
// /readyz reports it as ready, so does the gRPC health service.
func TestOnlyVoterStartsAtOnce(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a")

	cfg := cluster.Config("a")
	cfg.ElectionTimeout = 20 * time.Second
	began := time.Now()
	cluster.Start(cfg)

	health := healthpb.NewHealthClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)
	healthWatch, err := health.Watch(ctx, &healthpb.HealthCheckRequest{})
	nodetest.NoError(t, err)

	nodetest.Eventually(t, "the member is ready", func() error {
		if p := cluster.MetricsPage("a", "/readyz"); p.Code != http.StatusOK {
			return fmt.Errorf("/readyz = %d %s, want 200", p.Code, p.Text)
		}
		return nil
	})

	response, err := health.Check(ctx, &healthpb.HealthCheckRequest{})
	if err != nil || response.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("health check after /readyz succeeded = %v, %v; want SERVING", response, err)
	}
	if got := nodetest.Get(t, cluster.KV("a"), "k"); got != "v" {
		t.Errorf("k after a restart = %q, want v", got)
	}
	if took := time.Since(began); took > cfg.ElectionTimeout/2 {
		t.Errorf("the only voter served clients after %v, want at most %v", took, cfg.ElectionTimeout/2)
	}

	// The health watch, which was opened before the member was ready, is notified too.
	for {
		response, err := healthWatch.Recv()
		if err != nil {
			t.Fatalf("the health watch ended with %v, want a SERVING notification", err)
		}
		if response.Status == healthpb.HealthCheckResponse_SERVING {
			return
		}
	}
}

// These fields must not be 0 even for an empty store, because JSON omits zero fields and etcd's clients expect them.
func TestEmptyStoreHasSizeAndHash(t *testing.T) {
	t.Parallel()
	ctx := nodetest.Context(t)
	client := pb.NewMaintenanceClient(nodetest.StartCluster(t, nil, "a").Dial("a"))

	if r, err := client.Status(ctx, &pb.StatusRequest{}); r.GetDbSizeInUse() == 0 {
		t.Errorf("Status = %v, %v; want a non-zero dbSizeInUse", r, err)
	}
	if r, err := client.Hash(ctx, &pb.HashRequest{}); r.GetHash() == 0 {
		t.Errorf("Hash = %v, %v; want a non-zero hash", r, err)
	}
	if r, err := client.HashKV(ctx, &pb.HashKVRequest{}); r.GetHash() == 0 {
		t.Errorf("HashKV = %v, %v; want a non-zero hash", r, err)
	}
}
