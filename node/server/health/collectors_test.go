package health

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/server/certs"
)

// gather returns the gauges of a collector by name, followed by the values of their labels.
func gather(t *testing.T, c prometheus.Collector) map[string]float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}

	gauges := map[string]float64{}
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			name := family.GetName()
			for _, label := range metric.GetLabel() {
				name += " " + label.GetValue()
			}
			if gauge := metric.GetGauge(); gauge != nil {
				gauges[name] = gauge.GetValue()
			}
		}
	}
	return gauges
}

// TestArchiveMetricsFollowStatus: a value that is not known is absent, because an age of 0 would satisfy every alert.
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
		{
			&admin.Archive{Revision: 7, Until: time.Unix(1, 0), RPOSeconds: 3},
			map[string]float64{rpo: 3, revision: 7, healthy: 1},
		},
	} {
		got := gather(t, archiveMetrics(func() *admin.Archive { return c.status }))
		if !maps.Equal(got, c.want) {
			t.Errorf("%+v: %v, want %v", c.status, got, c.want)
		}
	}
}

// TestTLSMetricsFollowFiles: only ports with a certificate have an expiry, and unusable files do not change it.
func TestTLSMetricsFollowFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	now := time.Now()
	if err := certs.Create(dir, "demo", []string{"localhost"}, now, time.Hour); err != nil {
		t.Fatal(err)
	}
	files := certs.Options{Dir: filepath.Join(dir, certs.DirMember)}.Files(certs.Peer)
	keeper, err := certs.Load(certs.Options{Peer: files}, time.Now, logr.Discard())
	if err != nil {
		t.Fatal(err)
	}

	check := func(reloadFailed float64) {
		t.Helper()
		got := gather(t, tlsMetrics(keeper))
		if got["raftsman_tls_reload_failed"] != reloadFailed {
			t.Errorf("raftsman_tls_reload_failed is not %v: %v", reloadFailed, got)
		}

		for _, kind := range []string{"certificate", "root"} {
			name := "raftsman_tls_" + kind + "_expiry_timestamp_seconds"
			if want := float64(now.Add(time.Hour).Unix()); got[name+" peer"] != want {
				t.Errorf("%s of the peer port is %v, want %v", name, got[name+" peer"], want)
			}
			if _, exists := got[name+" client"]; exists {
				t.Errorf("the client port has no certificate, but %s", name)
			}
		}
	}
	check(0)

	if err := os.WriteFile(files.Cert, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	keeper.Reload()
	check(1)
}
