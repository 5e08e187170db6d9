package login

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/hack/textforms"
)

func TestKeyFilesInEveryForm(t *testing.T) {
	private, public := keyOptions(t, ecKey())

	for _, option := range []string{private, public} {
		_, path, _ := strings.Cut(option, "=")
		clean := must(os.ReadFile(path))

		for form, file := range textforms.All(clean) {
			must(path, os.WriteFile(path, file, 0o600))
			if _, err := newSigner(Config{Token: "jwt,sign-method=ES256" + private + public}); err != nil {
				t.Errorf("%s: error = %v, want nil", form, err)
			}
		}
		must(path, os.WriteFile(path, clean, 0o600))
	}
}

// Tokens that etcd or another issuer has signed stay valid only if an HMAC key keeps every byte.
func TestHMACKeyIsTakenAsItIs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")

	for form, file := range textforms.All([]byte("secret")) {
		must(path, os.WriteFile(path, file, 0o600))
		s := must(newSigner(Config{Token: "jwt,sign-method=HS256,priv-key=" + path}))
		if !bytes.Equal(s.private.([]byte), file) {
			t.Errorf("%s: the key is %q, want %q", form, s.private, file)
		}
	}
}
