package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/nodetest"
)

// wantExit runs a command line, and checks its exit code and that its output contains part.
func wantExit(t *testing.T, line string, code int, part string) {
	t.Helper()
	out, err := execute(t.Context(), line)
	if got := output.Finish(io.Discard, "raftsman", err); got != code || !strings.Contains(out, part) {
		t.Errorf("%s: exit code %d (%v), output:\n%s\nwant exit code %d, and %q", line, got, err, out, code, part)
	}
}

// onlyMatch returns the only file that matches a pattern in the cluster's directory of a backup location.
func onlyMatch(t *testing.T, location, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(location, "*", pattern))
	if err != nil || len(files) != 1 {
		t.Fatalf("files that match %s = %q, %v, want one", pattern, files, err)
	}
	return files[0]
}

// A backup whose pruning fails exits with 2. It is nevertheless complete, and a retry does not take it again.
func TestExitCodeOfPruning(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	write := func(t *testing.T, file string) { nodetest.NoError(t, os.WriteFile(file, []byte("other"), 0o600)) }

	for name, test := range map[string]struct {
		change             func(t *testing.T, location string)
		flags, wantText    string
		wantExit, wantList int
	}{
		"success":             {flags: "--keep 1", wantText: "deleted 1 older backups"},
		"keep everything":     {flags: "--keep 0"},
		"no retention policy": {wantText: "--keep 0 to keep everything", wantExit: 2},
		"a damaged backup": {
			change:   func(t *testing.T, location string) { write(t, onlyMatch(t, location, "data/old-*")) },
			flags:    "--keep 2",
			wantText: "damaged, such as old",
			wantExit: 2,
			wantList: 2,
		},
		"an object of an unknown format": {
			change: func(t *testing.T, location string) {
				write(t, filepath.Join(onlyMatch(t, location, "backups"), "unknown.bin"))
			},
			flags:    "--keep 1",
			wantText: "unknown format",
			wantExit: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			location, file := t.TempDir(), filepath.Join(t.TempDir(), "result")
			create := "raftsman backup create --schedule daily --to " + location +
				" --endpoints " + cluster.Member("a").ClientAddress()
			wantExit(t, create+" --name old --keep 9", 0, "")
			nodetest.Put(t, cluster.KV("a"), "k", "v")
			if test.change != nil {
				test.change(t, location)
			}

			create += " --name new --request-id 1 --result-file " + file + " " + test.flags
			wantExit(t, create, test.wantExit, test.wantText)
			snapshot := onlyMatch(t, location, "data/new-*")
			wantExit(t, create, test.wantExit, snapshot)
			wantExit(t, "raftsman backup list --from "+location, test.wantList, "    new  ")

			var result admin.JobResult
			text, err := os.ReadFile(file)
			nodetest.NoError(t, err)
			nodetest.NoError(t, json.Unmarshal(text, &result))
			if result.Location != snapshot || result.Error != "" || result.PruningFailed != (test.wantExit != 0) {
				t.Errorf("result = %s, want the backup, no error, and pruningFailed only with exit code 2", text)
			}
		})
	}
}

// A script that alerts on the exit code must notice a location that was mistyped or emptied.
func TestExitCodeOfListWithoutBackups(t *testing.T) {
	wantExit(t, "raftsman backup list --from "+t.TempDir(), 2, "has no backup")
}

// The manifest records the limits, from which the leader learns what to keep if the schedule stops.
func TestBackupRecordsItsLimits(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	location := t.TempDir()
	wantExit(t, "raftsman backup create --schedule daily --keep 7 --to "+location+
		" --endpoints "+cluster.Member("a").ClientAddress(), 0, "")

	manifest, err := os.ReadFile(onlyMatch(t, location, "backups/*"))
	if want := `"count": 7`; !strings.Contains(string(manifest), want) {
		t.Errorf("manifest = %s (read error: %v), want it to contain %s", manifest, err, want)
	}
}

// The backup of a stopped member exits with 2 only if data is lost, with or without --salvage.
func TestExitCodeOfLostData(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")
	cluster.Stop("a")
	dir := cluster.Config("a").DataDir
	create := "raftsman backup create --data-dir " + dir + " --to "

	wantExit(t, create+t.TempDir(), 0, "")
	wantExit(t, create+t.TempDir()+" --salvage", 0, "no detected loss")

	nodetest.NoError(t, os.RemoveAll(filepath.Join(dir, "member", "log")))
	wantExit(t, create+t.TempDir(), 2, "missing: ")
	wantExit(t, create+t.TempDir()+" --salvage", 2, "lost: the log")
}
