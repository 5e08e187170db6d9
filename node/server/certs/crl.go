package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"raftsman.dev/api/pki"
)

// The revocation list in the TLS directory is optional, so its deletion would let the revoked clients back in. A
// running member therefore keeps the list that it has loaded, and a starting member uses the copy in Options.SavedCRL.
// Both report the missing file until it is restored, and still load the other files, so that a renewal takes effect.

// DirectoryCRL returns the TLS directory's revocation list that is in use, or nil if that list revokes nothing.
func (k *Keeper) DirectoryCRL() []byte {
	inUse := k.current.Load()
	if inUse == nil || k.options.ClientCRL != "" || len(inUse.policies[Client].revoked) == 0 {
		return nil
	}
	return inUse.files[k.options.path(pki.FileClientCRL)]
}

// keepCRL adds the revocation list that is in use to files, if it revokes a certificate and has disappeared from the
// TLS directory. In that case, it returns the problem to report.
func (k *Keeper) keepCRL(files contents) error {
	path := k.options.path(pki.FileClientCRL)
	_, exists := files[path]
	if exists || k.DirectoryCRL() == nil {
		return nil
	}

	files[path] = k.DirectoryCRL()
	return fmt.Errorf("--tls-dir: %s was deleted: %s", path, restoreRevocationList)
}

// addSavedCRL adds the saved revocation list to files, if the TLS directory has no list.
func (o Options) addSavedCRL(files contents) error {
	path := o.path(pki.FileClientCRL)
	_, exists := files[path]
	if exists || o.Dir == "" || o.ClientCRL != "" || o.SavedCRL == "" {
		return nil
	}

	saved := contents{}
	err := saved.add(o.SavedCRL)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	if err == nil {
		_, err = pki.ParseRevoked(saved[o.SavedCRL])
	}
	if err != nil {
		return fmt.Errorf("--tls-dir: %s is missing, and its copy %s is unusable: %w: %s",
			path, o.SavedCRL, err, restoreRevocationList)
	}

	files[path] = saved[o.SavedCRL]
	return nil
}
