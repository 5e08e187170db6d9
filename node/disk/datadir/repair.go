package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"raftsman.dev/node/disk/vfs"
)

const (
	damagedFile      = "store-damaged"
	quarantinedStore = "aside-store"
	maxReasonBytes   = 1 << 10
)

// OpenDamaged is OpenStopped for a tool that reads what is left of a member. If the identity is damaged or missing, it
// is the zero value, and so is the salt.
func OpenDamaged(fsys vfs.FS, path string) (*Dir, error) {
	d, err := OpenStopped(fsys, path)
	if errors.Is(err, ErrCorrupt) {
		return lock(fsys, path)
	}
	return d, err
}

// MarkStoreDamaged records durably that the store is damaged, and why. It may be called concurrently with any other
// method.
func (d *Dir) MarkStoreDamaged(reason string) error {
	if err := d.writeMark(damagedFile, reason); err != nil {
		return fmt.Errorf("mark the store of data directory %s as damaged: %w", d.root, err)
	}
	return nil
}

// StoreDamage returns the reason that MarkStoreDamaged has recorded, "" if there is none.
func (d *Dir) StoreDamage() (string, error) {
	return d.readMark(damagedFile, "it was found damaged while the member ran")
}

// writeMark durably writes a file with the reason why a part of the directory must not be used.
func (d *Dir) writeMark(name, reason string) error {
	return vfs.WriteFile(d.fs, d.path, name, []byte(reason[:min(len(reason), maxReasonBytes)]))
}

// readMark returns the reason in such a file, "" if the file does not exist. If the reason is unreadable or empty, it
// returns otherwise.
func (d *Dir) readMark(name, otherwise string) (string, error) {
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

// QuarantineStore moves the store aside and then removes the mark that it is damaged. An interrupted call is repeated
// at the next start. If a store was moved aside before, that one is kept, and the current one is removed: it contains
// only data that peers have sent.
func (d *Dir) QuarantineStore() error {
	quarantined, err := d.HasQuarantinedStore()
	if err != nil {
		return err
	}
	if err := d.moveStoreAside(quarantined); err != nil {
		return fmt.Errorf("move the store of data directory %s aside: %w", d.root, err)
	}
	return nil
}

func (d *Dir) moveStoreAside(occupied bool) error {
	var err error
	if occupied {
		err = d.remove(storeDir)
	} else {
		err = errors.Join(d.rename(storeDir, quarantinedStore), d.fs.SyncDir(d.path))
	}
	if err != nil {
		return err
	}
	return d.remove(damagedFile)
}

// rename renames a part of the directory, if it exists.
func (d *Dir) rename(from, to string) error {
	err := d.fs.Rename(filepath.Join(d.path, from), filepath.Join(d.path, to))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// remove durably removes a part of the directory, if it exists.
func (d *Dir) remove(name string) error {
	return errors.Join(d.fs.RemoveAll(filepath.Join(d.path, name)), d.fs.SyncDir(d.path))
}

// HasQuarantinedStore reports whether a damaged store is kept aside.
func (d *Dir) HasQuarantinedStore() (bool, error) { return d.has(quarantinedStore) }

// QuarantinedStore returns the path of the store that is kept aside.
func (d *Dir) QuarantinedStore() string { return filepath.Join(d.path, quarantinedStore) }

// DeleteQuarantinedStore removes the damaged store once another has replaced it.
func (d *Dir) DeleteQuarantinedStore() error {
	if err := d.remove(quarantinedStore); err != nil {
		return fmt.Errorf("remove the damaged store of data directory %s: %w", d.root, err)
	}
	return nil
}

func (d *Dir) has(name string) (bool, error) {
	names, err := d.fs.List(d.path)
	if err != nil {
		return false, fmt.Errorf("data directory %s: %w", d.root, err)
	}
	return slices.Contains(names, name), nil
}
