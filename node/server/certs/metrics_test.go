package certs_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
	"raftsman.dev/node/server/certs"
)

// TestTLSMetricsFollowFiles checks that only ports with a certificate have expiry metrics, and that unusable files do
// not change them.
func TestTLSMetricsFollowFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	now := time.Now()
	if err := certs.Create(dir, "demo", []string{"localhost"}, now, time.Hour); err != nil {
		t.Fatal(err)
	}
	// Configure only the peer port's files, so that the client port has no certificate.
	files := certs.Options{Dir: filepath.Join(dir, certs.DirMember)}.Files(certs.Peer)
	keeper, err := certs.Load(t.Context(), certs.Options{Peer: files}, time.Now, logr.Discard())
	if err != nil {
		t.Fatal(err)
	}

	r := metrics.NewRegistry()
	keeper.RegisterMetrics(r)

	// check verifies the flag for failed reloads, and that the expiry times are still those of the original files.
	check := func(reloadFailed float64) {
		t.Helper()
		got := metricstest.Scrape(t, r)
		if got["raftsman_tls_reload_failed"] != reloadFailed {
			t.Errorf("raftsman_tls_reload_failed = %v, want %v", got["raftsman_tls_reload_failed"], reloadFailed)
		}

		for kind, lifetime := range map[string]time.Duration{"certificate": time.Hour, "ca": certs.CALifetime} {
			name := "raftsman_tls_" + kind + "_expiry_timestamp_seconds"
			peer := name + `{port="peer"}`
			if want := float64(now.Add(lifetime).Unix()); got[peer] != want {
				t.Errorf("%s = %v, want %v", peer, got[peer], want)
			}
			if _, exists := got[name+`{port="client"}`]; exists {
				t.Errorf("%s has a series for the client port, want none without a certificate", name)
			}
		}
	}
	check(0)

	if err := os.WriteFile(files.Cert, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	keeper.Reload(t.Context())
	check(1)
}
