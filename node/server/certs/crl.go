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
// Both report the missing file until it is restored.

// DirectoryCRL returns the TLS directory's revocation list that is in use, or nil if that list revokes nothing.
func (k *Keeper) DirectoryCRL() []byte {
	inUse := k.current.Load()
	if inUse == nil || k.options.ClientCRL != "" || len(inUse.policies[Client].revoked) == 0 {
		return nil
	}
	return inUse.files[k.options.path(pki.FileClientCRL)]
}

// checkCRLKept returns an error if a non-empty revocation list has disappeared from the TLS directory.
func (k *Keeper) checkCRLKept(files contents) error {
	path := k.options.path(pki.FileClientCRL)
	_, exists := files[path]
	if exists || k.DirectoryCRL() == nil {
		return nil
	}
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
