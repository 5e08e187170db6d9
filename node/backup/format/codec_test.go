package format

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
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

// Check accepts exactly the lists of recipients to which age can encrypt.
func TestCheckRejectsMixedRecipients(t *testing.T) {
	x25519, err := age.GenerateX25519Identity() //nolint:staticcheck // the deprecated kind of key is under test
	must(t, err)
	hybrid, err := age.GenerateHybridIdentity()
	must(t, err)
	classic, postQuantum := x25519.Recipient().String(), hybrid.Recipient().String()

	for name, test := range map[string]struct {
		recipients []string
		valid      bool
	}{
		"classic keys":             {[]string{classic, classic}, true},
		"post-quantum keys":        {[]string{postQuantum, postQuantum}, true},
		"a classic key first":      {[]string{classic, postQuantum}, false},
		"a post-quantum key first": {[]string{postQuantum, postQuantum, classic}, false},
	} {
		keys := Keys{Recipients: test.recipients}
		checkErr := keys.Check()
		encodeErr := keys.Encode(io.Discard, func(io.Writer) error { return nil })
		for _, err := range []error{checkErr, encodeErr} {
			if (err == nil) != test.valid {
				t.Errorf("%s: error = %v, want valid = %t", name, err, test.valid)
			}
			if err != nil && !strings.Contains(err.Error(), "use only one kind") {
				t.Errorf("%s: error = %v, want the remedy", name, err)
			}
		}
	}
}
