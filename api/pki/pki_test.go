package pki

import (
	"crypto/x509"
	"net/url"
	"slices"
	"testing"
	"time"
)

var issuedAt = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// testCA returns a new CA. All test CAs have the same name, as they do during a rotation.
func testCA() *CA { return must(NewCA("root", issuedAt, 24*time.Hour)) }

// chainOf issues a certificate and returns it as a chain of one.
func chainOf(r *CA, leaf Leaf, lifetime time.Duration) []*x509.Certificate {
	return must(ParseCertificates(must(r.Issue(leaf, issuedAt, lifetime)).Cert))
}

// TestVerify checks which certificate chains pass as a member of the cluster "ns.a", with two trusted CAs. Each leaf
// certificate is valid for an hour, and is verified at the given time after it was issued.
func TestVerify(t *testing.T) {
	one := testCA()
	two := testCA()
	untrusted := testCA()
	member := Identity{"ns.a", RoleMember}
	of := func(r *CA, id Identity) []*x509.Certificate { return chainOf(r, Leaf{URI: id.URI()}, time.Hour) }

	for name, c := range map[string]struct {
		chain []*x509.Certificate
		after time.Duration
		valid bool
	}{
		"first CA":              {of(one, member), 0, true},
		"second CA":             {of(two, member), 0, true},
		"clock a little behind": {of(one, member), -Backdate, true},
		"not yet valid":         {of(one, member), -Backdate - time.Second, false},
		"expired":               {of(one, member), time.Hour + time.Second, false},
		"another role":          {of(one, Identity{"ns.a", RoleOperator}), 0, false},
		"another cluster":       {of(one, Identity{"ns.b", RoleMember}), 0, false},
		"brings its own CA":     {append(of(untrusted, member), untrusted.Certificate), 0, false},
		// Only the first certificate counts. It has no URI, and the member's public certificate after it must not help.
		"followed by a member": {
			append(chainOf(one, Leaf{CommonName: member.String()}, time.Hour), of(one, member)...),
			0,
			false,
		},
		"no certificate": {nil, 0, false},
	} {
		err := Verify(c.chain, []*x509.Certificate{one.Certificate, two.Certificate}, issuedAt.Add(c.after), member)
		if (err == nil) != c.valid {
			t.Errorf("%s: Verify returns %v, want valid: %v", name, err, c.valid)
		}
	}
}

// TestUserOf checks the user name of a certificate with the Common Name "alice" and various URIs. The Common Name
// counts only if there is no URI in Raftsman's trust domain.
func TestUserOf(t *testing.T) {
	for uri, want := range map[string]string{
		"spiffe://raftsman.dev/ns/shop/sa/web":      "system:serviceaccount:shop:web",
		"spiffe://raftsman.dev/ns/shop/sa/web/more": "",
		"spiffe://raftsman.dev/cluster/a/member":    "",
		"spiffe://raftsman.dev/cluster/a/operator":  "",
		"spiffe://other.example/ns/shop/sa/web":     "alice",
	} {
		got := UserOf(chainOf(testCA(), Leaf{CommonName: "alice", URI: must(url.Parse(uri))}, time.Hour)[0])
		if got != want {
			t.Errorf("UserOf(%s) = %q, want %q", uri, got, want)
		}
	}
}

// TestLifetimes checks that a certificate is renewed after two thirds of its lifetime, and never outlives its CA.
func TestLifetimes(t *testing.T) {
	r := testCA()
	if after := RenewalTime(chainOf(r, Leaf{}, time.Minute)[0]).Sub(issuedAt); after != 40*time.Second {
		t.Errorf("a one-minute certificate is renewed after %v, want 40s", after)
	}
	if end := chainOf(r, Leaf{}, 48*time.Hour)[0].NotAfter; !end.Equal(r.Certificate.NotAfter) {
		t.Errorf("a certificate that would outlive its CA expires at %v, want %v", end, r.Certificate.NotAfter)
	}
}

// TestParse checks that ParseCertificates skips keys but rejects incomplete input, and that ParseCA needs a CA
// certificate with its own key.
func TestParse(t *testing.T) {
	one, two := testCA(), testCA()
	if all, err := ParseCertificates(slices.Concat(one.Key, one.Cert, two.Cert)); len(all) != 2 {
		t.Errorf("ParseCertificates of a key and two certificates = %d certificates, %v; want 2", len(all), err)
	}

	for name, text := range map[string][]byte{
		"empty":      nil,
		"only a key": one.Key,
		"truncated":  slices.Concat(one.Cert, two.Cert[:100]),
	} {
		if _, err := ParseCertificates(text); err == nil {
			t.Errorf("%s: ParseCertificates succeeded, want an error", name)
		}
	}

	for name, pair := range map[string]KeyPair{
		"another key": {one.Cert, two.Key},
		"a leaf":      must(one.Issue(Leaf{}, issuedAt, time.Hour)),
	} {
		if _, err := ParseCA(pair); err == nil {
			t.Errorf("%s: ParseCA succeeded, want an error", name)
		}
	}
}

// TestDigest checks that every file affects the digest, and pins one value. The algorithm is frozen, because operators
// and members of different versions compare digests.
func TestDigest(t *testing.T) {
	seen := map[string]bool{Digest(nil): true}
	for _, name := range Files() {
		seen[Digest(map[string][]byte{name: []byte("x")})] = true
	}
	if want := len(Files()) + 1; len(seen) != want {
		t.Errorf("got %d distinct digests, want %d", len(seen), want)
	}
	// This is the digest of one of the directories above.
	if frozen := "7c74166c14b454a9"; !seen[frozen] {
		t.Errorf("digests = %v, want them to include %s", seen, frozen)
	}
}
