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
		failed   = "raftsman_archive_proof_failed"
	)
	for _, c := range []struct {
		status *admin.Archive
		want   map[string]float64
	}{
		{nil, nil},
		{&admin.Archive{NeedsBackup: true}, map[string]float64{revision: 0, healthy: 0, failed: 0}},
		{&admin.Archive{Revision: 7, Problem: "no bucket"}, map[string]float64{revision: 7, healthy: 0, failed: 0}},
		{
			&admin.Archive{Revision: 7, RestoreProblem: "another cluster"},
			map[string]float64{revision: 7, healthy: 0, failed: 0},
		},
		{
			&admin.Archive{Proof: admin.ArchiveProof{
				From:    time.Unix(1, 0),
				Until:   time.Unix(2, 0),
				Time:    time.Unix(3, 0),
				Problem: "a delta is damaged",
			}},
			map[string]float64{
				revision: 0,
				healthy:  1,
				failed:   1,

				"raftsman_archive_proven_from_timestamp_seconds":  1,
				"raftsman_archive_proven_until_timestamp_seconds": 2,
				"raftsman_archive_last_proof_timestamp_seconds":   3,
			},
		},
		{
			&admin.Archive{Revision: 7, Until: time.Unix(1, 0), RPOSeconds: 3},
			map[string]float64{rpo: 3, revision: 7, healthy: 1, failed: 0},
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
