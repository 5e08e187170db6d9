package authority

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// maxPlainTextClients is the maximum length of status.tls.plainTextClients.
const maxPlainTextClients = 32

// Describe summarizes the stored TLS state s for the planner and for the RaftCluster's status. s may be nil. Warnings
// accumulate in the result. Pending explains a change that has not taken effect yet. Any message in Pending keeps the
// cluster from being Ready, so a later check may overwrite it: the earlier message returns when the later one ends.
//
// A change reaches the members in stages. The operator stores it in s and writes it to the members' Secret, and each
// member later reports that it has loaded the new files. The client TLS mode therefore has three values: wanted by the
// spec, written to the members' Secret (s.Mode), and confirmed by all members (s.ConfirmedMode).
func Describe(s *State, in Input) model.TLS {
	// Keep the client mode in the status even if the state is lost, because firstMode recovers the mode from there.
	last := in.Cluster.Status.TLS
	t := model.TLS{Status: api.TLSStatus{Clients: last.Clients, AnonymousMetrics: last.AnonymousMetrics}}
	provided := in.userSecrets()
	if s == nil {
		provided.checkSource(in, nil)
		reportSecretErrors(&t, provided.errs()...)
		s.describeImport(in, &t)
		return t
	}
	provided.checkSource(in, s.ClientCA)

	s.describeModes(in, &t)
	s.describeAnonymous(in, &t)
	t.Status.PlainTextClients = plainTextClients(in.Seen)
	t.Status.RotationRequest = s.RotationRequest
	t.Status.CAExpirationTime = new(metav1.NewTime(expiry(s.MemberIssuer.CA.Cert, s.ClientIssuer.CA.Cert)))
	t.Status.Rotation, t.Status.Message = s.rotation(in)

	// A new server certificate from the user is pending until the members present it, because clients may depend on it.
	// The exception is a user who has set trustDelay, and so expects the old certificate to stay for a while.
	presented := bytes.Equal(s.Server.Cert, provided.server.Cert) && s.delivered(in)
	if provided.server.usable() && !presented && in.Cluster.Spec.TLS.TrustDelay == "" {
		t.Pending = fmt.Sprintf("the members do not present the certificate of Secret %s yet: %s",
			provided.server.name, cmp.Or(t.Status.Message, s.waitingFor(in)))
	}

	reportSecretErrors(&t, provided.errs()...)
	s.describeSource(provided, &t)
	s.describeRevocation(in, &t)
	s.describeImport(in, &t)
	s.describePasswords(in, &t)
	s.describeExpiry(in, &t)
	warnAboutUserCAs(&t, in.Now, provided.member, provided.server, provided.clientCA)
	return t
}

// describeModes adds the client TLS mode to t. A change is pending until its three values agree.
func (s *State) describeModes(in Input, t *model.TLS) {
	want := wantedMode(in.Cluster)
	t.PublishedClients = api.TLSMode(s.Mode)
	t.Clients = api.TLSMode(s.ConfirmedMode)
	t.Status.Clients = cmp.Or(t.Clients, t.Status.Clients) // keep the old status until a mode is confirmed
	if s.ConfirmedMode != want || s.Mode != want {
		t.Pending = fmt.Sprintf("changing the TLS mode for clients to %s: %s", want, s.waitingFor(in))
	}
}

// warnAboutUserCAs warns about each user-provided Secret whose CAs are all overdue, which means in the last sixth of
// their lifetime. If one CA is not overdue, the user has already added a successor.
func warnAboutUserCAs(t *model.TLS, now time.Time, secrets ...userSecret) {
	notOverdue := func(c *x509.Certificate) bool { return !overdue(c, now) }
	for _, secret := range secrets {
		if secret.usable() && !slices.ContainsFunc(secret.cas, notOverdue) {
			t.Warn(fmt.Sprintf("the CA in Secret %s expires at %s: replace it",
				secret.name, formatTime(secret.cas[0].NotAfter)))
		}
	}
}

// reportSecretErrors adds the errors from reading user-provided Secrets to t, and skips nil errors. An invalid Secret
// rejects the spec. A Secret that the API server failed to return may be valid, so it only causes a warning. It is also
// pending, because its content may not be in effect.
func reportSecretErrors(t *model.TLS, errs ...error) {
	for _, err := range errs {
		switch {
		case errors.Is(err, errUnreadable):
			t.Warn(err.Error())
			t.Pending = t.Status.Problem // Warn has appended the error to Problem
		case err != nil:
			t.Refuse(err.Error())
		}
	}
}

