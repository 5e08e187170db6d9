package main

import (
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

const (
	clusterUID = "raftsman-cluster"

	// members selects the series of the chosen cluster's members.
	members selector = `job="etcd/$namespace/$cluster"`

	keyCalls = `grpc_service="etcdserverpb.KV"`
)

// cluster returns the dashboard of one cluster.
func cluster() board {
	return board{
		uid:   clusterUID,
		title: "Raftsman / Cluster",
		variables: []*dashboard.QueryVariableBuilder{
			labelVariable("namespace", "Namespace", "up{"+memberJobs+"}", "namespace"),
			labelVariable("cluster", "Cluster", "up{"+memberJobs+`, namespace="$namespace"}`, "name"),
		},
		rows: []row{overview(), requests(), replication(), storage(), resources(), protection()},
	}
}

// eachMember returns the value of a gauge on each member.
func eachMember(metric string) query { return query{"{{instance}}", members.of(metric)} }

// memberRate returns the rate of a counter on each member.
func memberRate(metric string) query { return query{"{{instance}}", members.rate("instance", metric)} }

// memberP99 returns the 99th percentile of a histogram on each member.
func memberP99(metric string) query {
	return query{"{{instance}}", members.quantile(0.99, "instance", metric)}
}

func overview() row {
	ready := "sum(" + members.of("raftsman_ready") + ")"
	healthy := "sum(" + members.of("raftsman_ready") + " * raftsman_healthy)"
	quorum := "(floor(max(" + members.of("raftsman_voters") + ") / 2) + 1)"

	return row{"Overview", []panel{
		figure("Leader", "The member that leads.", units.NoUnit, members.of("etcd_server_is_leader")+" == 1").
			TextMode(common.BigValueTextModeName).
			NoValue("none"),
		figure("Ready members", "Voters that serve clients.", units.Short, ready+" or vector(0)"),
		figure("Failures survived", "How many more members may fail. It is also 0 without a quorum.", units.Short,
			"clamp_min("+healthy+" - "+quorum+", 0) or vector(0)").
			Thresholds(colors("red", "green")),
		figure("Keys", "Keys in the store.", units.Short, "max("+members.of("etcd_debugging_mvcc_keys_total")+")"),
		figure("Room for data", "Free space above the reserve, on the fullest disk.", units.BytesIEC,
			"min("+members.of("raftsman_disk_free_bytes")+" - raftsman_disk_reserve_bytes)"),
		problems("Alerts", "Alerts of Raftsman that fire for this cluster.", "orange",
			`ALERTS{alertname=~"Raftsman.+", alertstate="firing", namespace="$namespace", name="$cluster"}`,
			members.of("raftsman_ready")),
	}}
}

func requests() row {
	const durations = "grpc_server_handling_seconds"

	return row{"Clients", []panel{
		graph("Requests", "Calls that read and write keys.", units.RequestsPerSecond,
			query{"{{grpc_method}}", members.rate("grpc_method", "grpc_server_started_total", keyCalls)}),
		graph("Latency", "Of the calls that read and write keys.", units.Seconds,
			query{"{{grpc_method}} p50", members.quantile(0.5, "grpc_method", durations, keyCalls)},
			query{"{{grpc_method}} p99", members.quantile(0.99, "grpc_method", durations, keyCalls)}),
		graph("Failed requests", "Unary calls that timed out or were rejected.", units.RequestsPerSecond,
			query{
				"{{grpc_code}}",
				members.rate("grpc_code", "grpc_server_handled_total", `grpc_type="unary"`, failedCodes),
			}),
		graph("Rejected requests", "Calls that a member rejected because of its state or a limit.",
			units.RequestsPerSecond,
			query{"{{reason}}", members.rate("reason", "raftsman_rejected_requests_total")}),
		graph("Watchers", "A watcher is behind until it has received the newest events.", units.Short,
			eachMember("raftsman_watchers"),
			query{"{{instance}} behind", members.of("raftsman_watchers_behind")}),
		graph("Traffic of clients", "Bytes of gRPC messages.", units.BytesPerSecondIEC,
			query{"received", members.rate("job", "etcd_network_client_grpc_received_bytes_total")},
			query{"sent", members.rate("job", "etcd_network_client_grpc_sent_bytes_total")}),
	}}
}

func replication() row {
	const link = "instance, To"
	unapplied := members.of("etcd_server_proposals_committed_total") + " - etcd_server_proposals_applied_total"

	return row{"Raft", []panel{
		graph("Committed entries", "All members that keep up have the same rate.", units.OpsPerSecond,
			query{
				"{{instance}}",
				"deriv(" + members.of("etcd_server_proposals_committed_total") + "[$__rate_interval])",
			}),
		graph("Waiting entries", "Proposals without an outcome, and committed entries that are not applied yet.",
			units.Short,
			query{"{{instance}} proposed", members.of("etcd_server_proposals_pending")},
			query{"{{instance}} committed", unapplied}),
		graph("Leader", "1 on the member that leads.", units.Short, eachMember("etcd_server_is_leader")),
		graph("Round trip", "99th percentile, from each member to the ID of each other one.", units.Seconds,
			query{"{{instance}} to {{To}}", members.quantile(0.99, link, "etcd_network_peer_round_trip_time_seconds")}),
		graph("Traffic to peers", "Bytes that each member sends.", units.BytesPerSecondIEC,
			memberRate("etcd_network_peer_sent_bytes_total"),
			query{"{{instance}} snapshots", members.rate("instance", "raftsman_snapshot_sent_bytes_total")}),
		graph("Lost and late messages", "Messages dropped for want of a connection, and late heartbeats.",
			units.OpsPerSecond,
			query{"{{instance}} dropped", members.rate("instance", "etcd_network_peer_sent_failures_total")},
			query{"{{instance}} late", members.rate("instance", "etcd_server_heartbeat_send_failures_total")}),
	}}
}

func storage() row {
	history := members.of("raftsman_store_revision") + " - raftsman_store_compacted_revision"

	return row{"Disk", []panel{
		graph("Log sync", "99th percentile. Every write waits for it on a majority of members.", units.Seconds,
			memberP99("etcd_disk_wal_fsync_duration_seconds")),
		graph("Apply", "99th percentile of applying a batch of entries to the store.", units.Seconds,
			memberP99("raftsman_apply_duration_seconds")),
		graph("Writes to the log", "Bytes that each member appends.", units.BytesPerSecondIEC,
			memberRate("etcd_disk_wal_write_bytes_total")),
		graph("Size of the store", "On disk, with the history.", units.BytesIEC,
			eachMember("etcd_mvcc_db_total_size_in_bytes")),
		graph("Free disk space", "Below the reserve, puts may be rejected.", units.BytesIEC,
			eachMember("raftsman_disk_free_bytes"),
			query{"reserve", "max(" + members.of("raftsman_disk_reserve_bytes") + ")"}),
		graph("History", "Revisions since the last compaction.", units.Short,
			query{"revisions", "max(" + history + ")"}),
	}}
}

func resources() row {
	used := members.of("raftsman_request_memory_bytes") + " / raftsman_request_memory_limit_bytes"

	return row{"Processes", []panel{
		graph("CPU", "Processors in use.", units.Short, memberRate("process_cpu_seconds_total")),
		graph("Memory", "Resident memory.", units.BytesIEC, eachMember("process_resident_memory_bytes")),
		graph("Memory for requests", "At 100 %, requests wait or are rejected.", units.PercentUnit,
			query{"{{instance}}", used}),
	}}
}

func protection() row {
	expiry := "min by (port) (" + members.of("raftsman_tls_certificate_expiry_timestamp_seconds") + ") - time()"

	const backups selector = `namespace="$namespace", name="$cluster"`
	newest := func(metric string) string { return "max by (schedule) (" + backups.of(metric) + ")" }

	return row{"Backups and security", []panel{
		graph("Age of the newest backup", "For each schedule, and for backups by hand. Empty without a backup.",
			units.Seconds,
			query{"backup {{schedule}}", "time() - " + newest("raftsman_backup_last_success_timestamp_seconds")}),
		graph("Size of the newest backup", "As it is stored. Empty without a backup.", units.BytesIEC,
			query{"backup {{schedule}}", newest("raftsman_backup_last_size_bytes")}),
		graph("RaftBackups", "The existing ones, by state.", units.Short,
			query{"{{state}}", "sum by (state) (" + backups.of("raftsman_backups") + ")"}),
		graph("Age of the archive",
			"The writes of this period would be lost with all volumes. Empty without an archive.",
			units.Seconds,
			query{"age", "max(" + members.of("raftsman_archive_rpo_seconds") + ")"}),
		graph("Lag of the standby",
			"The writes of this period would be lost in a failover. Empty unless it is a standby.",
			units.Seconds,
			query{"lag", "max(" + members.of("raftsman_standby_lag_seconds") + ")"}),
		graph("Denied", "Calls without a permission, and failed TLS handshakes.", units.RequestsPerSecond,
			query{"{{reason}}", members.rate("reason", "raftsman_denied_requests_total")},
			query{"handshake on {{port}} port", members.rate("port", "raftsman_tls_handshake_failures_total")}),
		graph("Certificates expire in", "For each port, on the member where it is first.", units.Seconds,
			query{"{{port}}", expiry}),
	}}
}
