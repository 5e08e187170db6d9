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
func TestNothingIsOlderAfterRestart(t *testing.T) {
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
			t.Errorf("%s returns revision %d after a restart, but %d was acknowledged before: %v",
				got.what, got.revision, before, got.err)
		}
	}
}

// After a restart, a member without a quorum does not know which entries are committed. Until it has a quorum, it
// serves no reads and fails its readiness probe.
func TestAloneAfterRestart(t *testing.T) { inVirtualTime(t, testAloneAfterRestart) }

func testAloneAfterRestart(t *testing.T) {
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
				results <- fmt.Errorf("%s succeeds without a quorum, at revision %d", what, revision)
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
		if !strings.Contains(page.Text, "has not applied all entries") {
			t.Errorf("without a quorum, %s does not say why the member is not ready: %s", path, page.Text)
		}
	}

	cluster.Restart("b")
	ctx := nodetest.Context(t)
	began := time.Now()
	for what, read := range localReads(conn) {
		if revision, err := read(ctx); err != nil || revision < before {
			t.Errorf("%s with a quorum: revision %d after %v, %d before: %v",
				what, revision, time.Since(began), before, err)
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
			return fmt.Errorf("/readyz returns %d: %s", p.Code, p.Text)
		}
		return nil
	})

	response, err := health.Check(ctx, &healthpb.HealthCheckRequest{})
	if err != nil || response.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("/readyz returns 200, but the health service %v, %v", response, err)
	}
	if got := nodetest.Get(t, cluster.KV("a"), "k"); got != "v" {
		t.Errorf("k is %q after a restart", got)
	}
	if took := time.Since(began); took > cfg.ElectionTimeout/2 {
		t.Errorf("the only voter serves clients %v after its start, with an election timeout of %v",
			took, cfg.ElectionTimeout)
	}

	for {
		response, err := healthWatch.Recv()
		if err != nil {
			t.Fatal("watchers of the health service are not notified:", err)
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
		t.Errorf("Status has no dbSizeInUse: %v, %v", r, err)
	}
	if r, err := client.Hash(ctx, &pb.HashRequest{}); r.GetHash() == 0 {
		t.Errorf("Hash has no hash: %v, %v", r, err)
	}
	if r, err := client.HashKV(ctx, &pb.HashKVRequest{}); r.GetHash() == 0 {
		t.Errorf("HashKV has no hash: %v, %v", r, err)
	}
}
