package vfstest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"raftsman.dev/node/disk/vfs"
)

// sector is the size in bytes of the smallest part of a write that is kept or lost as a unit in a power loss.
const sector = 512

// Mem is an in-memory disk that tracks which file contents and directory entries have been synced. Crash uses that to
// simulate a power loss.
type Mem struct {
	mu struct {
		sync.Mutex
		root *memNode
		size int64 // the disk's capacity in bytes, or 0 for unlimited
		lost losses
	}
}

// losses counts the directory changes and sectors that a power loss has discarded.
type losses struct{ names, sectors int }

// memNode is a file or a directory. It holds both the current state (data, names) and the synced state that is certain
// to survive a power loss (durable, synced).
type memNode struct {
	data    []byte
	durable []byte
	pending []memWrite // writes since the last sync
	locked  bool

	dir     bool
	names   map[string]*memNode
	synced  map[string]*memNode
	changes []memChange // directory changes since the last sync
}

// memWrite is a write within one sector. If data is nil, it instead sets the file size to at.
type memWrite struct {
	at   int64
	data []byte
}

// memChange adds or replaces a directory entry, or removes the entry if node is nil.
type memChange struct {
	name   string
	node   *memNode
	rename *memRename // nil if the change is not part of a rename
}

// memRename links the two directory changes of a rename, which survive a power loss together or not at all.
type memRename struct {
	synced bool // either directory was synced, which makes the whole rename durable
}

func newMemDir() *memNode {
	return &memNode{dir: true, names: map[string]*memNode{}, synced: map[string]*memNode{}}
}

// NewMem returns an empty disk.
func NewMem() *Mem {
	m := &Mem{}
	m.mu.root = newMemDir()
	return m
}

// Crash returns a copy of the disk as it might be found after a power loss. Each unsynced directory change, and each
// sector of each unsynced write, is kept or lost at random.
func (m *Mem) Crash(rng *rand.Rand) *Mem {
	return m.crash(func() bool { return rng.IntN(2) == 0 })
}

// Clone returns a copy of the disk on which everything counts as synced.
func (m *Mem) Clone() *Mem { return m.crash(func() bool { return true }) }

func (m *Mem) crash(survives func() bool) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := powerLoss{survives: survives, renames: map[*memRename]bool{}}
	after := &Mem{}
	after.mu.root = m.mu.root.crash(&p)
	after.mu.size = m.mu.size
	after.mu.lost = p.lost
	return after
}

// Lost returns how many directory changes and sectors were lost in the Crash that created this disk.
func (m *Mem) Lost() (names, sectors int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.lost.names, m.mu.lost.sectors
}

// Corrupt changes a file's content directly, to simulate media corruption. The new content counts as synced.
func (m *Mem) Corrupt(path string, change func([]byte) []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.existing("damage", path, false)
	if err != nil {
		return err
	}
	node.data = change(slices.Clone(node.data))
	node.durable, node.pending = slices.Clone(node.data), nil
	return nil
}

// FailWriteback simulates the effect of a failed sync on Linux. The file's unsynced data stays readable until a power
// loss, but no later sync makes it durable.
func (m *Mem) FailWriteback(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	node, err := m.existing("fail the writeback of", path, false)
	if err != nil {
		return err
	}
	node.pending = slices.DeleteFunc(node.pending, func(w memWrite) bool { return w.data != nil })
	return nil
}

// powerLoss decides which unsynced changes survive.
type powerLoss struct {
	survives func() bool
	renames  map[*memRename]bool // whether each rename survives, once that is decided
	lost     losses
}

func (p *powerLoss) keeps(r *memRename) bool {
	if r == nil {
		return p.survives()
	}
	if _, decided := p.renames[r]; !decided {
		p.renames[r] = r.synced || p.survives()
	}
	return p.renames[r]
}

// crash returns a copy of the node as it is after the power loss.
func (n *memNode) crash(p *powerLoss) *memNode {
	if !n.dir {
		return n.crashFile(p)
	}

	found := maps.Clone(n.synced)
	for _, c := range n.changes {
		if p.keeps(c.rename) {
			c.apply(found)
		} else {
			p.lost.names++
		}
	}

	after := newMemDir()
	for _, name := range slices.Sorted(maps.Keys(found)) {
		after.names[name] = found[name].crash(p)
	}

	after.synced = maps.Clone(after.names)
	return after
}

func (n *memNode) crashFile(p *powerLoss) *memNode {
	data := slices.Clone(n.durable)
	for _, w := range n.pending {
		if p.survives() {
			data = w.apply(data)
		} else if w.data != nil {
			p.lost.sectors++
		}
	}
	return &memNode{data: data, durable: slices.Clone(data)}
}

func (c *memChange) apply(names map[string]*memNode) {
	if c.node == nil {
		delete(names, c.name)
		return
	}
	names[c.name] = c.node
}

func (w *memWrite) apply(data []byte) []byte {
	if w.data == nil {
		return resize(data, w.at)
	}
	data = resize(data, max(int64(len(data)), w.at+int64(len(w.data))))
	copy(data[w.at:], w.data)
	return data
}

func resize(b []byte, size int64) []byte {
	if size <= int64(len(b)) {
		return b[:size]
	}
	return append(b, make([]byte, size-int64(len(b)))...)
}

// elements splits a path into its names. It returns none for the root.
func elements(path string) []string {
	return strings.FieldsFunc(filepath.Clean("/"+path), func(r rune) bool { return r == '/' })
}

