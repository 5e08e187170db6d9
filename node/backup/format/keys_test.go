package format

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"raftsman.dev/hack/textforms"
)

func TestAgeKeysInEveryForm(t *testing.T) {
	key, err := age.GenerateHybridIdentity()
	must(t, err)
	identities := textforms.All([]byte("# created: 2027-01-05\n" + key.String() + "\n"))

	for form, recipient := range textforms.All([]byte(key.Recipient().String())) {
		t.Run(form, func(t *testing.T) {
			keys := Keys{Recipients: []string{string(recipient)}, IdentityFile: filepath.Join(t.TempDir(), "identity")}
			must(t, os.WriteFile(keys.IdentityFile, identities[form], 0o600))

			var object bytes.Buffer
			must(t, keys.Encode(&object, func(io.Writer) error { return nil }))
			must(t, keys.Decode("object"+keys.suffix(), &object, func(io.Reader) error { return nil }))
		})
	}
}

// The commands, a standby's members and the operator show the same error, and each has its own setting for the key.
func TestMissingKeyNamesEverySetting(t *testing.T) {
	_, err := Keys{}.decrypt(bytes.NewReader(nil))
	for _, setting := range []string{"--identity", "--follow-identity", "identitySecretName"} {
		if err == nil || !strings.Contains(err.Error(), setting) {
			t.Errorf("error = %v, want one that names %s", err, setting)
		}
	}
}
