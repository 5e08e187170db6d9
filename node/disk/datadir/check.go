package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"

	"raftsman.dev/node/disk/vfs"
)

// Check returns an error if Open would reject the name, could not write to the directory, or would not recognize it as
// a data directory. It neither locks nor modifies the directory, which may be in use or may not exist yet. It reads
// only the identity, so it says nothing about the log and the store.
func Check(path, name string) error {
	if err := checkName(name); err != nil {
		return err
	}

	d := dirAt(vfs.OS(), path)
	if _, err := d.findFlat(); err != nil {
		return err
	}
	exists, err := d.hasIdentity()
	if err == nil && exists {
		err = d.readIdentity()
	}
	if err != nil {
		return err
	}

	if err := checkWritable(d.path); err != nil {
		return fmt.Errorf("data directory %s: %w", path, err)
	}
	return nil
}

// checkWritable returns an error unless this process may create files in dir. If dir does not exist, the process must
// be able to create it.
func checkWritable(dir string) error {
	err := unix.Access(dir, unix.W_OK|unix.X_OK)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return checkWritable(parent)
	}
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", dir, explainAccess(err))
	}
	return nil
}
