package admission

import "raftsman.dev/node/metrics"

// RegisterMetrics adds the metrics of the quota.
func (q *Quota) RegisterMetrics(r *metrics.Registry) {
	r.Gauge("raftsman_request_memory_bytes",
		"Memory of clients: their connections, requests, unsent responses, watchers and queued events.",
		func() float64 { return float64(q.Used()) })
	r.Gauge("raftsman_request_memory_limit_bytes",
		"Memory that clients may take. Beyond it, requests wait or are rejected.",
		func() float64 { return float64(q.Limit()) })
	r.Counter("raftsman_slow_clients_disconnected_total",
		"gRPC connections that were closed because the client did not finish a request or read a response.",
		q.stalled.Load)
	r.Counter("raftsman_client_connections_dropped_total",
		"Client connections that were refused for lack of memory, or closed in favor of another client.",
		q.dropped.Load)
}
