package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/node/metrics/metricstest"
	"raftsman.dev/node/nodetest"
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
etcd_mvcc_delete_total counter`

// TestMetricsOfEtcd: a member exports etcd's metrics from its start, and they follow requests and failures.
func TestMetricsOfEtcd(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a", "b")
	page := cluster.MetricsPage("a", "/metrics").Text
	for line := range strings.Lines(strings.TrimSpace(etcdMetrics)) {
		if !strings.Contains(page, "\n# TYPE "+line) {
			t.Errorf("the member does not export %s", line)
		}
	}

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
	a := cluster.Member("a")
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
	awaitMetrics(t, a, "more than", map[string]float64{
		`etcd_server_leader_changes_seen_total`:                               0,
		`etcd_disk_wal_fsync_duration_seconds_sum`:                            0,
		`etcd_disk_backend_commit_duration_seconds_sum`:                       0,
		`etcd_debugging_mvcc_db_compaction_keys_total`:                        0,
		`etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count`: 0,
		`etcd_network_client_grpc_received_bytes_total`:                       24,
		`etcd_network_client_grpc_sent_bytes_total`:                           24,
		`etcd_network_peer_sent_bytes_total{To="` + peer + `"}`:               0,
		`etcd_network_peer_received_bytes_total{From="` + peer + `"}`:         0,
		`etcd_network_peer_round_trip_time_seconds_sum{To="` + peer + `"}`:    0,
	})

	cluster.Crash("b")
	awaitMetrics(t, a, "exactly", map[string]float64{
		`etcd_server_has_leader`:                     0,
		`raftsman_peer_connected{To="` + peer + `"}`: 0,
	})
	nodetest.Fetch(t, http.DefaultClient, "http://"+a.MetricsAddress()+"/health", "")
	awaitMetrics(t, a, "more than", map[string]float64{
		`etcd_server_health_failures`:                              0,
		`etcd_network_peer_sent_failures_total{To="` + peer + `"}`: 0,
	})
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
