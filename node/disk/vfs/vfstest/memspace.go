package vfstest

import "math"

// SetSize limits the total size of all files, in bytes. 0 removes the limit. A write that exceeds the limit is
// performed as far as it fits, and a preallocation that exceeds it has no effect. Both return an error that matches
// ENOSPC. Directory entries and removed files take no space. Existing files are kept, even if they exceed the limit.
func (m *Mem) SetSize(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.size = size
}

// Free implements FS.
func (m *Mem) Free(dir string) (free, size int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.existing("statfs", dir, true); err != nil {
		return 0, 0, err
	}
	if m.mu.size == 0 {
		return math.MaxInt64, math.MaxInt64, nil
	}
	return max(0, m.mu.size-m.mu.root.used()), m.mu.size, nil
}

// used returns the total size in bytes of the node and everything below it.
func (n *memNode) used() int64 {
	bytes := int64(len(n.data))
	for _, below := range n.names {
		bytes += below.used()
	}
	return bytes
}

// limit returns the size to which the file can grow.
func (f *memFile) limit() int64 {
	if f.disk.mu.size == 0 {
		return math.MaxInt64
	}
	return int64(len(f.node.data)) + max(0, f.disk.mu.size-f.disk.mu.root.used())
}
