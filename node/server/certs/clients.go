package certs

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/pki"
)

// This file reports on the certificates of clients. A certificate is checked only during the handshake, so a client
// that never reloads it keeps working after the expiry, and fails when a member restarts.

const (
	// maxReportedUsers bounds the number of series in the metrics. The most urgent users are reported.
	maxReportedUsers = 32
	// maxProjectedLifetime is the longest lifetime of a certificate that the kubelet projects into a Pod.
	maxProjectedLifetime = 24 * time.Hour
	// rejectionRetention is how long the status reports a rejected client certificate.
	rejectionRetention = 10 * time.Minute
)

// clientCertificate is the certificate with which a client has opened a connection.
type clientCertificate struct {
	pki.Validity
	user    string
	address string
}

func userOf(leaf *x509.Certificate) string {
	return strings.ToValidUTF8(cmp.Or(pki.UserOf(leaf), "(none)"), "?")
}

// isProjected reports whether the kubelet renews the certificate. Its client has to reload it every day, and an open
// connection normally outlives it, so its expiry is no sign of trouble.
func isProjected(leaf *x509.Certificate) bool {
	isShortLived := leaf.NotAfter.Sub(leaf.NotBefore) <= maxProjectedLifetime
	return isShortLived && strings.HasPrefix(userOf(leaf), pki.ServiceAccountPrefix)
}

// compareUrgency orders overdue certificates first, and otherwise by expiry. The expiry alone is not enough, because a
// fresh certificate for one day expires before a one-year certificate whose renewal has been overdue for weeks.
func compareUrgency(a, b clientCertificate, now time.Time) int {
	switch {
	case a.IsOverdue(now) == b.IsOverdue(now):
		return cmp.Or(a.NotAfter.Compare(b.NotAfter), cmp.Compare(a.user, b.user))
	case a.IsOverdue(now):
		return -1
	}
	return 1
}

// clientCertificates returns the most urgent certificate of each user with open connections, for the most urgent users
// and in that order.
func (k *Keeper) clientCertificates() []clientCertificate {
	now := k.now()
	trusted := k.policy(Client).cas // the CAs may have been renewed since the handshake
	byUser := map[string]clientCertificate{}
	for _, c := range k.clientConns() {
		if len(c.verified) == 0 || isProjected(c.chain[0]) {
			continue
		}

		used := clientCertificate{
			Validity: pki.ValidityOf(slices.Concat(c.verified...), trusted),
			user:     userOf(c.chain[0]),
			address:  c.remoteIP(),
		}
		other, found := byUser[used.user]
		if !found || compareUrgency(used, other, now) < 0 {
			byUser[used.user] = used
		}
	}

	sorted := slices.SortedFunc(maps.Values(byUser), func(a, b clientCertificate) int {
		return compareUrgency(a, b, now)
	})
	return sorted[:min(len(sorted), maxReportedUsers)]
}

// rejection describes a client certificate that has failed a handshake.
type rejection struct {
	text string
	at   time.Time
}

// recordRejection remembers the latest client whose handshake has failed although it presented the certificate leaf.
func (k *Keeper) recordRejection(c *conn, leaf *x509.Certificate, err error) {
	text := fmt.Sprintf("the certificate of user %.200q from %s was rejected: %s",
		userOf(leaf), c.remoteIP(), clip(err))

	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.rejection = rejection{text: text, at: k.now()}
}

// clientProblems returns a sentence for each user whose certificate is overdue, and one for a recent rejection.
func (k *Keeper) clientProblems() (problems []string) {
	now := k.now()
	for _, c := range k.clientCertificates() {
		if c.IsOverdue(now) {
			problems = append(problems, fmt.Sprintf("user %.200q is connected from %s with a certificate that %s, "+
				"and restart the client unless it reloads its certificate", c.user, c.address, c.Describe(now)))
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.mu.rejection.at) < rejectionRetention {
		problems = append(problems, k.mu.rejection.text)
	}
	return problems
}
