package node

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/version"
)

// crlSaver keeps a copy of the TLS directory's revocation list in the data directory. That list is optional, so without
// the copy a starting member could not tell a lost list from a list that has never existed.
type crlSaver struct {
	path    string
	saved   []byte
	isKnown bool // whether saved is what the data directory holds
	fault   logging.Fault
}

// reloadCertificates returns the function that periodically loads changed certificates and saves the revocation list.
func (m *Member) reloadCertificates() func() {
	saver := &crlSaver{path: datadir.SavedCRL(m.cfg.DataDir)}
	return func() {
		m.servers.certs.Reload(m.running)

		// Cluster version 0.2 has no such file.
		if m.runner == nil || m.disk.Store.Version() == version.First {
			return
		}
		if err := saver.save(m.servers.certs.DirectoryCRL()); err != nil {
			saver.fault.Report(m.cfg.Log, "cannot save a copy of the revocation list", "error", err.Error())
			return
		}
		saver.fault.Clear(m.cfg.Log, "saved a copy of the revocation list")
	}
}

// save makes the copy equal to list. It removes the copy if list is empty.
func (s *crlSaver) save(list []byte) (err error) {
	if s.isKnown && bytes.Equal(list, s.saved) {
		return nil
	}

	if len(list) > 0 {
		err = vfs.WriteFile(vfs.OS(), filepath.Dir(s.path), filepath.Base(s.path), list)
	} else if err = vfs.OS().Remove(s.path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	s.saved = list
	s.isKnown = err == nil
	return err
}
