package valuefile

import (
	"container/list"
	"errors"
	"io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine"
)

// ErrRemoved means that Cache.Remove was called for a file.
var ErrRemoved = errors.New("the value file has been removed")

// Cache keeps the most recently read files open, together with their indexes. The memory and the file descriptors of a
// store thus do not grow with its size. Files that are being read may exceed the limits.
type Cache struct {
	FS                 vfs.FS
	MaxFiles, MaxBytes int

	mu      sync.Mutex // never held during I/O
	handles list.List  // of *handle, the most recently used first
	bytes   int
}

// handle is an open file.
type handle struct {
	file  *File
	in    vfs.File
	index index // nil if the file was still being written when it was opened

	// Cache.mu guards these fields.
	element *list.Element
	refs    int // one for the cache, and one for each Reader
}

// Open returns a reader of f, which the caller must close. The error is ErrRemoved, matches engine.ErrCorrupt if the
// file is missing or damaged, or comes from the operating system.
func (c *Cache) Open(f *File) (Reader, error) {
	if r, ok := c.find(f); ok {
		return r, nil
	}

	f.opening <- struct{}{}
	r, err := c.openOnce(f)
	<-f.opening
	return r, err
}

// openOnce opens f, unless another reader has done so meanwhile. The caller holds f.opening.
func (c *Cache) openOnce(f *File) (Reader, error) {
	if r, ok := c.find(f); ok {
		return r, nil
	}
	if f.damage != nil {
		return Reader{}, f.damage
	}

	content := f.content.Load()
	h, err := c.openHandle(f, content)
	if err == nil {
		c.add(h)
		return c.reader(h, content), nil
	}

	if c.isRemoved(f) {
		return Reader{}, ErrRemoved
	}
	if errors.Is(err, engine.ErrCorrupt) {
		f.damage = err // otherwise every read would scan the file again
	}
	return Reader{}, err
}

func (c *Cache) openHandle(f *File, content *content) (*handle, error) {
	in, err := c.FS.Open(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, engine.ErrCorrupt)
	}
	if err != nil {
		return nil, err
	}

	h := &handle{file: f, in: in, refs: 1}
	if content.index == nil {
		if h.index, err = loadIndex(f, in); err != nil {
			return nil, errors.Join(err, in.Close())
		}
	}
	return h, nil
}

func (c *Cache) reader(h *handle, content *content) Reader {
	r := Reader{cache: c, handle: h, index: content.index, last: content.Last}
	if r.index == nil {
		r.index = h.index
	}
	return r
}

// find returns a reader if f is open, unless the file has been sealed since then and its index must be loaded.
func (c *Cache) find(f *File) (Reader, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	h, content := f.handle, f.content.Load()
	if h == nil || (h.index == nil && content.index == nil) {
		return Reader{}, false
	}

	h.refs++
	c.handles.MoveToFront(h.element)
	return c.reader(h, content), true
}

// add caches h in place of any earlier handle of its file, and closes the files that exceed the limits.
func (c *Cache) add(h *handle) {
	c.mu.Lock()
	evicted := c.evictLocked(nil, h.file.handle)
	if !h.file.removed {
		h.refs++
		h.file.handle = h
		h.element = c.handles.PushFront(h)
		c.bytes += len(h.index)
	}
	for c.handles.Len() > 1 && (c.handles.Len() > c.MaxFiles || c.bytes > c.MaxBytes) {
		evicted = c.evictLocked(evicted, c.handles.Back().Value.(*handle))
	}
	c.mu.Unlock()

	c.release(evicted...)
}

// evictLocked takes h, which may be nil, out of the cache. It appends h to evicted, which the caller must release.
func (c *Cache) evictLocked(evicted []*handle, h *handle) []*handle {
	if h == nil {
		return evicted
	}

	c.handles.Remove(h.element)
	c.bytes -= len(h.index)
	h.file.handle = nil
	return append(evicted, h)
}

func (c *Cache) release(handles ...*handle) {
	for _, h := range handles {
		c.mu.Lock()
		h.refs--
		unused := h.refs == 0
		c.mu.Unlock()

		if unused {
			_ = h.in.Close() // the file was only read
		}
	}
}

func (c *Cache) isRemoved(f *File) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f.removed
}

// Remove deletes f from the disk. Its space is freed when its last reader is closed.
func (c *Cache) Remove(f *File) error {
	c.mu.Lock()
	f.removed = true
	evicted := c.evictLocked(nil, f.handle)
	c.mu.Unlock()

	c.release(evicted...)
	return c.FS.Remove(f.Path)
}

// Bytes returns the memory of the cached indexes.
func (c *Cache) Bytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// Close closes all files that have no reader.
func (c *Cache) Close() {
	c.mu.Lock()
	var evicted []*handle
	for c.handles.Len() > 0 {
		evicted = c.evictLocked(evicted, c.handles.Back().Value.(*handle))
	}
	c.mu.Unlock()

	c.release(evicted...)
}
