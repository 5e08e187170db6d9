package pki

import (
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"
)

// A key pair that was generated with OpenSSL 3 for this test.
const (
	opensslPrivateKey = `-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIOncOmFippDs5LQWxEo6Y2DMWoID9Khr0pSLDhDwEWrJ
-----END PRIVATE KEY-----
`
	opensslPublicKey = `-----BEGIN PUBLIC KEY-----
MCowBQYDK2VwAyEATjM29vjjySb0iDB419OP8RSL/Yq1tyvHZp6xXkuVJfo=
-----END PUBLIC KEY-----
`
)

// TestSigningKeyOfOpenSSL checks that keys from OpenSSL are parsed, and that public keys are encoded in the same way.
func TestSigningKeyOfOpenSSL(t *testing.T) {
	key := must(ParseSigningKey([]byte(opensslPublicKey + opensslPrivateKey)))

	if got := string(EncodePublicKey(key.Public().(ed25519.PublicKey))); got != opensslPublicKey {
		t.Errorf("the public key is\n%s, want\n%s", got, opensslPublicKey)
	}
}

// TestParsePublicKeys parses a file with a public key, an unrelated public key and the matching private key. The first
// and the last must verify a signature made with that private key.
func TestParsePublicKeys(t *testing.T) {
	private, public, err := NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	signature := ed25519.Sign(must(ParseSigningKey(private)), []byte("manifest"))

	var verifies []bool
	for _, key := range must(ParsePublicKeys(slices.Concat(public, []byte(opensslPublicKey), private))) {
		verifies = append(verifies, ed25519.Verify(key, []byte("manifest"), signature))
	}
	if want := []bool{true, false, true}; !slices.Equal(verifies, want) {
		t.Errorf("the keys verify the signature: %v, want %v", verifies, want)
	}
}

func TestInvalidSigningKeys(t *testing.T) {
	ca := testCA()
	for name, text := range map[string]string{
		"empty":         "",
		"not PEM":       "secret",
		"ECDSA key":     string(ca.Key),
		"certificate":   string(ca.Cert),
		"damaged block": strings.Replace(opensslPrivateKey, "MC4C", "AAAA", 1),
	} {
		if _, err := ParseSigningKey([]byte(text)); err == nil {
			t.Errorf("%s: ParseSigningKey succeeded, want an error", name)
		}
		if _, err := ParsePublicKeys([]byte(text)); err == nil {
			t.Errorf("%s: ParsePublicKeys succeeded, want an error", name)
		}
	}

	if _, err := ParseSigningKey([]byte(opensslPublicKey)); err == nil {
		t.Error("ParseSigningKey succeeded on a public key, want an error")
	}
}
