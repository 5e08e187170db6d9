package vfstest

import "math"

// SetSize limits the total size of all files in bytes; 0 removes the limit. A write beyond it is written as far as it
// fits, a preallocation beyond it changes nothing. Both return an error that matches ENOSPC. Names need no space, and
// neither do removed files. Existing files stay, even if they exceed the limit.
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

// used returns the size in bytes of a node and everything below it.
func (n *memNode) used() int64 {
	bytes := int64(len(n.data))
	for _, below := range n.names {
		bytes += below.used()
	}
	return bytes
}

// limit returns the size to which a file can grow.
func (f *memFile) limit() int64 {
	if f.disk.mu.size == 0 {
		return math.MaxInt64
	}
	return int64(len(f.node.data)) + max(0, f.disk.mu.size-f.disk.mu.root.used())
}
