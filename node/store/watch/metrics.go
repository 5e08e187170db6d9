package watch

import "raftsman.dev/node/metrics"

// RegisterMetrics registers the watch metrics with r.
func (h *Hub) RegisterMetrics(r *metrics.Registry) {
	r.Gauge("raftsman_watchers",
		"Watchers of this member's clients.",
		func() float64 { return float64(h.Stats().Watchers) })
	r.Gauge("raftsman_watchers_behind",
		"Watchers that have not received all events up to the newest revision.",
		func() float64 { return float64(h.Stats().Behind) })
	r.Counter("raftsman_watch_events_total",
		"Events queued for watchers.",
		func() uint64 { return h.Stats().Events })
	r.Gauge("raftsman_watch_queued_bytes",
		"Bytes of events that clients have not received yet.",
		func() float64 { return float64(h.Stats().QueuedBytes) })
}
