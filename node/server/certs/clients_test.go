package certs

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
)

// issue returns the TLS config of a client whose certificate is valid for the given time from now on.
func (f *fixture) issue(leaf pki.Leaf, lifetime time.Duration) *tls.Config {
	files := caFiles(f.dir, clientCA)
	ca := must(pki.ParseCA(pki.KeyPair{Cert: must(os.ReadFile(files.Cert)), Key: must(os.ReadFile(files.Key))}))
	pair := must(ca.Issue(leaf, f.clock, lifetime))

	config := anonymous()
	config.Certificates = []tls.Certificate{must(tls.X509KeyPair(pair.Cert, pair.Key))}
	return config
}

// wantClientProblem checks that the status has exactly one problem, which contains want, or none if want is empty.
func (f *fixture) wantClientProblem(want string) {
	f.t.Helper()
	got := f.Status().ClientProblems
	if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
		f.t.Errorf("ClientProblems = %q, want %q", got, want)
	}
}

func TestClientThatNeverReloadsItsCertificate(t *testing.T) {
	const day = 24 * time.Hour
	f := newFixture(t)
	registry := metrics.NewRegistry()
	f.RegisterMetrics(registry)

	// The user shop has two replicas. The one at address 3 restarts after the renewal, and the one at 2 does not.
	shop := pki.Leaf{CommonName: "shop", Client: true}
	stale, expiry := f.issue(shop, 90*day), f.clock.Add(90*day)
	var connections []net.Conn
	for range 2 {
		connections = append(connections, must(f.connectFrom(2, Client, stale)))
	}
	must(f.connectFrom(4, Client, f.issue(pki.ServiceAccount{Namespace: "web", Name: "app"}.Leaf(), time.Hour)))

	f.clock = f.clock.Add(74 * day)
	must(f.connectFrom(3, Client, f.issue(shop, 90*day)))
	f.wantClientProblem("")
	const series = `raftsman_tls_client_certificate_expiry_timestamp_seconds{user="shop"}`
	if got := metricstest.Scrape(t, registry)[series]; got != float64(expiry.Unix()) {
		t.Errorf("%s = %v, want %v", series, got, expiry.Unix())
	}

	f.clock = f.clock.Add(2 * day)
	f.wantClientProblem(`user "shop" is connected from 127.0.0.2 with a certificate that is valid only until`)

	// After the expiry, the client loses its connections and cannot open new ones.
	f.clock = f.clock.Add(15 * day)
	for _, c := range connections {
		_ = c.Close() // the client does not read the TLS alert
	}
	f.wantClientProblem("")
	if _, err := f.connectFrom(2, Client, stale); err == nil {
		t.Fatal("an expired certificate was accepted")
	}
	f.wantClientProblem(`the certificate of user "shop" from 127.0.0.2 was rejected: `)

	f.clock = f.clock.Add(rejectionRetention)
	f.wantClientProblem("")
}

// Port scanners and misdirected health checks present no certificate.
func TestRejectionWithoutCertificateIsNoClientProblem(t *testing.T) {
	f := newFixture(t)
	for _, config := range []*tls.Config{nil, anonymous()} {
		if _, err := f.connect(Client, config); err == nil {
			t.Fatal("a client without a certificate was accepted")
		}
	}
	f.wantClientProblem("")
}

// Fresh short-lived certificates expire first, but must not hide an overdue certificate of the same or another user.
func TestOverdueUserAmongManyFreshOnes(t *testing.T) {
	const day = 24 * time.Hour
	f := newFixture(t)
	registry := metrics.NewRegistry()
	f.RegisterMetrics(registry)

	shop := pki.Leaf{CommonName: "shop", Client: true}
	expiry := f.clock.Add(90 * day)
	must(f.connect(Client, f.issue(shop, 90*day)))

	f.clock = f.clock.Add(80 * day)
	must(f.connect(Client, f.issue(shop, 2*day)))
	for i := range maxReportedUsers {
		must(f.connect(Client, f.issue(pki.Leaf{CommonName: fmt.Sprint("user-", i), Client: true}, day)))
	}

	f.wantClientProblem(`user "shop" is connected`)
	const series = `raftsman_tls_client_certificate_expiry_timestamp_seconds{user="shop"}`
	if got := metricstest.Scrape(t, registry)[series]; got != float64(expiry.Unix()) {
		t.Errorf("%s = %v, want %v", series, got, expiry.Unix())
	}
}

// The limit on the reported users must drop the certificates that expire last.
func TestEarliestExpiriesOfManyUsers(t *testing.T) {
	f := newFixture(t)
	for days := 2 * maxReportedUsers; days > 0; days-- {
		leaf := pki.Leaf{CommonName: fmt.Sprint("user-", days), Client: true}
		must(f.connectFrom(2, Client, f.issue(leaf, time.Duration(days)*24*time.Hour)))
	}

	reported := f.clientCertificates()
	if len(reported) != maxReportedUsers {
		t.Fatalf("reported users = %d, want %d", len(reported), maxReportedUsers)
	}
	for i, c := range reported {
		if want := fmt.Sprint("user-", i+1); c.user != want {
			t.Errorf("reported user %d = %s, want %s", i, c.user, want)
		}
	}
}
