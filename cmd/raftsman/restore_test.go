package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/nodetest"
)

// --or-empty must create an empty cluster only if the location can be listed and no cluster has ever written to it.
func TestRestoreOrEmpty(t *testing.T) {
	unused, damaged := t.TempDir(), t.TempDir()
	manifest := filepath.Join(damaged, "00000000000000ab", "backups", "first.json")
	nodetest.NoError(t, os.MkdirAll(filepath.Dir(manifest), 0o700))
	nodetest.WriteFile(t, manifest, []byte("damaged"))

	for _, test := range []struct {
		name, from, flag   string
		empty, unreachable bool
	}{
		{"no backups", unused, "--or-empty", true, false},
		{"no backups, without the flag", unused, "--or-empty=false", false, false},
		{"a damaged backup", damaged, "--or-empty", false, false},
		{"a location that cannot be listed", filepath.Join(manifest, "below"), "--or-empty", false, true},
	} {
		file := filepath.Join(t.TempDir(), "result")
		_, restoreErr := runImport(t, "restore", "--from", test.from, test.flag, "--result-file", file)

		text, err := os.ReadFile(file)
		nodetest.NoError(t, err)
		var result admin.JobResult
		nodetest.NoError(t, json.Unmarshal(text, &result))

		if succeeded := restoreErr == nil; succeeded != test.empty {
			t.Errorf("%s: error = %v, want success = %t", test.name, restoreErr, test.empty)
		}
		if result.Empty != test.empty {
			t.Errorf("%s: Empty = %t, want %t", test.name, result.Empty, test.empty)
		}
		if result.Unreachable != test.unreachable {
			t.Errorf("%s: Unreachable = %t, want %t", test.name, result.Unreachable, test.unreachable)
		}
	}
}
