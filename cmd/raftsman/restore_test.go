package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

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

// With a quiet period, a restore reports a location to which a cluster is writing, so that the operator tries again. An
// unused location causes no delay.
func TestRestoreWithQuietPeriod(t *testing.T) {
	resultFor := func(location string) (result admin.JobResult) {
		file := filepath.Join(t.TempDir(), "result")
		_, _ = runImport(t, "restore", "--from", location, "--or-empty", "--cluster-id=00000000000000cd",
			"--result-file", file) // see result.Error
		text, err := os.ReadFile(file)
		nodetest.NoError(t, err)
		nodetest.NoError(t, json.Unmarshal(text, &result))
		return result
	}

	t.Setenv(admin.QuietPeriodVariable, "24h")
	if result := resultFor(t.TempDir()); !result.Empty {
		t.Errorf("result for an unused location = %+v, want Empty", result)
	}

	location := t.TempDir()
	archive := filepath.Join(location, "00000000000000ab", "archive")
	nodetest.NoError(t, os.MkdirAll(archive, 0o700))
	nodetest.WriteFile(t, filepath.Join(archive, "first"), nil)

	done := make(chan struct{})
	var writer sync.WaitGroup
	defer writer.Wait()
	defer close(done)
	writer.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
				_ = os.WriteFile(filepath.Join(archive, fmt.Sprint(n)), nil, 0o600) // a failure fails the check below
			}
		}
	})

	t.Setenv(admin.QuietPeriodVariable, "2s")
	if result := resultFor(location); !result.InUse || result.Permanent {
		t.Errorf("result for a location with a writer = %+v, want InUse and not Permanent", result)
	}
}

// A relative time is rounded to the second, whereas a fraction that the user has written is rejected.
func TestRestoreAcceptsARelativeTime(t *testing.T) {
	for text, want := range map[string]string{
		"10m ago":                "has no backup",
		"2026-12-24T14:05:00.5Z": "whole seconds",
	} {
		_, err := runImport(t, "restore", "--from", t.TempDir(), "--time", text)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--time %q: error = %v, want it to contain %q", text, err, want)
		}
	}
}
