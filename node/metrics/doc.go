// Package metrics lets each package of a member declare its own metrics, and serves them to Prometheus.
//
// A package keeps its counts in its own fields: atomic integers, and a Histogram for durations. Its RegisterMetrics
// method, in the file metrics.go, gives each value a name and a description. The Registry reads the values only when it
// is scraped, so a request costs just a few atomic additions. This package has no global state.
//
// A metric that also exists in etcd is exported with etcd's name, labels and unit, so that dashboards and alerts for
// etcd keep working. All other names begin with raftsman_. docs/reference/differences.md lists the etcd metrics that do
// not apply to Raftsman.
//
// # Add a metric
//
//  1. If the value does not exist yet, add an atomic counter or a histogram to the package in which the event happens,
//     like the type counters in node/replication/runner. Check the other callers of the function in which you count:
//     health probes and the member's startup call many of the same functions as client requests.
//  2. Declare it in that package's RegisterMetrics. If etcd has the metric, use etcd's name, labels and unit. Otherwise
//     the name of a counter ends in _total.
//  3. Test it in node/integration, as below. TestReadMetric is such a test, and TestPagesWithoutQuorum loses a quorum.
//  4. Run `make generate` for docs/reference/metrics.md, and add a line to CHANGELOG.md.
//
// The test:
//
//	cluster := nodetest.StartCluster(t, nil, "a")
//	nodetest.Get(t, cluster.KV("a"), "k") // what is counted
//	if got := cluster.Metric("a", "raftsman_NAME_total"); got != 1 {
//
// The operator's metrics are in controllers/metrics.go, with their test beside them.
//
// An alert is a rule in charts/raftsman/monitoring/alerts.yaml, a section in docs/guides/runbooks.md, and a case in
// hack/e2e/suites/monitoring/rules_test.go; tests demand all three. The dashboards are Go code in
// hack/tools/dashboards. `make test-monitoring` tests alerts and dashboards with Prometheus.
package metrics
