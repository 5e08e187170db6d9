package health

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"raftsman.dev/node/server/certs"
)

// Restrict serves the pages only to allowed clients. All others, such as the kubelet, get the verdict of /livez and
// /readyz without the reasons, which name members and files.
func Restrict(pages http.Handler, m Member, allowed func(*tls.ConnectionState) bool) http.Handler {
	probes := map[string][]Check{"/livez": m.Live, "/readyz": m.Ready}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checks, isProbe := probes[r.URL.Path]
		switch {
		case allowed(r.TLS):
			pages.ServeHTTP(w, r)
		case !isProbe || r.Method != http.MethodGet:
			http.Error(w, "this page requires a client certificate", http.StatusForbidden)
		case slices.ContainsFunc(checks, func(c Check) bool { return c.Run(r.Context()) != nil }):
			http.Error(w, "failed", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, "ok") // an error means that the client has disconnected
		}
	})
}

// tlsMetrics collects the metrics about certificates and handshakes.
func tlsMetrics(k *certs.Keeper) prometheus.CollectorFunc {
	return func(out chan<- prometheus.Metric) {
		failed := prometheus.NewDesc("raftsman_tls_reload_failed",
			"1 while the certificate files cannot be used, and previous ones stay in use.", nil, nil)
		out <- prometheus.MustNewConstMetric(failed, prometheus.GaugeValue, boolToFloat(k.Status().Problem != ""))

		for _, port := range certs.Ports() {
			collectPort(out, port, k.Stats(port))
		}
	}
}

func collectPort(out chan<- prometheus.Metric, port certs.Port, s certs.Stats) {
	emit := func(kind prometheus.ValueType, name, help string, value int64) {
		desc := prometheus.NewDesc("raftsman_tls_"+name, help, []string{"port"}, nil)
		out <- prometheus.MustNewConstMetric(desc, kind, float64(value), string(port))
	}

	emit(prometheus.GaugeValue, "plain_connections",
		"Open connections without TLS.", int64(s.Plain))
	emit(prometheus.GaugeValue, "anonymous_connections",
		"Open TLS connections without a client certificate.", int64(s.Anonymous))
	emit(prometheus.CounterValue, "handshake_failures_total",
		"Connections that were refused, or whose TLS handshake failed.", int64(s.FailedHandshakes))

	if !s.CertificateExpiry.IsZero() {
		emit(prometheus.GaugeValue, "certificate_expiry_timestamp_seconds",
			"When the port's certificate expires, in Unix time.", s.CertificateExpiry.Unix())
	}
	if !s.RootExpiry.IsZero() {
		emit(prometheus.GaugeValue, "root_expiry_timestamp_seconds",
			"When the last of the roots that the port trusts expires, in Unix time.", s.RootExpiry.Unix())
	}
}
