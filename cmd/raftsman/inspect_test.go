package main

import (
	"archive/zip"
	"bytes"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/kv"
)

// inspect must accept a data directory as well as its log and store subdirectories.
func TestInspect(t *testing.T) {
	// Create a log with one entry, and an empty store.
	dir := t.TempDir()
	options := wal.Options{Create: true, Salt: datadir.RandomID(), SegmentBytes: 1 << 20}
	log, _, err := wal.Open(vfs.OS(), filepath.Join(dir, "member", "log"), options)
	if err != nil {
		t.Fatal(err)
	}

	e := raft.Entry{Index: 1, Term: 1, Kind: raft.EntryCommand, Payload: []byte("x")}
	e.Seal()
	if err := log.Append([]raft.Batch{{Entries: []raft.Entry{e}}}); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	store, err := kv.Open(filepath.Join(dir, "member", "store"), kv.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}

	// The log must show the record with entry 1. The store has applied nothing, and is at the initial revision.
	for args, wantText := range map[string]string{
		"log " + filepath.Join(dir, "member", "log"):     `"kind":"entries","write":2,"first":1,"last":1}`,
		"store " + filepath.Join(dir, "member", "store"): `{"durable":0,"revision":1}`,
		"log " + dir:   `"kind":"entries","write":2,"first":1,"last":1}`,
		"store " + dir: `{"durable":0,"revision":1}`,
	} {
		out, err := inspect(t, args)
		if err != nil {
			t.Errorf("inspect %s: error = %v, want nil", args, err)
		}
		if !strings.Contains(out, wantText) {
			t.Errorf("inspect %s: output = %s, want it to contain %s", args, out, wantText)
		}
	}
}

// inspect must reject a directory that is missing or empty, and must not create anything in it.
func TestInspectRejectsOtherDirectories(t *testing.T) {
	empty := t.TempDir()
	for _, part := range []string{"log", "store"} {
		for _, bad := range []string{filepath.Join(empty, "none"), empty} {
			if out, err := inspect(t, part+" "+bad); err == nil || !strings.Contains(err.Error(), bad) {
				t.Errorf("inspect %s %s: error = %v, want one that mentions the path; output: %s", part, bad, err, out)
			}
		}
		if _, err := inspect(t, part); err == nil || !strings.Contains(err.Error(), "needs one directory") {
			t.Errorf("inspect %s without a directory: error = %v, want \"needs one directory\"", part, err)
		}
	}

	if left, err := os.ReadDir(empty); err != nil || len(left) > 0 {
		t.Errorf("the empty directory now contains %v (error: %v), want nothing", left, err)
	}
}

// inspect must reject a data directory in format version 1, and its subdirectories, with advice on how to migrate it.
func TestInspectOldDirectory(t *testing.T) {
	// An identity file in format version 1. It starts with the magic "RAFTIDN" and the version byte.
	identity, err := hex.DecodeString(
		"5241465449444e0107000000000000000900000000000000030000000000000000010061a4b08422")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "member", "identity"), identity, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, part := range []string{"log", "store"} {
		inside := filepath.Join(dir, "member", part)
		if err := os.Mkdir(inside, 0o700); err != nil {
			t.Fatal(err)
		}
		for _, arg := range []string{dir, inside} {
			_, err := inspect(t, part+" "+arg)
			if err == nil || !strings.Contains(err.Error(), "raftsman snapshot import") {
				t.Errorf("inspect %s %s: error = %v, want one that suggests raftsman snapshot import", part, arg, err)
			}
		}
	}
}

// inspect reads a flat data directory, and its subdirectories, where they are.
func TestInspectFlatDirectory(t *testing.T) {
	packed, err := zip.OpenReader("../../node/compatibility/testdata/programs/flat-directory/member.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	dir := t.TempDir()
	if err := os.CopyFS(dir, packed); err != nil {
		t.Fatal(err)
	}

	for part, want := range map[string]string{"log": `"kind":"head"`, "store": `"revision":7`} {
		for _, arg := range []string{dir, filepath.Join(dir, part)} {
			if out, err := inspect(t, part+" "+arg); err != nil || !strings.Contains(out, want) {
				t.Errorf("inspect %s %s: got %q and %v, want %s", part, arg, out, err, want)
			}
		}
	}
}

func inspect(t *testing.T, args string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	cmd := newInspectCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetArgs(strings.Fields(args))
	cmd.SetOut(&out)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}