// lookup returns a path's parent directory, its last element, and its node, which is nil if the path does not exist. A
// missing parent directory is an error. For the root, dir is nil.
func (m *Mem) lookup(op, path string) (dir *memNode, name string, node *memNode, err error) {
	node = m.mu.root
	for _, next := range elements(path) {
		if node == nil {
			return nil, "", nil, fmt.Errorf("%s %s: no directory %s: %w", op, path, name, fs.ErrNotExist)
		}
		if !node.dir {
			return nil, "", nil, fmt.Errorf("%s %s: %s: %w", op, path, name, syscall.ENOTDIR)
		}
		dir = node
		name = next
		node = node.names[next]
	}
	return dir, name, node, nil
}

// existing returns the node for path, which must exist and be a directory if dir is true, and a file otherwise.
func (m *Mem) existing(op, path string, dir bool) (*memNode, error) {
	_, _, node, err := m.lookup(op, path)
	switch {
	case err != nil:
		return nil, err
	case node == nil:
		return nil, fmt.Errorf("%s %s: %w", op, path, fs.ErrNotExist)
	case dir && !node.dir:
		return nil, fmt.Errorf("%s %s: %w", op, path, syscall.ENOTDIR)
	case !dir && node.dir:
		return nil, fmt.Errorf("%s %s: %w", op, path, syscall.EISDIR)
	}
	return node, nil
}

func (n *memNode) change(c memChange) {
	c.apply(n.names)
	n.changes = append(n.changes, c)
}

// Create implements FS.
func (m *Mem) Create(path string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir, name, node, err := m.lookup("create", path)
	if err != nil {
		return nil, err
	}
	if node != nil {
		return nil, fmt.Errorf("create %s: %w", path, fs.ErrExist)
	}

	node = &memNode{}
	dir.change(memChange{name: name, node: node})
	return &memFile{disk: m, node: node, name: path}, nil
}

// Open implements FS.
func (m *Mem) Open(path string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.existing("open", path, false)
	if err != nil {
		return nil, err
	}
	return &memFile{disk: m, node: node, name: path}, nil
}

// Remove implements FS.
func (m *Mem) Remove(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir, name, node, err := m.lookup("remove", path)
	switch {
	case err != nil:
		return err
	case node == nil:
		return fmt.Errorf("remove %s: %w", path, fs.ErrNotExist)
	case dir == nil || len(node.names) > 0:
		return fmt.Errorf("remove %s: %w", path, syscall.ENOTEMPTY)
	}

	dir.change(memChange{name: name})
	return nil
}

// RemoveAll implements FS.
func (m *Mem) RemoveAll(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir, name, node, err := m.lookup("remove", path)
	switch {
	case errors.Is(err, fs.ErrNotExist) || (err == nil && node == nil):
		return nil
	case err != nil:
		return err
	}

	node.removeChildren()
	if dir != nil {
		dir.change(memChange{name: name})
	}
	return nil
}

// removeChildren removes each entry separately, so that a power loss may keep some of them.
func (n *memNode) removeChildren() {
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		n.names[name].removeChildren()
		n.change(memChange{name: name})
	}
}

// Rename implements FS.
func (m *Mem) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	fromDir, fromName, node, err := m.lookup("rename", from)
	if err != nil {
		return err
	}

	toDir, toName, target, err := m.lookup("rename", to)
	switch {
	case err != nil:
		return err
	case node == nil:
		return fmt.Errorf("rename %s: %w", from, fs.ErrNotExist)
	case fromDir == nil || toDir == nil:
		return fmt.Errorf("rename %s to %s: %w", from, to, syscall.EINVAL)
	case target == node:
		return nil
	case target != nil && target.dir:
		return fmt.Errorf("rename %s to %s: %w", from, to, fs.ErrExist)
	case target != nil && node.dir:
		return fmt.Errorf("rename %s to %s: %w", from, to, syscall.ENOTDIR)
	}

	r := &memRename{}
	fromDir.change(memChange{name: fromName, rename: r})
	toDir.change(memChange{name: toName, node: node, rename: r})
	return nil
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir := m.mu.root
	for _, name := range elements(path) {
		next := dir.names[name]
		if next == nil {
			next = newMemDir()
			dir.change(memChange{name: name, node: next})
		}
		if !next.dir {
			return fmt.Errorf("make directory %s: %s: %w", path, name, syscall.ENOTDIR)
		}
		dir = next
	}

	return nil
}

// List implements FS.
func (m *Mem) List(path string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, err := m.existing("list", path, true)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(dir.names)), nil
}

// SyncDir implements FS.
func (m *Mem) SyncDir(path string) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir, err := m.existing("sync directory", path, true)
	if err != nil {
		return err
	}

	for _, c := range dir.changes {
		if c.rename != nil {
			c.rename.synced = true
		}
	}

	dir.synced, dir.changes = maps.Clone(dir.names), nil
	return nil
}

// Lock implements FS. Like the operating system, it returns an open file whose Close releases the lock.
func (m *Mem) Lock(path string) (io.Closer, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	dir, name, node, err := m.lookup("lock", path)
	if err != nil {
		return nil, err
	}
	if node == nil {
		node = &memNode{}
		dir.change(memChange{name: name, node: node})
	}
	if node.locked {
		return nil, fmt.Errorf("%s: %w", path, vfs.ErrLocked)
	}

	node.locked = true
	return &memFile{disk: m, node: node, name: path, holdsLock: true}, nil
}
