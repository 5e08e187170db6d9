package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"raftsman.dev/node"
	"raftsman.dev/node/metrics/metricstest"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/nodetest/memnet"
)

// etcdMetrics are the metrics that public dashboards and alerts for etcd use, with their types.
const etcdMetrics = `
etcd_server_has_leader gauge
etcd_server_is_leader gauge
etcd_server_leader_changes_seen_total counter
etcd_server_proposals_committed_total gauge
etcd_server_proposals_applied_total gauge
etcd_server_proposals_pending gauge
etcd_server_proposals_failed_total counter
etcd_server_quota_backend_bytes gauge
etcd_mvcc_db_total_size_in_bytes gauge
etcd_mvcc_db_total_size_in_use_in_bytes gauge
etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_backend_commit_duration_seconds histogram
etcd_network_client_grpc_received_bytes_total counter
etcd_network_client_grpc_sent_bytes_total counter
etcd_network_peer_received_bytes_total counter
etcd_network_peer_sent_bytes_total counter
etcd_network_peer_sent_failures_total counter
etcd_network_peer_round_trip_time_seconds histogram
grpc_server_started_total counter
grpc_server_handled_total counter
grpc_server_msg_received_total counter
grpc_server_msg_sent_total counter
grpc_server_handling_seconds histogram
etcd_debugging_mvcc_keys_total gauge
etcd_debugging_mvcc_db_compaction_keys_total counter
etcd_debugging_mvcc_db_compaction_total_duration_milliseconds histogram
etcd_debugging_snap_save_total_duration_seconds histogram
etcd_disk_backend_defrag_duration_seconds histogram
etcd_server_health_failures counter
etcd_server_heartbeat_send_failures_total counter
etcd_server_slow_apply_total counter
etcd_server_slow_read_indexes_total counter
etcd_server_id gauge
etcd_server_version gauge
etcd_cluster_version gauge
etcd_mvcc_put_total counter
etcd_mvcc_delete_total counter
etcd_mvcc_range_total counter
etcd_mvcc_txn_total counter
etcd_mvcc_db_open_read_transactions gauge
etcd_mvcc_hash_duration_seconds histogram
etcd_mvcc_hash_rev_duration_seconds histogram
etcd_disk_backend_snapshot_duration_seconds histogram
etcd_disk_wal_write_bytes_total gauge
etcd_disk_wal_write_duration_seconds histogram
etcd_network_active_peers gauge
etcd_network_known_peers gauge
etcd_server_apply_duration_seconds histogram
etcd_server_client_requests_total counter
etcd_server_go_version gauge
etcd_server_health_success counter
etcd_server_learner_promote_successes counter
etcd_server_read_indexes_failed_total counter
etcd_server_snapshot_apply_in_progress_total gauge
etcd_snap_db_fsync_duration_seconds histogram
etcd_snap_db_save_total_duration_seconds histogram
os_fd_limit gauge
os_fd_used gauge
promhttp_metric_handler_requests_in_flight gauge
promhttp_metric_handler_requests_total counter`

