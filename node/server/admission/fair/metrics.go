package fair

import "raftsman.dev/node/metrics"

// RegisterMetrics registers the metrics of the given queues. The label "queue" holds each queue's name.
func RegisterMetrics(r *metrics.Registry, queues ...*Queue) {
	register := func(name string, kind metrics.Type, help string, collect func(metrics.Series, *Queue)) {
		m := metrics.Metric{Name: name, Type: kind, Labels: []string{"queue"}, Help: help}
		r.Register(m, func(s metrics.Series) {
			for _, q := range queues {
				collect(s, q)
			}
		})
	}

	register("raftsman_admission_queue_length", metrics.TypeGauge,
		"Requests that wait for memory, for a processor, or for room in the log (queue: memory, processors, writes).",
		func(s metrics.Series, q *Queue) { s.Value(float64(q.waiting.Load()), q.name) })
	register("raftsman_admission_wait_duration_seconds", metrics.TypeHistogram,
		"Time that requests have waited in a queue. Requests that found room at once are not counted.",
		func(s metrics.Series, q *Queue) { s.Histogram(q.waits, q.name) })
	register("raftsman_admission_rejected_total", metrics.TypeCounter,
		"Requests for which a queue had no room in time.",
		func(s metrics.Series, q *Queue) { s.Value(float64(q.rejected.Load()), q.name) })
}