// describeExpiry adds the earliest expiry of the certificates in use to t, and warns about overdue renewals. It cannot
// take the certificates from s, because a renewal can be stuck at two later stages:
//  1. A Secret cannot be written. describeExpiry therefore reads the actual Secrets: in.Directory is the content of the
//     members' Secret, and in.Published is the content of the client Secrets.
//  2. A member has not loaded its Secret. describeExpiry then assumes that the member still uses the last certificates
//     that all members had loaded, which expire at s.ConfirmedExpiry.
func (s *State) describeExpiry(in Input, t *model.TLS) {
	inUse := map[string][]byte{
		"the members' certificate": in.Directory[pki.FileMemberCert],
		"the server certificate":   in.Directory[pki.FileServerCert],
	}
	for name := range in.Clients {
		inUse["the certificate in Secret "+name] = in.Published[name][keyCert]
	}
	trusted := parse(in.Directory[pki.FileMemberCA]) // the members' intermediate CA may be only in this file
	for _, what := range slices.Sorted(maps.Keys(inUse)) {
		if when := overdueExpiry(parse(inUse[what]), trusted, in.Now); when != "" {
			t.Warn(fmt.Sprintf("%s expires at %s and has not been renewed: check its issuer", what, when))
		}
	}

	earliest := expiry(slices.Collect(maps.Values(inUse))...)
	currentFiles := pki.Digest(s.Directory()) // the files that the members' Secret should have
	for _, p := range in.Seen.Pods {
		if p.Report == nil || p.Report.TLS == nil || Uses(p, currentFiles) {
			continue // the member's files are unknown, or up to date
		}
		if problem := p.Report.TLS.Problem; problem != "" {
			t.Warn(fmt.Sprintf("%s cannot use its new certificates: %s", p.Name, problem))
		}

		// This member has just answered over mTLS, so its certificate has not expired. If ConfirmedExpiry has passed,
		// the member must thus have loaded newer files, whose expiry is unknown.
		if !s.ConfirmedExpiry.After(in.Now) {
			continue
		}
		if s.ConfirmedExpiry.After(earliest) {
			continue // another certificate expires first
		}
		earliest = s.ConfirmedExpiry
		// As with overdue, warn in the last sixth of the lifetime.
		if earliest.Sub(in.Now) < Lifetime(in.Cluster)/6 {
			t.Warn(fmt.Sprintf("%s still uses certificates that expire at %s: check the kubelet of its node",
				p.Name, formatTime(earliest)))
		}
	}
	if !earliest.IsZero() {
		t.Status.CertificateExpirationTime = new(metav1.NewTime(earliest))
	}
}

// overdueExpiry describes when chain expires, if the renewal of its certificate or of a CA in it is overdue. Otherwise
// it returns "".
func overdueExpiry(chain, trusted []*x509.Certificate, now time.Time) string {
	if len(chain) == 0 {
		return ""
	}

	validity := pki.ValidityOf(chain, trusted)
	caIsOverdue := validity.CA != nil && validity.IsOverdue(now)
	if caIsOverdue || overdue(chain[0], now) {
		return validity.String()
	}
	return ""
}

// rotation returns the earliest rotation step that any CA is in, and a message that explains what the step is waiting
// for. Both are empty if no rotation is in progress. A CA rotation has three steps:
//
//  1. Trusting: the new CA is delivered to members and clients, who get a delay to load it. It is then Established.
//  2. Issuing: the old CA is Replaced, and its certificates are exchanged for new ones. UnusedAt marks the end.
//  3. Retiring: the old CA stays trusted for a while, and is then removed.
func (s *State) rotation(in Input) (api.RotationStep, string) {
	all := slices.Concat(s.MemberCA, s.ClientCA, s.ServerCA)
	for _, r := range all {
		if r.Established || r.Replaced {
			continue // past the Trusting step
		}

		inTrustDelay := !r.DeliveredAt.IsZero() && in.Now.Sub(r.DeliveredAt) < s.trustDelay(in, r)
		if !inTrustDelay {
			return api.RotationTrusting, "adding a CA: " + s.waitingFor(in)
		}
		until := formatTime(r.DeliveredAt.Add(s.trustDelay(in, r)))
		return api.RotationTrusting, fmt.Sprintf(
			"clients have until %s to load the new ca.crt; spec.tls.trustDelay sets this time", until)
	}

	if slices.ContainsFunc(all, func(r trustedCA) bool { return r.Replaced && r.UnusedAt.IsZero() }) {
		return api.RotationIssuing, "replacing the certificates of the previous CA: " + s.waitingFor(in)
	}
	for _, r := range all {
		if r.Replaced {
			until := formatTime(r.removalTime(Lifetime(in.Cluster)))
			return api.RotationRetiring, fmt.Sprintf("members accept client certificates of the previous CA until %s",
				until)
		}
	}
	// The old CA is gone from s. The rotation that the status shows lasts until that removal has been delivered too.
	if in.Cluster.Status.TLS.Rotation != "" && !s.delivered(in) {
		return api.RotationRetiring, "removing the previous CA: " + s.waitingFor(in)
	}
	return "", ""
}

// waitingFor returns a message that explains why the state has not taken effect everywhere yet.
func (s *State) waitingFor(in Input) string {
	if names := in.awaited(pki.Digest(s.Directory())); len(names) > 0 {
		return fmt.Sprintf("waiting for %s to load the members' Secret", strings.Join(names, ", "))
	}
	if s.Mode == pki.ModeRequire && wantedMode(in.Cluster) != pki.ModeRequire {
		return "waiting for authentication and the NetworkPolicy to be updated"
	}
	return "waiting for the Secrets and the StatefulSet to be updated"
}

// plainTextClients returns the sorted addresses of the clients that members report as connected without TLS.
func plainTextClients(seen model.Observation) (addresses []string) {
	for _, p := range seen.Pods {
		if p.Report != nil && p.Report.TLS != nil {
			for _, c := range p.Report.TLS.PlainClients {
				addresses = append(addresses, c.Address)
			}
		}
	}
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)
	return addresses[:min(len(addresses), maxPlainTextClients)]
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }
