package vfstest

import (
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"syscall"
)

// memFile is an open file of a Mem, which is an in-memory disk that can simulate a power loss. It stays usable after
// the file is renamed or removed.
//
// A write changes node.data, which reads see, and is also recorded in node.pending. Sync applies the pending writes to
// node.durable, which is certain to survive a power loss. A memWrite without data sets the file size.
type memFile struct {
	disk      *Mem
	node      *memNode
	name      string // the path at the time it was opened, for error messages
	holdsLock bool
	closed    bool
}

// lock locks the disk for one operation, and fails if the file is closed. On success, the caller must unlock the disk.
func (f *memFile) lock(op string) error {
	f.disk.mu.Lock()
	if f.closed {
		f.disk.mu.Unlock()
		return fmt.Errorf("%s %s: %w", op, f.name, fs.ErrClosed)
	}
	return nil
}

func (f *memFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.lock("read"); err != nil {
		return 0, err
	}
	defer f.disk.mu.Unlock()
	return bytes.NewReader(f.node.data).ReadAt(b, at)
}

func (f *memFile) WriteAt(b []byte, at int64) (int, error) {
	if err := f.lock("write"); err != nil {
		return 0, err
	}
	defer f.disk.mu.Unlock()

	// Write as much as the disk has space for. Record a separate write for each sector, because a power loss keeps or
	// loses each sector independently.
	fits := int(min(int64(len(b)), max(0, f.limit()-at)))
	for rest := slices.Clone(b[:fits]); len(rest) > 0; {
		n := min(int64(len(rest)), sector-at%sector)
		f.node.write(memWrite{at, rest[:n]})
		at, rest = at+n, rest[n:]
	}

	if fits < len(b) {
		return fits, fmt.Errorf("write %s: %w", f.name, syscall.ENOSPC)
	}
	return len(b), nil
}

func (n *memNode) write(w memWrite) {
	n.data = w.apply(n.data)
	n.pending = append(n.pending, w)
}

func (f *memFile) Truncate(size int64) error {
	if err := f.lock("truncate"); err != nil {
		return err
	}
	defer f.disk.mu.Unlock()
	f.node.write(memWrite{at: size})
	return nil
}

// DropCache does nothing, because Mem has no cache.
func (f *memFile) DropCache() {}

func (f *memFile) IsCopyOnWrite() bool { return false }

func (f *memFile) Preallocate(size int64) error {
	if err := f.lock("preallocate"); err != nil {
		return err
	}
	defer f.disk.mu.Unlock()
	if size > f.limit() {
		return fmt.Errorf("preallocate %s: %w", f.name, syscall.ENOSPC)
	}
	if int64(len(f.node.data)) < size {
		f.node.write(memWrite{at: size})
	}
	return nil
}

func (f *memFile) Size() (int64, error) {
	if err := f.lock("stat"); err != nil {
		return 0, err
	}
	defer f.disk.mu.Unlock()
	return int64(len(f.node.data)), nil
}

func (f *memFile) Sync() error {
	if err := f.lock("sync"); err != nil {
		return err
	}
	defer f.disk.mu.Unlock()
	for i := range f.node.pending {
		f.node.durable = f.node.pending[i].apply(f.node.durable)
	}
	f.node.pending = slices.Delete(f.node.pending, 0, len(f.node.pending))
	return nil
}

func (f *memFile) Close() error {
	if err := f.lock("close"); err != nil {
		return err
	}
	defer f.disk.mu.Unlock()
	f.closed = true
	if f.holdsLock {
		f.node.locked = false
	}
	return nil
}
