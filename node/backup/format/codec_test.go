package format

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"
)

// The other tests encrypt with post-quantum keys. However, age-keygen before 1.4 generates X25519 keys by default.
func TestX25519KeysStillWork(t *testing.T) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // the deprecated kind of key is under test
	must(t, err)

	keys := Keys{
		Recipients:   []string{identity.Recipient().String()},
		IdentityFile: filepath.Join(t.TempDir(), "identity"),
	}
	must(t, os.WriteFile(keys.IdentityFile, []byte(identity.String()), 0o600))

	const want = "a snapshot"
	var object bytes.Buffer
	must(t, keys.Encode(&object, func(out io.Writer) error {
		_, err := io.WriteString(out, want)
		return err
	}))

	var got []byte
	must(t, keys.Decode("object"+keys.suffix(), &object, func(in io.Reader) error {
		got, err = io.ReadAll(in)
		return err
	}))
	if string(got) != want {
		t.Errorf("decoded object = %q, want %q", got, want)
	}
}
