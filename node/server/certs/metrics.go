package certs

import (
	"time"

	"raftsman.dev/node/metrics"
)

// RegisterMetrics registers the certificate and handshake metrics.
func (k *Keeper) RegisterMetrics(r *metrics.Registry) {
	r.Flag("raftsman_tls_reload_failed",
		"1 while the certificate files cannot be used, and previous ones stay in use.",
		func() bool {
			k.mu.Lock()
			defer k.mu.Unlock()
			return k.mu.problem != ""
		})

	byPort := func(name string, kind metrics.Type, help string, read func(Stats) (value float64, exists bool)) {
		m := metrics.Metric{Name: name, Type: kind, Labels: []string{"port"}, Help: help}
		r.Register(m, func(s metrics.Series) {
			for _, port := range Ports() {
				if value, exists := read(k.Stats(port)); exists {
					s.Value(value, string(port))
				}
			}
		})
	}
	byPort("raftsman_tls_plain_connections", metrics.TypeGauge,
		"Open connections without TLS.",
		func(s Stats) (float64, bool) { return float64(s.Plain), true })
	byPort("raftsman_tls_anonymous_connections", metrics.TypeGauge,
		"Open TLS connections without a client certificate.",
		func(s Stats) (float64, bool) { return float64(s.Anonymous), true })
	byPort("raftsman_tls_handshake_failures_total", metrics.TypeCounter,
		"Connections that were refused, or whose TLS handshake failed.",
		func(s Stats) (float64, bool) { return float64(s.FailedHandshakes), true })
	byPort("raftsman_tls_certificate_expiry_timestamp_seconds", metrics.TypeGauge,
		"When the port's certificate or a CA in its chain expires, whichever is first, in Unix time.",
		func(s Stats) (float64, bool) { return timestamp(s.CertificateExpiry) })
	byPort("raftsman_tls_certificate_lifetime_seconds", metrics.TypeGauge,
		"Validity period of the port's certificate, or of a CA in its chain that expires first and has a shorter one.",
		func(s Stats) (float64, bool) { return s.CertificateLifetime.Seconds(), s.CertificateLifetime > 0 })
	byPort("raftsman_tls_ca_expiry_timestamp_seconds", metrics.TypeGauge,
		"When the last of the CAs that the port trusts expires, in Unix time.",
		func(s Stats) (float64, bool) { return timestamp(s.CAExpiry) })

	byUser := func(name, help string, read func(clientCertificate) float64) {
		m := metrics.Metric{Name: name, Type: metrics.TypeGauge, Labels: []string{"user"}, Help: help}
		r.Register(m, func(s metrics.Series) {
			for _, c := range k.clientCertificates() {
				s.Value(read(c), c.user)
			}
		})
	}
	byUser("raftsman_tls_client_certificate_expiry_timestamp_seconds",
		"When the most urgent certificate of the user's open connections or a CA in its chain expires, in Unix time. "+
			"Covers 32 users: those with an overdue renewal, then those with the earliest expiry. "+
			"Projected Pod certificates are not covered.",
		func(c clientCertificate) float64 { return float64(c.NotAfter.Unix()) })
	byUser("raftsman_tls_client_certificate_lifetime_seconds",
		"Validity period of the user's most urgent certificate, "+
			"or of a CA in its chain that expires first and has a shorter one.",
		func(c clientCertificate) float64 { return c.Lifetime.Seconds() })
}

func timestamp(t time.Time) (seconds float64, exists bool) { return float64(t.Unix()), !t.IsZero() }
