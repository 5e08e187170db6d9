package datadir

import (
	"bytes"
	"errors"
	"fmt"

	"raftsman.dev/node/disk/vfs"
)

// versionOffset is the position of the format version in the identity: the last byte of the magic.
const versionOffset = len(magic) - 1

// PeekLogSalt returns the LogSalt of a data directory without locking it, or 0 if path has no readable identity. It is
// for tools that read the parts of a directory which may be damaged or incomplete. So it fails only for a directory of
// another format version, with an error that matches ErrVersion.
func PeekLogSalt(fsys vfs.FS, path string) (uint64, error) {
	d := at(fsys, path)
	if err := d.readIdentity(); errors.Is(err, ErrVersion) {
		return 0, err
	}
	return d.salt, nil
}

// checkVersion rejects an identity of another format version, and names the remedy.
func checkVersion(identity []byte) error {
	if len(identity) < len(magic) || !bytes.HasPrefix(identity, []byte(magic[:versionOffset])) {
		return nil
	}
	found, supported := identity[versionOffset], magic[versionOffset]
	if found == supported {
		return nil
	}
	if isValid(append([]byte(magic), identity[len(magic):]...)) {
		return nil // the checksum fits this version, so the version byte is damaged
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
