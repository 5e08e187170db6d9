package integration

import (
	"crypto/tls"
	"net/http"
	"testing"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// checkPage checks whether a client with the TLS settings can read a page. A nil config means plain text.
func checkPage(t *testing.T, config *tls.Config, address, path string, want bool) {
	t.Helper()
	url := nodetest.BaseURL(config, address) + path
	r, err := nodetest.HTTPClient(config).Get(url)
	served := err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	if served != want {
		t.Errorf("GET %s: served = %t (error: %v), want %t", url, served, err, want)
	}
}

// Who may read the metrics is independent of the client mode, once it is set explicitly.
func TestAnonymousMetricsAreIndependentOfTheClientMode(t *testing.T) {
	t.Parallel()
	cluster := nodetest.NewTLSCluster(t)
	cluster.Bootstrap(func(cfg *node.Config) {
		cluster.WithTLS(cfg)
		cfg.Pprof = true
	}, "a")
	m := cluster.Member("a")
	anonymous := &tls.Config{RootCAs: cluster.ClientTLS.RootCAs, ServerName: cluster.ClientTLS.ServerName}

	publish := func(mode pki.Mode, anonymousMetrics *bool) {
		cluster.RollOut(map[string][]byte{
			pki.FileClientMode:   []byte(mode),
			pki.FileClientGrants: pki.Grants{AnonymousMetrics: anonymousMetrics}.Encode(),
		}, func() {})
	}

	publish(pki.ModeRequire, new(true))
	checkOnlyPortsServe(t, cluster, "plain text with open metrics", nil, "metrics")
	checkOnlyPortsServe(t, cluster, "no certificate with open metrics", anonymous, "metrics")
	checkPage(t, anonymous, m.MetricsAddress(), "/debug/pprof/", false)
	checkPage(t, cluster.ClientTLS, m.MetricsAddress(), "/debug/pprof/", true)

	publish(pki.ModeAllow, new(false))
	for _, address := range []string{m.MetricsAddress(), m.ClientAddress()} {
		checkPage(t, nil, address, "/metrics", false)
		checkPage(t, anonymous, address, "/metrics", false)
		checkPage(t, anonymous, address, "/livez", true)
		checkPage(t, cluster.ClientTLS, address, "/metrics", true)
	}
	checkPage(t, nil, m.ClientAddress(), "/version", true)

	publish(pki.ModeAllow, nil)
	checkOnlyPortsServe(t, cluster, "plain text without a setting", nil, "client", "metrics")

	publish(pki.ModeRequire, nil)
	checkNoPortServes(t, cluster, "plain text without the flag", nil)
	cluster.RestartWith("a", func(cfg *node.Config) { cfg.AnonymousMetrics = true })
	checkOnlyPortsServe(t, cluster, "plain text with the flag", nil, "metrics")
}
