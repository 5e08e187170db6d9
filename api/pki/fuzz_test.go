package pki

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"
)

// FuzzPEM checks that parsed certificates survive a round trip, and that none of them verifies against an unrelated CA.
func FuzzPEM(f *testing.F) {
	ca, other := testCA(), testCA()
	leaf := must(ca.Issue(ServiceAccount{Namespace: "n", Name: "a"}.Leaf(), issuedAt, time.Hour))
	member := must(ca.Issue(Leaf{URI: Identity{Cluster: "c", Role: RoleMember}.URI()}, issuedAt, time.Hour))
	f.Add(member.Cert, member.Key)
	f.Add(ca.Cert, ca.Key)
	f.Add(slices.Concat(leaf.Cert, leaf.Key, ca.Cert), leaf.Key)
	f.Add(ca.Cert[:len(ca.Cert)/2], ca.Key)

	f.Fuzz(func(t *testing.T, cert, key []byte) {
		if r, err := ParseCA(KeyPair{Cert: cert, Key: key}); err == nil && !r.Certificate.IsCA {
			t.Error("ParseCA accepted a leaf certificate, want an error")
		}

		chain, err := ParseCertificates(cert)
		if err != nil {
			return
		}

		again, err := ParseCertificates(EncodeCertificates(chain...))
		if err != nil || !slices.EqualFunc(again, chain, (*x509.Certificate).Equal) {
			t.Errorf("round trip = %d certificates, %v; want the original %d", len(again), err, len(chain))
		}

		user := UserOf(chain[0])
		if id, _ := IdentityOf(chain[0]); Verify(chain, []*x509.Certificate{other.Certificate}, issuedAt, id) == nil {
			t.Errorf("the certificate of %v (user %q) verified against an unrelated CA, want an error", id, user)
		}
	})
}
