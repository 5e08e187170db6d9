package format

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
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
