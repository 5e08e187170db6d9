package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"raftsman.dev/node/vfs"
)

const importFile = "import-unfinished"

// BeginImport locks an empty or missing data directory, in which the caller then creates a log and a store. The directory gets its
// identity only with FinishImport. Until then no member starts on it, and the next BeginImport deletes log and store.
func BeginImport(fsys vfs.FS, path string, id Identity) (*Dir, error) {
	if err := checkName(id.Name); err != nil {
		return nil, err
	}
	if err := checkImportable(fsys, path); err != nil {
		return nil, err
	}
	if err := fsys.MkdirAll(path); err != nil {
		return nil, fmt.Errorf("create data directory %s: %w", path, explainAccess(err))
	}
	d, err := lock(fsys, path)
	if err != nil {
		return nil, err
	}
	d.id = id
	err = checkImportable(fsys, path) // again: another process may have used it before this one had the lock
	if err == nil {
		err = d.writeMark(importFile, "`raftsman snapshot import` has not finished")
	}
	if err == nil {
		err = d.removeImported()
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// checkImportable returns an error unless the directory is missing, empty, or left by an unfinished import.
func checkImportable(fsys vfs.FS, path string) error {
	names, err := fsys.List(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory %s: %w", path, explainAccess(err))
	}
	for _, n := range names {
		unfinished := slices.Contains(names, importFile) && slices.Contains([]string{importFile, "log", "store", identityFile + ".tmp"}, n)
		if !unfinished && n != lockFile && n != importFile+".tmp" && n != "lost+found" {
			return &sentinelError{fmt.Sprintf("%s contains %q, and an import replaces no data: use an empty directory", path, n), []error{ErrForeign}}
		}
	}
	return nil
}

func (d *Dir) removeImported() error { return errors.Join(d.remove("log"), d.remove("store")) }

// FinishImport writes the identity, which makes the directory that of a member. Log and store must be durable.
func (d *Dir) FinishImport() error {
	if err := errors.Join(d.fs.SyncDir(d.path), d.fs.SyncDir(filepath.Dir(d.path))); err != nil {
		return fmt.Errorf("sync data directory %s: %w", d.path, err)
	}
	if err := d.saveIdentity(); err != nil {
		return err
	}
	return d.remove(importFile)
}

// AbortImport deletes log and store to free their space. The mark stays, so that no member starts empty by mistake.
func (d *Dir) AbortImport() error { return d.removeImported() }
