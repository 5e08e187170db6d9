// Package metrics lets each package of a member declare its own metrics, and serves them to Prometheus.
//
// A package counts in fields of its own: atomic integers, and a Histogram for durations. Its method RegisterMetrics, in
// the file metrics.go, gives each value a name and a description. The Registry reads the values when it is scraped, so
// a request pays only for a few atomic additions. This package has no clock and no global state.
//
// A metric that etcd has too is exported under etcd's name, with etcd's labels and unit, so that dashboards and alerts
// for etcd work. All other names begin with raftsman_.
package metrics
