package main

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
)

// savedSnapshot returns the snapshot file of a cluster with one key.
func savedSnapshot(t *testing.T) []byte {
	cluster := nodetest.StartCluster(t, nil, "a")
	nodetest.Put(t, cluster.KV("a"), "k", "v")

	source := cluster.BackupSource()
	_, _, err := source.Identify(t.Context())
	nodetest.NoError(t, err)
	snapshot, err := source.Open(t.Context(), nil)
	nodetest.NoError(t, err)
	defer snapshot.Close()

	file, err := io.ReadAll(snapshot)
	nodetest.NoError(t, err)
	return file
}

// importCommands writes content to a file, and returns the arguments for the two commands that can import that file.
func importCommands(t *testing.T, content []byte) [][]string {
	dir := t.TempDir()
	nodetest.WriteFile(t, filepath.Join(dir, "file"), content)
	return [][]string{
		{"snapshot", "import", filepath.Join(dir, "file")},
		{"restore", "--from", dir, "--file", "file"},
	}
}

// runImport runs a command with a new data directory, and returns its output.
func runImport(t *testing.T, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := newRootCommand()
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(append(args, "--data-dir", t.TempDir(), "--name=a", "--initial-advertise-peer-urls=http://localhost:1"))

	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// Each import of the same file must start at a higher revision than any that the previously imported cluster could have
// reached.
func TestImportsShareNoRevision(t *testing.T) {
	commands := importCommands(t, savedSnapshot(t))

	// The snapshot is at revision 2. An import starts at a revision that is derived from the clock, one per
	// microsecond, so even consecutive imports are far more than 100 revisions apart.
	previous := int64(2)
	for _, args := range append(commands, commands...) {
		out, err := runImport(t, args...)
		nodetest.NoError(t, err)

		printed := regexp.MustCompile(`new cluster \w+, at revision (\d+)`).FindStringSubmatch(out)
		revision, _ := strconv.ParseInt(printed[1], 10, 64)
		if revision < previous+100 {
			t.Errorf("%v: initial revision = %d, want at least 100 above the previous %d", args, revision, previous)
		}
		previous = revision
	}
}

// Importing a compressed file without a checksum requires --skip-hash-check, prints a warning, and leaves no temporary
// files.
func TestImportCompressedFileWithoutChecksum(t *testing.T) {
	snapshot := savedSnapshot(t)
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)

	// A snapshot ends with its SHA-256 checksum. Cut that off.
	nodetest.Expect(t, nil)(packer.Write(snapshot[:len(snapshot)-sha256.Size]))
	nodetest.NoError(t, packer.Close())

	commands := importCommands(t, packed.Bytes())
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)

	for _, args := range commands {
		if _, err := runImport(t, args...); err == nil || !strings.Contains(err.Error(), "--skip-hash-check") {
			t.Errorf("import with %v: got %v, want an error that names --skip-hash-check", args, err)
		}

		out, err := runImport(t, append(args, "--skip-hash-check")...)
		if err != nil {
			t.Errorf("%v --skip-hash-check: error = %v, want nil", args, err)
		}
		for _, want := range []string{"1 keys", "may lack the last writes"} {
			if !strings.Contains(out, want) {
				t.Errorf("%v --skip-hash-check: output:\n%s\nwant it to contain %q", args, out, want)
			}
		}
	}

	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("TMPDIR contains %v (error: %v), want nothing", left, err)
	}
}
