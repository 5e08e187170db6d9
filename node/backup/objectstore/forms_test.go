package objectstore

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/textforms"
)

// The credentials of both S3 and Azure are read with credentialFiles.read.
func TestCredentialFilesInEveryForm(t *testing.T) {
	dir := t.TempDir()

	for form, file := range textforms.All([]byte("secret")) {
		if err := os.WriteFile(filepath.Join(dir, "key"), file, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := credentialFiles(dir).read("key"); got != "secret" {
			t.Errorf("%s: got %q (error: %v), want secret", form, got, err)
		}
	}
}

func TestCAFileInEveryForm(t *testing.T) {
	read := func(file []byte) (*x509.CertPool, error) {
		path := filepath.Join(t.TempDir(), "ca.crt")
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		return readCAs(path)
	}

	var cas []*x509.Certificate
	for _, name := range []string{"first", "second"} {
		ca, err := pki.NewCA(name, time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		cas = append(cas, ca.Certificate)
	}
	clean := pki.EncodeCertificates(cas...)

	for form, file := range textforms.All(clean) {
		if got, err := read(file); !got.Equal(pki.NewPool(cas)) {
			t.Errorf("%s: a CA is missing (error: %v)", form, err)
		}
	}
	if _, err := read(clean[1:]); err == nil {
		t.Error("a damaged first CA was skipped, want an error")
	}
}
