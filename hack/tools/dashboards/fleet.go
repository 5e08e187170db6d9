package main

import (
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

const (
	memberJobs = `job=~"etcd/.+/.+"`

	// allMembers selects the series of the members in the chosen namespaces, and allClusters the operator's series.
	allMembers  selector = memberJobs + `, namespace=~"$namespace"`
	allClusters selector = `namespace=~"$namespace"`

	byCluster     = "namespace, name"
	clusterLegend = "{{namespace}}/{{name}}"
)

// fleet returns the dashboard of all clusters and of the operator.
func fleet() board {
	return board{
		uid:   "raftsman-fleet",
		title: "Raftsman / Fleet",
		variables: []*dashboard.QueryVariableBuilder{
			labelVariable("namespace", "Namespace", "up{"+memberJobs+"}", "namespace").
				Multi(true).
				IncludeAll(true).
				AllValue(".*"),
		},
		rows: []row{fleetOverview(), fleetLoad(), fleetOperator()},
	}
}

// perCluster aggregates the series of an expression for each cluster.
func perCluster(aggregation, expr string) string {
	return aggregation + " by (" + byCluster + ") (" + expr + ")"
}

// expectedClusters has a series for each cluster that should serve. Members that are down export nothing, so a panel
// that looked only at their metrics would lose the clusters in the worst state. Prometheus still has the series up for
// them. Once their Pods are gone too, only the operator knows the cluster.
func expectedClusters() string {
	scraped := perCluster("max", allMembers.of("up"))
	desired := perCluster("max", allClusters.of("raftsman_cluster_members", `kind="desired"`))
	available := perCluster("max", allClusters.of("raftsman_cluster_condition", `condition="Available"`))

	return "(" + scraped + " or (" + desired + " > 0 unless " + available + " == 1))"
}

func fleetOverview() row {
	hasLeader := perCluster("max", allMembers.of("etcd_server_has_leader"))
	ready := perCluster("sum", allMembers.of("raftsman_ready"))
	voters := perCluster("max", allMembers.of("raftsman_voters"))
	free := allMembers.of("raftsman_disk_free_bytes") + " / raftsman_disk_size_bytes"
	expiry := allMembers.of("raftsman_tls_certificate_expiry_timestamp_seconds")
	backedUp := allClusters.of("raftsman_backup_last_success_timestamp_seconds")
	noSpace := perCluster("max", allMembers.of("raftsman_no_space"))
	stalled := allClusters.of("raftsman_cluster_condition", `condition="Stalled"`)
	expected := expectedClusters()

	return row{"Overview", []panel{
		figure("Clusters", "Clusters that Prometheus scrapes, or that the operator reports as down.", units.Short,
			"count("+expected+")"),
		problems("Without a leader", "Clusters in which no member that answers knows a leader.", "red",
			expected+" unless "+hasLeader+" == 1", expected),
		problems("With a member down", "Clusters in which a voter is not ready or does not answer.", "orange",
			expected+" unless "+ready+" >= "+voters, expected),
		problems("Out of space", "Clusters that reject puts for lack of disk space.", "red",
			noSpace+" == 1", noSpace),
		problems("Stalled", "RaftClusters on which the operator cannot continue without a person.", "red",
			stalled+" == 1", stalled),
		problems("Alerts", "Alerts of Raftsman that fire.", "orange",
			allClusters.of("ALERTS", `alertname=~"Raftsman.+"`, `alertstate="firing"`), ready),
		clusterTable(
			column{"Has a leader", units.BoolYesNo, hasLeader + " or 0 * " + expected},
			column{"Ready", units.Short, ready + " or 0 * " + expected},
			column{"Voters", units.Short, voters},
			column{"Keys", units.Short, perCluster("max", allMembers.of("etcd_debugging_mvcc_keys_total"))},
			column{"Store", units.BytesIEC, perCluster("max", allMembers.of("etcd_mvcc_db_total_size_in_bytes"))},
			column{"Least free disk", units.PercentUnit, perCluster("min", free)},
			column{"Age of the newest backup", units.Seconds, "time() - " + perCluster("max", backedUp)},
			column{"Certificates expire in", units.Seconds, perCluster("min", expiry) + " - time()"},
		),
	}}
}

func fleetLoad() row {
	const unary = `grpc_type="unary"`
	elections := "increase(" + allMembers.of("etcd_server_leader_changes_seen_total") + "[15m])"
	syncs := allMembers.quantile(0.99, byCluster+", instance", "etcd_disk_wal_fsync_duration_seconds")

	return row{"Load", []panel{
		graph("Requests", "Unary calls of clients.", units.RequestsPerSecond,
			query{clusterLegend, allMembers.rate(byCluster, "grpc_server_started_total", unary)}),
		graph("Failed requests", "Unary calls that timed out or were rejected.", units.RequestsPerSecond,
			query{clusterLegend, allMembers.rate(byCluster, "grpc_server_handled_total", unary, failedCodes)}),
		graph("Latency, p99", "Of the calls that read and write keys.", units.Seconds,
			query{clusterLegend, allMembers.quantile(0.99, byCluster, "grpc_server_handling_seconds", keyCalls)}),
		graph("Log sync, p99", "Of each cluster's slowest member.", units.Seconds,
			query{clusterLegend, perCluster("max", syncs)}),
		graph("Changes of leader", "In the last 15 minutes.", units.Short,
			query{clusterLegend, perCluster("max", elections)}),
		graph("Size of the store", "Of each cluster's largest member.", units.BytesIEC,
			query{clusterLegend, perCluster("max", allMembers.of("etcd_mvcc_db_total_size_in_bytes"))}),
	}}
}

func fleetOperator() row {
	const reconciler selector = `controller="raftcluster"`

	return row{"Operator", []panel{
		graph("Conditions", "Number of RaftClusters on which each condition is True.", units.Short,
			query{"{{condition}}", "sum by (condition) (" + allClusters.of("raftsman_cluster_condition") + ")"}),
		graph("Steps", "Steps that the operator plans, in all namespaces. None means that nothing is to do.",
			units.OpsPerSecond,
			query{"{{kind}}", "sum by (kind) (rate(raftsman_operator_steps_total[$__rate_interval]))"}),
		graph("Reconciles", "By result, in all namespaces.", units.OpsPerSecond,
			query{"{{result}}", reconciler.rate("result", "controller_runtime_reconcile_total")}),
	}}
}
