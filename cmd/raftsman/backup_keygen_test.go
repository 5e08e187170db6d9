package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

func TestKeygenKeysEncryptAndSignABackup(t *testing.T) {
	endpoint := nodetest.StartCluster(t, nil, "a").Member("a").ClientAddress()
	t.Chdir(t.TempDir())
	wantOutput(t, "raftsman backup keygen", "wrote key.txt")
	recipient, err := os.ReadFile("key.pub")
	nodetest.NoError(t, err)

	for _, private := range []string{"key.txt", "signing.key"} {
		info, err := os.Stat(private)
		nodetest.NoError(t, err)
		if info.Mode() != 0o600 {
			t.Errorf("the mode of %s is %v, want 0600", private, info.Mode())
		}
	}

	wantOutput(t, "raftsman backup create --to backups --signing-key signing.key --endpoints "+endpoint+
		" --recipient "+string(recipient), "at revision")

	const restore = "raftsman restore --from backups --public-key signing.pub --data-dir data " +
		"--name a --initial-advertise-peer-urls http://localhost:1"
	wantError(t, restore, "it is encrypted")
	wantOutput(t, restore+" --identity key.txt", "all signatures are verified")
}

func TestKeygenWritesOnlyTheNamedPairs(t *testing.T) {
	for flags, want := range map[string]string{
		"":                               "key.pub key.txt signing.key signing.pub",
		"--identity a":                   "a key.pub",
		"--signing-key a --public-key b": "a b",
		"--identity a --public-key b":    "a b key.pub signing.key",
	} {
		t.Chdir(t.TempDir())
		wantOutput(t, "raftsman backup keygen "+flags, "wrote")

		got, err := filepath.Glob("*")
		if err != nil || !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("keygen %s writes %v (error: %v), want %s", flags, got, err, want)
		}
	}
}

func TestKeygenChangesNothingIfAFileExists(t *testing.T) {
	for _, existing := range []string{"key.txt", "key.pub", "signing.key", "signing.pub"} {
		t.Chdir(t.TempDir())
		nodetest.WriteFile(t, existing, []byte("old"))
		wantError(t, "raftsman backup keygen", existing, "keys are never overwritten")

		files, _ := filepath.Glob("*")
		content, _ := os.ReadFile(existing)
		if len(files) != 1 || string(content) != "old" {
			t.Errorf("the files are %v, and %s contains %q, want only that file, unchanged", files, existing, content)
		}
	}
}
