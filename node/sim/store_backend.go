package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
)

// volume is a host's persistent storage. A store's data lives outside the simulated file system, in a backend. Each
// store directory contains only a file with the name of its backend. The production code can therefore rename and
// remove store directories as usual, and a power loss can undo those operations.
type volume struct {
	disk     *vfstest.Mem
	backends map[string]backend
	// backendName is the name of the backend that is in use, or that was used last.
	backendName string
}

const (
	storeDir    = "data/member/store"
	backendFile = "backend"
)

// openBackend selects the backend that the store directory refers to. If there is no store directory, it creates one
// with a new backend.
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

// createStoreDir creates the store directory, with the file that holds its backend's name.
func (h *host) createStoreDir(backendName []byte) error {
	if err := errors.Join(h.faulty.MkdirAll(storeDir), h.faulty.SyncDir("data")); err != nil {
		return err
	}
	return vfs.WriteFile(h.faulty, storeDir, backendFile, backendName)
}

// backend returns the current or most recent backend. If there is none, it returns a throwaway backend, so that
// injected faults have no effect.
func (v *volume) backend() backend {
	if b, ok := v.backends[v.backendName]; ok {
		return b
	}
	return newBackend()
}

// crashBackends returns the backends as they would be after a power loss at this moment. Only the current backend can
// have unsynced data, because only one store is open at a time.
func (v *volume) crashBackends(w *World) map[string]backend {
	found := maps.Clone(v.backends)
	if b, ok := found[v.backendName]; ok {
		found[v.backendName] = b.crash(w)
	}
	return found
}
