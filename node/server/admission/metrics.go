package admission

import "raftsman.dev/node/metrics"

// RegisterMetrics adds the metrics of the quota.
func (q *Quota) RegisterMetrics(r *metrics.Registry) {
	r.Gauge("raftsman_request_memory_bytes",
		"Memory of requests that are being processed and of responses that are not sent yet.",
		func() float64 { return float64(q.Used()) })
	r.Gauge("raftsman_request_memory_limit_bytes",
		"Memory that requests and responses may take. Beyond it, requests wait or are rejected.",
		func() float64 { return float64(q.Limit()) })
	r.Counter("raftsman_slow_clients_disconnected_total",
		"Connections that were closed because the client did not read its responses.",
		func() uint64 { return uint64(q.Disconnected()) })
}
