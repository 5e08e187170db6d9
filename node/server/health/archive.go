package health

import (
	"github.com/prometheus/client_golang/prometheus"

	"raftsman.dev/api/admin"
)

// archiveMetrics returns the metrics of the archive. Only a leader that archives has them.
func archiveMetrics(status func() *admin.Archive) prometheus.Collector {
	rpo := prometheus.NewDesc("raftsman_archive_rpo_seconds", "Age of the newest state that the archive has.", nil, nil)
	revision := prometheus.NewDesc("raftsman_archive_revision", "The newest archived revision.", nil, nil)
	healthy := prometheus.NewDesc("raftsman_archive_healthy",
		"1 if the last upload has succeeded, and a backup exists on which the archive can be replayed.", nil, nil)

	return prometheus.CollectorFunc(func(metrics chan<- prometheus.Metric) {
		s := status()
		if s == nil {
			return
		}
		if !s.Until.IsZero() {
			metrics <- prometheus.MustNewConstMetric(rpo, prometheus.GaugeValue, s.RPOSeconds)
		}
		metrics <- prometheus.MustNewConstMetric(revision, prometheus.GaugeValue, float64(s.Revision))
		metrics <- prometheus.MustNewConstMetric(healthy, prometheus.GaugeValue,
			boolToFloat(s.Problem == "" && !s.NeedsBackup))
	})
}
