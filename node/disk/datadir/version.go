package datadir

import (
	"bytes"
	"errors"
	"fmt"

	"raftsman.dev/node/disk/vfs"
)

// versionOffset is the position of the format version in the identity file, which is the last byte of the magic.
const versionOffset = len(magic) - 1

// PeekLogSalt returns a data directory's LogSalt without locking the directory, or 0 if there is no readable identity.
// It is meant for tools that read a possibly damaged or incomplete directory. It therefore fails only for a directory
// with a different format version, with an error that matches ErrVersion.
func PeekLogSalt(fsys vfs.FS, path string) (uint64, error) {
	d := dirAt(fsys, path)
	if err := d.peekIdentity(); errors.Is(err, ErrVersion) {
		return 0, err
	}
	return d.salt, nil
}

// checkVersion rejects an identity with a different format version. The error explains what to do.
func checkVersion(identity []byte) error {
	if len(identity) < len(magic) || !bytes.HasPrefix(identity, []byte(magic[:versionOffset])) {
		return nil
	}
	found, supported := identity[versionOffset], magic[versionOffset]
	if found == supported {
		return nil
	}
	if isValid(append([]byte(magic), identity[len(magic):]...)) {
		return nil // the checksum matches the supported version, so the version byte itself is corrupt
	}

	remedy := "run the newer version of Raftsman that wrote it"
	if found < supported {
		remedy = "start the version of Raftsman that wrote it, save the data with `etcdctl snapshot save FILE`, " +
			"and load it into an empty directory with `raftsman snapshot import FILE` of this version"
	}
	text := fmt.Sprintf("it has format version %d, but this program reads only version %d: %s",
		found, supported, remedy)
	return &sentinelError{text, []error{ErrVersion, ErrForeign}}
}
