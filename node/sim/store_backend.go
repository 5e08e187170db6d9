package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// volume is the disk of a host. Each store directory contains a file with the name of the store's backend, so that
// directories can be renamed and removed, and a power loss may undo that.
type volume struct {
	disk     *vfstest.Mem
	backends map[string]backend
	// backendName names the backend in use, or the last one.
	backendName string
}

const (
	storeDir    = "data/member/store"
	backendFile = "backend"
)

// openBackend finds the storage backend of the store directory. If there is no store, it creates a new one.
func (h *host) openBackend() error {
	name, err := vfs.ReadFile(h.faulty, storeDir+"/"+backendFile, 32)
	if errors.Is(err, fs.ErrNotExist) {
		name = fmt.Appendf(nil, "%d", h.runID)
		err = h.createStoreDir(name)
	}
	if err != nil {
		return fmt.Errorf("find the storage backend: %w", err)
	}

	h.backendName = string(name)
	if _, ok := h.backends[h.backendName]; !ok {
		h.backends[h.backendName] = newBackend()
	}
	return nil
}

// createStoreDir creates the directory of a store, with the name of its backend.
func (h *host) createStoreDir(backendName []byte) error {
	if err := errors.Join(h.faulty.MkdirAll(storeDir), h.faulty.SyncDir("data")); err != nil {
		return err
	}
	return vfs.WriteFile(h.faulty, storeDir, backendFile, backendName)
}

// backend returns the current storage backend, or the last one. If there is none, its faults and damage affect nothing.
func (v *volume) backend() backend {
	if b, ok := v.backends[v.backendName]; ok {
		return b
	}
	return newBackend()
}

// crashBackends returns the backends as they are found after a power loss at this moment. Only one store is ever open.
func (v *volume) crashBackends(w *World) map[string]backend {
	found := maps.Clone(v.backends)
	if b, ok := found[v.backendName]; ok {
		found[v.backendName] = b.crash(w)
	}
	return found
}
