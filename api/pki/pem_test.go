package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/hack/textforms"
)

// bundle is a kind of PEM file, with an example of three blocks.
type bundle struct {
	blocks [3][]byte
	parse  func(file []byte) (any, error)
}

func bundles() map[string]bundle {
	ca, other := testCA(), testCA()
	private, public, _ := NewSigningKey()
	_, otherPublic, _ := NewSigningKey()

	list := func(serial int64) []byte {
		issuer := *ca.Certificate
		issuer.KeyUsage = x509.KeyUsageCRLSign
		entries := []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: issuedAt}}
		template := &x509.RevocationList{
			Number:                    big.NewInt(1),
			NextUpdate:                issuedAt,
			RevokedCertificateEntries: entries,
		}
		der := must(x509.CreateRevocationList(rand.Reader, template, &issuer, must(ParseSigningKey(private))))
		return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
	}

	return map[string]bundle{
		"certificates": {
			blocks: [3][]byte{ca.Cert, other.Cert, testCA().Cert},
			parse:  func(file []byte) (any, error) { return ParseCertificates(file) },
		},
		"key pair": {
			blocks: [3][]byte{ca.Cert, other.Cert, ca.Key},
			parse:  func(file []byte) (any, error) { return ParseKeyPair(file, file) },
		},
		"revocation lists": {
			blocks: [3][]byte{list(1), list(2), list(3)},
			parse:  func(file []byte) (any, error) { return ParseRevoked(file) },
		},
		"public keys": {
			blocks: [3][]byte{public, otherPublic, []byte(opensslPublicKey)},
			parse:  func(file []byte) (any, error) { return ParsePublicKeys(file) },
		},
		"signing key": {
			blocks: [3][]byte{private, public, otherPublic},
			parse:  func(file []byte) (any, error) { return ParseSigningKey(file) },
		},
	}
}

func TestBundlesInEveryForm(t *testing.T) {
	for kind, b := range bundles() {
		clean := slices.Concat(b.blocks[:]...)
		want := must(b.parse(clean))

		forms := textforms.All(clean)
		forms["descriptions"] = bytes.ReplaceAll(clean, []byte("-----BEGIN"), []byte("subject=CN=a\n-----BEGIN"))
		commentedOut := "# " + strings.ReplaceAll(opensslPublicKey, "\n", "\n# ")
		forms["a block that is commented out"] = append(slices.Clone(clean), commentedOut...)

		for form, file := range forms {
			if got, err := b.parse(file); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %s: the result differs from that of the clean file (error: %v)", kind, form, err)
			}
		}
	}
}

// cat joins two blocks in one line if the first file has no final newline.
func TestJoinedBlocksAreRejectedWithTheCause(t *testing.T) {
	for kind, b := range bundles() {
		for i := range len(b.blocks) - 1 {
			blocks := b.blocks
			blocks[i] = bytes.TrimSpace(blocks[i])

			const want = "not on lines of their own"
			if _, err := b.parse(slices.Concat(blocks[:]...)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: block %d without its newline: error = %v, want one with %q", kind, i+1, err, want)
			}
		}
	}
}

func TestNoBlockIsSkipped(t *testing.T) {
	damages := map[string]*strings.Replacer{
		"no first line":     strings.NewReplacer("-----BEGIN", ""),
		"no last line":      strings.NewReplacer("-----END", ""),
		"a quote before it": strings.NewReplacer("-----BEGIN", `"-----BEGIN`),
		"invalid base64":    strings.NewReplacer("-----\nM", "-----\n?"),
	}

	for kind, b := range bundles() {
		for name, damage := range damages {
			for i := range b.blocks {
				blocks := b.blocks
				blocks[i] = []byte(damage.Replace(string(blocks[i])))
				if _, err := b.parse(slices.Concat(blocks[:]...)); err == nil {
					t.Errorf("%s: block %d with %s was skipped, want an error", kind, i+1, name)
				}
			}
		}
	}

	trusted := bytes.ReplaceAll(testCA().Cert, []byte("CERTIFICATE"), []byte("TRUSTED CERTIFICATE"))
	if _, err := ParseCertificates(append(trusted, testCA().Cert...)); err == nil {
		t.Error("a certificate in OpenSSL's own format was skipped, want an error")
	}

	second, _, _ := NewSigningKey()
	if _, err := ParseSigningKey(append([]byte(opensslPrivateKey), second...)); err == nil {
		t.Error("a second signing key was skipped, want an error")
	}
}

// Keys in the form of PublicKeyLine count next to PEM blocks too.
func TestNoPublicKeyLineIsSkipped(t *testing.T) {
	key, _, _ := ed25519.GenerateKey(rand.Reader)
	line := PublicKeyLine(key)

	for _, before := range []string{line + "\n", opensslPublicKey} {
		for form, file := range textforms.All([]byte(before + line)) {
			if keys, err := ParsePublicKeys(file); len(keys) != 2 || !key.Equal(keys[1]) {
				t.Errorf("%s: got %d keys (error: %v), want 2", form, len(keys), err)
			}
		}
		if _, err := ParsePublicKeys([]byte(before + line[:40])); err == nil {
			t.Error("a truncated key was skipped, want an error")
		}
	}
}
