package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"raftsman.dev/node/disk/vfs"
)

// A marker file records a state of the data directory by its existence, for example that the store is damaged. Its
// content is the reason, as text. The functions in this file take names that are relative to the member's directory.

// maxReasonBytes is the size to which the content of a marker file is truncated.
const maxReasonBytes = 1 << 10

// writeMarker durably writes a marker file.
func (d *Dir) writeMarker(name, reason string) error {
	return vfs.WriteFile(d.fs, d.path, name, []byte(reason[:min(len(reason), maxReasonBytes)]))
}

// readMarker returns the reason in a marker file, or "" if the file does not exist. If the file is unreadable or empty,
// it returns the text in otherwise.
func (d *Dir) readMarker(name, otherwise string) (string, error) {
	there, err := d.has(name)
	if err != nil || !there {
		return "", err
	}
	reason, err := vfs.ReadFile(d.fs, filepath.Join(d.path, name), maxReasonBytes)
	if err != nil || len(reason) == 0 {
		return otherwise, nil
	}
	return string(reason), nil
}

// has reports whether a file or subdirectory exists.
func (d *Dir) has(name string) (bool, error) {
	names, err := d.fs.List(d.path)
	if err != nil {
		return false, fmt.Errorf("data directory %s: %w", d.root, err)
	}
	return slices.Contains(names, name), nil
}

// rename renames a file or subdirectory, if it exists.
func (d *Dir) rename(from, to string) error {
	err := d.fs.Rename(filepath.Join(d.path, from), filepath.Join(d.path, to))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// remove durably removes a file or subdirectory, if it exists.
func (d *Dir) remove(name string) error {
	return errors.Join(d.fs.RemoveAll(filepath.Join(d.path, name)), d.fs.SyncDir(d.path))
}
