package pki

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"
)

// FuzzPEM: certificates that parse can be encoded again, and none of them passes as issued by another root.
func FuzzPEM(f *testing.F) {
	root, other := testRoot(), testRoot()
	leaf := must(root.Issue(ServiceAccount{Namespace: "n", Name: "a"}.Leaf(), issuedAt, time.Hour))
	member := must(root.Issue(Leaf{URI: Identity{Cluster: "c", Role: RoleMember}.URI()}, issuedAt, time.Hour))
	f.Add(member.Cert, member.Key)
	f.Add(root.Cert, root.Key)
	f.Add(slices.Concat(leaf.Cert, leaf.Key, root.Cert), leaf.Key)
	f.Add(root.Cert[:len(root.Cert)/2], root.Key)

	f.Fuzz(func(t *testing.T, cert, key []byte) {
		if r, err := ParseRoot(KeyPair{Cert: cert, Key: key}); err == nil && !r.Certificate.IsCA {
			t.Error("a leaf is accepted as a root")
		}

		chain, err := ParseCertificates(cert)
		if err != nil {
			return
		}

		again, err := ParseCertificates(EncodeCertificates(chain...))
		if err != nil || !slices.EqualFunc(again, chain, (*x509.Certificate).Equal) {
			t.Errorf("%d certificates became %d: %v", len(chain), len(again), err)
		}

		user := UserOf(chain[0])
		if id, _ := IdentityOf(chain[0]); Verify(chain, []*x509.Certificate{other.Certificate}, issuedAt, id) == nil {
			t.Errorf("another root verifies %v, user %q", id, user)
		}
	})
}
