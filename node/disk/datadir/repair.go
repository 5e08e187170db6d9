package datadir

import (
	"errors"
	"fmt"
	"path/filepath"

	"raftsman.dev/node/disk/vfs"
)

// A store that is found to be damaged is first marked with the file damagedFile. The next start then quarantines the
// store, which means moving it to quarantinedStore. It is kept there until a new store has been rebuilt.

const (
	damagedFile      = "store-damaged"
	quarantinedStore = "aside-store"
)

// OpenDamaged is like OpenStopped, but for a tool that salvages what is left of a member. If the identity is damaged or
// missing, the identity and the salt are zero.
func OpenDamaged(fsys vfs.FS, path string) (*Dir, error) {
	d, err := OpenStopped(fsys, path)
	if !errors.Is(err, ErrCorrupt) {
		return d, err
	}

	files, err := Locate(fsys, path)
	if errors.Is(err, ErrCorrupt) { // the identity of a flat directory is unreadable
		files, err = path, nil
	}
	if err != nil {
		return nil, err
	}
	return lockAt(fsys, path, files)
}

// MarkStoreDamaged durably records that the store is damaged, and why. It may be called concurrently with any other
// method.
func (d *Dir) MarkStoreDamaged(reason string) error {
	if err := d.writeMarker(damagedFile, reason); err != nil {
		return fmt.Errorf("mark the store of data directory %s as damaged: %w", d.root, err)
	}
	return nil
}

// StoreDamage returns the reason that MarkStoreDamaged has recorded, or "" if there is none.
func (d *Dir) StoreDamage() (string, error) {
	return d.readMarker(damagedFile, "it was found damaged while the member ran")
}

// QuarantineStore moves the store aside, and then removes the damage marker, so that the next start repeats an
// interrupted call. If there already is a quarantined store, that one is kept and the current store is deleted, because
// the current store contains only data that peers have sent.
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

// HasQuarantinedStore reports whether a damaged store was moved aside and still exists.
func (d *Dir) HasQuarantinedStore() (bool, error) { return d.has(quarantinedStore) }

// QuarantinedStore returns the path of the store that was moved aside.
func (d *Dir) QuarantinedStore() string { return filepath.Join(d.path, quarantinedStore) }

// DeleteQuarantinedStore deletes the damaged store that was moved aside. Call it once another store has replaced it.
func (d *Dir) DeleteQuarantinedStore() error {
	if err := d.remove(quarantinedStore); err != nil {
		return fmt.Errorf("remove the damaged store of data directory %s: %w", d.root, err)
	}
	return nil
}
