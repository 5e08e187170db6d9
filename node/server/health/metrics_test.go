package health

import (
	"maps"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

// TestArchiveMetricsFollowStatus checks the metrics for each archive status. An unknown value must be absent, because
// an age of 0 would silence every alert.
func TestArchiveMetricsFollowStatus(t *testing.T) {
	const (
		rpo      = "raftsman_archive_rpo_seconds"
		revision = "raftsman_archive_revision"
		healthy  = "raftsman_archive_healthy"
	)
	for _, c := range []struct {
		status *admin.Archive
		want   map[string]float64
	}{
		{nil, nil},
		{&admin.Archive{NeedsBackup: true}, map[string]float64{revision: 0, healthy: 0}},
		{&admin.Archive{Revision: 7, Problem: "no bucket"}, map[string]float64{revision: 7, healthy: 0}},
		{&admin.Archive{Revision: 7, RestoreProblem: "another cluster"}, map[string]float64{revision: 7, healthy: 0}},
		{
			&admin.Archive{Revision: 7, Until: time.Unix(1, 0), RPOSeconds: 3},
			map[string]float64{rpo: 3, revision: 7, healthy: 1},
		},
	} {
		r := metrics.NewRegistry()
		RegisterArchiveMetrics(r, func() *admin.Archive { return c.status })
		got := metricstest.Scrape(t, r)
		if !maps.Equal(got, c.want) {
			t.Errorf("status %+v: metrics = %v, want %v", c.status, got, c.want)
		}
	}
}