// A member exports etcd's metrics from its start, and their values reflect requests and failures.
func TestMemberExportsEtcdMetrics(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	page := cluster.MetricsPage("a", "/metrics").Text
	for line := range strings.Lines(strings.TrimSpace(etcdMetrics)) {
		if !strings.Contains(page, "\n# TYPE "+line) {
			t.Errorf("the member does not export %s", line)
		}
	}

	// Send some requests, one of which fails.
	ctx := nodetest.Context(t)
	client := cluster.KV("a")
	ok := nodetest.Expect(t, nil)
	for _, key := range []string{"x", "y", "z", "z"} {
		nodetest.Put(t, client, key, "v")
	}
	ok(client.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("x")}))
	ok(client.Compact(ctx, &pb.CompactionRequest{Revision: 6, Physical: true}))
	nodetest.Expect(t, rpctypes.ErrGRPCCompacted)(client.Range(ctx, &pb.RangeRequest{Key: []byte("x"), Revision: 2}))

	const put = `grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`
	const get = `grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"}`
	peer := cluster.Status("b").MemberID
	self := cluster.Status("a").MemberID
	link := `{Local="` + self + `",Remote="` + peer + `"}`
	a := cluster.Member("a")
	nodetest.Fetch(t, http.DefaultClient, "http://"+a.MetricsAddress()+"/health?serializable=true", "")

	// The member knows both members, is connected to its peer, and has passed one health check.
	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_network_active_peers` + link:                                      1,
		`etcd_network_known_peers` + link:                                       1,
		`etcd_network_known_peers{Local="` + self + `",Remote="` + self + `"}`:  1,
		`etcd_server_go_version{server_go_version="` + runtime.Version() + `"}`: 1,
		`etcd_server_health_success`:                                            1,
		`etcd_server_read_indexes_failed_total`:                                 0,
	})

	// The counters match the requests above.
	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_mvcc_put_total`:                                     4,
		`etcd_mvcc_delete_total`:                                  1,
		`etcd_debugging_mvcc_keys_total`:                          2,
		`grpc_server_started_total{` + put:                        4,
		`grpc_server_handling_seconds_count{` + put:               4,
		`grpc_server_handled_total{grpc_code="OK",` + put:         4,
		`grpc_server_handled_total{grpc_code="Unknown",` + put:    0,
		`grpc_server_handled_total{grpc_code="OutOfRange",` + get: 1,
		`etcd_cluster_version{cluster_version="3.7"}`:             1,
		`etcd_server_health_failures`:                             0,
		`raftsman_voters`:                                         2,
	})

	// The remaining values vary, so they only have a lower bound.
	awaitMetrics(t, a, "more than", map[string]float64{
		`etcd_server_leader_changes_seen_total`:                               0,
		`etcd_disk_wal_fsync_duration_seconds_sum`:                            0,
		`etcd_disk_wal_write_duration_seconds_sum`:                            0,
		`etcd_disk_wal_write_bytes_total`:                                     0,
		`etcd_disk_backend_commit_duration_seconds_sum`:                       0,
		`etcd_debugging_mvcc_db_compaction_keys_total`:                        0,
		`etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count`: 0,
		`etcd_network_client_grpc_received_bytes_total`:                       24,
		`etcd_network_client_grpc_sent_bytes_total`:                           24,
		`etcd_network_peer_sent_bytes_total{To="` + peer + `"}`:               0,
		`etcd_network_peer_received_bytes_total{From="` + peer + `"}`:         0,
		`etcd_network_peer_round_trip_time_seconds_sum{To="` + peer + `"}`:    0,
	})

	// Without b, member a loses its quorum.
	cluster.Crash("b")
	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_server_has_leader`:           0,
		`etcd_network_active_peers` + link: 0,
		`etcd_network_known_peers` + link:  1,
	})
	nodetest.Fetch(t, http.DefaultClient, "http://"+a.MetricsAddress()+"/health", "")
	awaitMetrics(t, a, "more than", map[string]float64{
		`etcd_server_health_failures`:                              0,
		`etcd_network_peer_sent_failures_total{To="` + peer + `"}`: 0,
	})
}

// Each request is counted and timed under etcd's name for its type, and with its outcome.
func TestMetricsCountRequestsByTypeAndOutcome(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	client := cluster.KV("a")
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)

	nodetest.Put(t, client, "x", "v")
	nodetest.Put(t, client, "y", "v")
	nodetest.Expect(t, rpctypes.ErrGRPCLeaseNotFound)(client.Put(ctx, &pb.PutRequest{Key: []byte("x"), Lease: 1}))
	ok(client.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("y")}))
	nodetest.Get(t, client, "x")
	nodetest.Expect(t, rpctypes.ErrGRPCFutureRev)(client.Range(ctx, &pb.RangeRequest{Key: []byte("x"), Revision: 99}))

	reads := []*pb.RequestOp{nodetest.OpGet("x"), nodetest.OpGet("y")}
	ok(client.Txn(ctx, &pb.TxnRequest{Success: reads}))
	ok(client.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{nodetest.OpPut("z", "v"), nodetest.OpTxn(reads, nil)}}))
	ok(pb.NewLeaseClient(cluster.Dial("a")).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600}))
	ok(pb.NewAuthClient(cluster.Dial("a")).RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"}))

	stream, err := client.RangeStream(ctx, &pb.RangeRequest{Key: []byte("x")})
	nodetest.NoError(t, err)
	ok(stream.Recv())

	const request = "etcd_server_request_duration_seconds"
	const apply = "etcd_server_apply_duration_seconds"
	awaitMetrics(t, cluster.Member("a"), "exactly", map[string]float64{
		`etcd_mvcc_range_total`: 6, // one Range, two in each transaction, and the stream
		`etcd_mvcc_txn_total`:   2,

		`etcd_server_range_duration_seconds_count{success="true"}`:  1,
		`etcd_server_range_duration_seconds_count{success="false"}`: 1,

		request + `_count{success="true",type="Put"}`:         2,
		request + `_count{success="false",type="Put"}`:        1,
		request + `_count{success="true",type="DeleteRange"}`: 1,
		request + `_count{success="true",type="Range"}`:       1,
		request + `_count{success="false",type="Range"}`:      1,
		request + `_count{success="true",type="Txn"}`:         1,
		request + `_count{success="true",type="ReadonlyTxn"}`: 1,
		request + `_count{success="true",type="LeaseGrant"}`:  1,
		request + `_count{success="true",type="AuthRoleAdd"}`: 1,

		apply + `_count{op="Put",success="true",version="v3"}`:         2,
		apply + `_count{op="Put",success="false",version="v3"}`:        1,
		apply + `_count{op="DeleteRange",success="true",version="v3"}`: 1,
		apply + `_count{op="Txn",success="true",version="v3"}`:         1,
		apply + `_count{op="LeaseGrant",success="true",version="v3"}`:  1,
		apply + `_count{op="AuthRoleAdd",success="true",version="v3"}`: 1,
	})
	awaitMetrics(t, cluster.Member("a"), "more than", map[string]float64{
		`etcd_server_range_duration_seconds_sum{success="true"}`: 0,
		request + `_sum{success="true",type="Put"}`:              0,
		apply + `_sum{op="Put",success="true",version="v3"}`:     0,
	})
}

// Calls are counted by the client's API version. A client cannot create new series by inventing versions.
func TestClientVersionsInMetrics(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	a := cluster.Member("a")
	as := func(version string) context.Context {
		return metadata.AppendToOutgoingContext(nodetest.Context(t), rpctypes.MetadataClientAPIVersionKey, version)
	}

	const unknown = `etcd_server_client_requests_total{client_api_version="unknown",type="unary"}`
	before := metricstest.Scrape(t, a.Metrics)[unknown]

	// The last four versions are invalid or implausible, and count as unknown.
	for _, version := range []string{"3.5", "3.5", "3.7", "3.32", "3.-1", "7", "invented"} {
		nodetest.Expect(t, nil)(cluster.KV("a").Range(as(version), &pb.RangeRequest{Key: []byte("k")}))
	}
	nodetest.OpenWatch(as("3.6"), t, cluster.Dial("a")).Create(&pb.WatchCreateRequest{Key: []byte("k")})

	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_server_client_requests_total{client_api_version="3.5",type="unary"}`:  2,
		`etcd_server_client_requests_total{client_api_version="3.7",type="unary"}`:  1,
		`etcd_server_client_requests_total{client_api_version="3.6",type="stream"}`: 1,

		unknown: before + 4,
	})
}

