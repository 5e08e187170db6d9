package kv

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// modTimes returns the modification times of all files below dir.
func modTimes(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}

	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil && e.Name() != "LOCK" {
			all[path] = info.ModTime().String()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return all
}

// Inspect modifies no file, whether or not the directory contains a store.
func TestInspectChangesNothing(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	unfinished := t.TempDir() // as left by an interrupted first start
	if err := os.Mkdir(filepath.Join(unfinished, "gen-0000000000000001"), 0o700); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		dir  string
		want error
	}{{dir, nil}, {t.TempDir(), ErrNoStore}, {unfinished, ErrNoStore}} {
		before := modTimes(t, c.dir)
		_, revision, err := Inspect(c.dir)
		if !errors.Is(err, c.want) {
			t.Errorf("Inspect(%s): error = %v, want %v", c.dir, err, c.want)
		}
		if err == nil && revision != 1 {
			t.Errorf("Inspect(%s): revision = %d, want 1", c.dir, revision)
		}

		after := modTimes(t, c.dir)
		if len(before) != len(after) {
			t.Errorf("files in %s after Inspect = %v, want %v", c.dir, after, before)
		}

		for path, at := range before {
			if after[path] != at {
				t.Errorf("modification time of %s = %q, want %q", path, after[path], at)
			}
		}
	}
}
