package config

import (
	"strings"
	"testing"

	"filippo.io/age"
)

// A member does not start with recipients to which nothing can be encrypted. Under the operator it does, because it
// would otherwise stop serving after an upgrade.
func TestValidateRecipients(t *testing.T) {
	x25519, err := age.GenerateX25519Identity() //nolint:staticcheck // the deprecated kind of key is under test
	if err != nil {
		t.Fatal(err)
	}
	hybrid, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	classic, postQuantum := x25519.Recipient().String(), hybrid.Recipient().String()

	for name, test := range map[string]struct {
		recipients []string
		managed    bool
		want       string // empty if the member starts
	}{
		"classic keys":                 {recipients: []string{classic, classic}},
		"post-quantum keys":            {recipients: []string{postQuantum, postQuantum}},
		"both kinds":                   {recipients: []string{classic, postQuantum}, want: "use only one kind"},
		"no key at all":                {recipients: []string{"age1"}, want: "is not an age public key"},
		"both kinds under an operator": {recipients: []string{classic, postQuantum}, managed: true},
	} {
		cfg := Config{Managed: test.managed}
		cfg.Default()
		cfg.Archive.Location = "backups"
		cfg.Archive.Recipients = test.recipients

		err := cfg.validateArchive()
		if (err == nil) != (test.want == "") || (err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: error = %v, want %q", name, err, test.want)
		}
	}
}