// Hashes and snapshots are timed, and every open view of the store is counted until it is closed.
func TestMetricsCountHashesSnapshotsAndViews(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	a := cluster.Member("a")
	client := pb.NewMaintenanceClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)
	ok := nodetest.Expect(t, nil)

	ok(client.Hash(ctx, &pb.HashRequest{}))
	ok(client.HashKV(ctx, &pb.HashKVRequest{}))
	ok(client.HashKV(ctx, &pb.HashKVRequest{}))
	nodetest.Expect(t, rpctypes.ErrGRPCFutureRev)(client.HashKV(ctx, &pb.HashKVRequest{Revision: 99}))

	snapshot, err := client.Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		_, err = snapshot.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatalf("the snapshot ends with %v, want EOF", err)
	}

	view := a.Disk.Store.View()
	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_mvcc_hash_duration_seconds_count`:             1,
		`etcd_mvcc_hash_rev_duration_seconds_count`:         2,
		`etcd_disk_backend_snapshot_duration_seconds_count`: 1,
		`etcd_mvcc_db_open_read_transactions`:               1,
	})

	nodetest.NoError(t, view.Close())
	awaitMetrics(t, a, "exactly", map[string]float64{`etcd_mvcc_db_open_read_transactions`: 0})
}

// A member reports its file descriptors and its scrapes under the names that etcd uses.
func TestMetricsCountFileDescriptorsAndScrapes(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	if got, want := cluster.Metric("a", "os_fd_limit"), cluster.Metric("a", "process_max_fds"); got != want {
		t.Errorf("os_fd_limit = %g, want %g", got, want)
	}

	// The test is not parallel, so no other test closes as many files meanwhile.
	const connections = 50
	before := cluster.Metric("a", "os_fd_used")
	for range connections {
		nodetest.DialFrom(t, "127.0.0.1", cluster.Member("a").MetricsAddress())
	}
	awaitMetrics(t, cluster.Member("a"), "more than", map[string]float64{`os_fd_used`: before + connections/2})

	if got := cluster.Metric("a", `promhttp_metric_handler_requests_total{code="200"}`); got == 0 {
		t.Error("promhttp_metric_handler_requests_total = 0, want the earlier scrapes")
	}
	if got := cluster.Metric("a", "promhttp_metric_handler_requests_in_flight"); got == 0 {
		t.Error("promhttp_metric_handler_requests_in_flight = 0, want this scrape")
	}
}

// The metrics reflect a member that joins through a snapshot, is promoted, and is removed.
func TestMetricsFollowJoinPromotionAndRemoval(t *testing.T) {
	inVirtualTime(t, testMetricsFollowJoinPromotionAndRemoval)
}

func testMetricsFollowJoinPromotionAndRemoval(t *testing.T) {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.KeepEntries = 20 }, "a")
	fillForSnapshot(t, cluster, "a", 1)
	a := cluster.Member("a")
	b := cluster.Start(cluster.NewConfig("b"))
	client := pb.NewClusterClient(cluster.Dial("a"))
	ctx := nodetest.Context(t)

	// Over this link, the snapshot takes several seconds.
	cluster.Network.SetLink("a", "b", memnet.Link{BytesPerSecond: 256 << 10})
	added, err := client.MemberAdd(ctx, &pb.MemberAddRequest{
		PeerURLs:  []string{"http://" + b.Config.AdvertisePeer},
		IsLearner: true,
	})
	nodetest.NoError(t, err)

	const inProgress = "etcd_server_snapshot_apply_in_progress_total"
	const promotions = "etcd_server_learner_promote_successes"
	awaitMetrics(t, b, "exactly", map[string]float64{inProgress: 1})
	awaitMetrics(t, a, "exactly", map[string]float64{inProgress: 0, promotions: 0})
	cluster.AwaitSnapshots("b", 1)

	nodetest.Eventually(t, "the promotion", func() error {
		_, err := client.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: added.Member.ID})
		return err
	})
	cluster.AwaitEqual()
	awaitMetrics(t, a, "exactly", map[string]float64{promotions: 1})

	// Member b has saved one snapshot, which took more than a second.
	awaitMetrics(t, b, "more than", map[string]float64{`etcd_snap_db_save_total_duration_seconds_sum`: 1})
	awaitMetrics(t, b, "exactly", map[string]float64{
		inProgress: 0,
		promotions: 0,

		`etcd_snap_db_save_total_duration_seconds_count`: 1,
		`etcd_snap_db_fsync_duration_seconds_count`:      1,
	})

	// The removal commits another membership change, which must not count the remaining voter as promoted.
	nodetest.Expect(t, nil)(client.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: added.Member.ID}))
	nodetest.Eventually(t, "the end of the removed member's series", func() error {
		if page := cluster.MetricsPage("a", "/metrics").Text; strings.Count(page, "etcd_network_known_peers{") != 1 {
			return errors.New("etcd_network_known_peers does not have exactly one series")
		}
		return nil
	})
	awaitMetrics(t, a, "exactly", map[string]float64{promotions: 1})
}

// A read that reaches no quorum is counted as a failed read index, unless its client gives up almost at once.
func TestFailedReadIndexMetric(t *testing.T) { inVirtualTime(t, testFailedReadIndexMetric) }

func testFailedReadIndexMetric(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	leader := cluster.Leader()
	client := cluster.KV(leader)
	nodetest.Get(t, client, "k")
	cluster.Crash(cluster.Follower())

	for _, timeout := range []time.Duration{10 * time.Millisecond, time.Second} {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		_, err := client.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		cancel()
		if err == nil {
			t.Fatal("a read without a quorum has succeeded, want an error")
		}
	}

	synctest.Wait()
	awaitMetrics(t, cluster.Member(leader), "exactly", map[string]float64{`etcd_server_read_indexes_failed_total`: 1})
}

// awaitMetrics waits until the series exist, and are "exactly" or "more than" the given values.
func awaitMetrics(t *testing.T, m *nodetest.Member, relation string, values map[string]float64) {
	t.Helper()
	nodetest.Eventually(t, "metrics", func() error {
		all := metricstest.Scrape(t, m.Metrics)
		for series, want := range values {
			got, exists := all[series]
			holds := got == want
			if relation == "more than" {
				holds = got > want
			}
			if !exists || !holds {
				return fmt.Errorf("%s is %g (exists: %t), want %s %g", series, got, exists, relation, want)
			}
		}
		return nil
	})
}
