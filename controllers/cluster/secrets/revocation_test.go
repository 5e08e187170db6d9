package secrets

import (
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// Each entry of spec.access gives access to a holder: a client Secret for a user, or a ServiceAccount. The holder gets
// a grant, a number that all its certificates carry. The members accept only the current grants, so ending a grant
// revokes all those certificates.

// podCertificate issues a certificate for the ServiceAccount in the same way as the Pod certificate signer.
func (s *server) podCertificate(t *testing.T, account string) ([]byte, error) {
	name := pki.ServiceAccount{Namespace: s.cluster.Namespace, Name: account}
	ca, leaf, err := PodIssuer(t.Context(), s, "operator", s.cluster, name)
	if err != nil {
		return nil, err
	}

	pair, err := ca.Issue(leaf, time.Now(), time.Hour)
	return pair.Cert, err
}

// verifyClient returns an error if members with the current Secret would reject the PEM client certificate. It ignores
// expiry.
func (s *server) verifyClient(text []byte) error {
	files := s.secrets["demo-member"].Data
	chain, chainErr := pki.ParseCertificates(text)
	cas, caErr := pki.ParseCertificates(files[pki.FileClientCA])
	grants, grantsErr := pki.ParseGrants(files[pki.FileClientGrants])
	if err := errors.Join(chainErr, caErr, grantsErr); err != nil {
		return err
	}

	issuedAt := chain[0].NotBefore.Add(pki.Backdate)
	return errors.Join(grants.Check(chain), pki.VerifyChain(chain, cas, issuedAt, x509.ExtKeyUsageClientAuth))
}

func certificateEntry(user, secret string) api.AccessEntry {
	return api.AccessEntry{User: user, Certificate: &api.CertificateSecret{
		SecretName:     api.ObjectName(secret),
		CAKey:          "ca.crt",
		CertificateKey: "tls.crt",
		PrivateKeyKey:  "tls.key",
	}}
}

// When the holder of an access entry changes, all certificates ever issued for that entry are revoked. They stay
// revoked after the entry is restored and after the CAs are lost. No other certificate is revoked.
func TestChangedEntryRevokesItsCertificates(t *testing.T) {
	root, shop := certificateEntry("root", "app"), certificateEntry("shop", "app")
	password := api.AccessEntry{User: "shop", Password: &api.PasswordSource{SecretName: "login", Key: "p"}}
	readOnly := shop
	readOnly.Permission = api.PermissionRead
	account := shop
	account.User, account.ServiceAccount = "", "shop"

	for name, c := range map[string]struct {
		before  api.AccessEntry
		after   []api.AccessEntry
		revoked bool
	}{
		"root is removed":           {root, nil, true},
		"root becomes another user": {root, []api.AccessEntry{shop}, true},
		"moved to a password":       {shop, []api.AccessEntry{password}, true},
		"moved to a ServiceAccount": {shop, []api.AccessEntry{account}, true},
		"moved to a user":           {account, []api.AccessEntry{shop}, true},
		"the Secret is renamed":     {shop, []api.AccessEntry{certificateEntry("shop", "renamed")}, true},
		"another permission":        {shop, []api.AccessEntry{readOnly}, false},
		"a password is added":       {shop, []api.AccessEntry{password, shop}, false},
	} {
		t.Run(name, func(t *testing.T) {
			const renewed = 61 // days; certificates are renewed after 60 days
			s, _, reconcile := startCluster(t)
			inSecret := func(name string) []byte { return s.secrets[name].Data["tls.crt"] }

			// apply sets spec.access to entries, plus an unrelated entry that never changes, and reconciles.
			apply := func(days time.Duration, entries ...api.AccessEntry) {
				s.cluster.Spec.Access = append([]api.AccessEntry{certificateEntry("root", "other")}, entries...)
				reconcile(days)
			}

			// Collect two certificates of the entry, from before and after a renewal, and certificates of other
			// holders.
			apply(0, c.before)
			copies := [][]byte{inSecret("app")}
			others := [][]byte{inSecret("other"), inSecret("demo-client")}
			apply(renewed, c.before)
			copies = append(copies, inSecret("app"))

			check := func(when string, revoked bool) {
				t.Helper()
				for i, text := range copies {
					if err := s.verifyClient(text); errors.Is(err, pki.ErrGrantEnded) != revoked {
						t.Errorf("%s: certificate %d: error = %v, want revoked = %t", when, i, err, revoked)
					}
				}
				for i, text := range others {
					if err := s.verifyClient(text); err != nil {
						t.Errorf("%s: certificate %d of another holder: error = %v, want nil", when, i, err)
					}
				}
			}
			check("after a renewal", false)

			apply(renewed, c.after...)
			check("after the change", c.revoked)

			apply(renewed, c.before)
			others = append(others, inSecret("app"))
			check("with the entry back", c.revoked)

			// With the CA Secret lost, the operator recovers the grants from the members' Secret.
			delete(s.secrets, caSecretName)
			apply(renewed, c.before)
			check("after the loss of the CAs", c.revoked)
		})
	}
}

func TestPodCertificatesStayRevoked(t *testing.T) {
	s, _, reconcile := startCluster(t)
	if _, err := s.podCertificate(t, "app"); !errors.Is(err, ErrNoCAs) {
		t.Errorf("issuing a Pod certificate without a grant: error = %v, want ErrNoCAs", err)
	}

	// Issue one certificate, remove and add the entry again, and issue another certificate.
	var issued [][]byte
	for range 2 {
		s.cluster.Spec.Access = nil
		reconcile(0)
		s.cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "app"}}
		reconcile(0)

		text, err := s.podCertificate(t, "app")
		if err != nil {
			t.Fatal(err)
		}
		issued = append(issued, text)
	}

	if err := s.verifyClient(issued[0]); !errors.Is(err, pki.ErrGrantEnded) {
		t.Errorf("certificate of the removed entry: error = %v, want ErrGrantEnded", err)
	}
	if err := s.verifyClient(issued[1]); err != nil {
		t.Errorf("certificate of the new entry: error = %v, want nil", err)
	}
}

// The status reports a revocation as pending until every write on which it depends has succeeded.
func TestRevocationIsNotConfirmedEarly(t *testing.T) {
	s, _, reconcile := startCluster(t)
	s.cluster.Spec.Access = []api.AccessEntry{certificateEntry("root", "app")}
	reconcile(0)

	s.cluster.Spec.Access = nil
	for _, s.unwritable = range []string{caSecretName, "demo-member", ""} {
		wantPending := s.unwritable != ""
		if got := reconcile(0).Revoking; (got != "") != wantPending {
			t.Errorf("unwritable Secret %q: Revoking = %q, want non-empty = %t", s.unwritable, got, wantPending)
		}
	}
}
