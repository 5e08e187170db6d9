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
	belowFile := filepath.Join(manifest, "below")

	for _, test := range []struct {
		name, from, flag           string
		wantEmpty, wantUnreachable bool
	}{
		{name: "no backups", from: unused, flag: "--or-empty", wantEmpty: true},
		{name: "no backups, without the flag", from: unused, flag: "--or-empty=false"},
		{name: "a damaged backup", from: damaged, flag: "--or-empty"},
		{name: "a location that cannot be listed", from: belowFile, flag: "--or-empty", wantUnreachable: true},
	} {
		file := filepath.Join(t.TempDir(), "result")
		_, restoreErr := runImport(t, "restore", "--from", test.from, test.flag, "--result-file", file)

		text, err := os.ReadFile(file)
		nodetest.NoError(t, err)
		var result admin.JobResult
		nodetest.NoError(t, json.Unmarshal(text, &result))

		if succeeded := restoreErr == nil; succeeded != test.wantEmpty {
			t.Errorf("%s: error = %v, want success = %t", test.name, restoreErr, test.wantEmpty)
		}
		if result.Empty != test.wantEmpty {
			t.Errorf("%s: Empty = %t, want %t", test.name, result.Empty, test.wantEmpty)
		}
		if result.Unreachable != test.wantUnreachable {
			t.Errorf("%s: Unreachable = %t, want %t", test.name, result.Unreachable, test.wantUnreachable)
		}
	}
}
