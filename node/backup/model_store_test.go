package backup_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/wait"
)

// bucket is the in-memory object store that TestModel (model_test.go) uses. It keeps the original versions of
// overwritten objects, and supports fault injection.
type bucket struct {
	mu      sync.Mutex
	objects map[string]*storedObject
	// deleted lists the objects that were removed by Delete, in order.
	deleted []*storedObject
	// written counts the writes so far.
	written int
	// owners lists the clusters of all ownership records that were ever written.
	owners []string

	// unreachableUntil is the end of the current outage.
	unreachableUntil time.Time
	// nextPut is the fault to inject into the next write.
	nextPut putFault
}

type storedObject struct {
	name    string
	content []byte
	// original is the content before the object was overwritten, or nil if it was never overwritten.
	original []byte
	// inaccessible is set if the object is listed, but cannot be read.
	inaccessible bool
	// number is the sequence number of the write. Faults choose objects by number, because names contain random parts
	// that the seed does not determine.
	number   int
	modified time.Time
	// visible is the time from which reads and listings return the object.
	visible time.Time
}

// putFault delays the visibility of a write, or makes a successful write report an error.
type putFault struct {
	delay time.Duration
	fails bool
}

var errUnreachable = errors.New("the bucket is unreachable")

// change runs f while holding the lock.
func (b *bucket) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// isFaultFree reports whether the bucket is reachable and its next write has no fault.
func (b *bucket) isFaultFree() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().After(b.unreachableUntil) && b.nextPut == putFault{}
}

// harm applies fault to one object, and returns its name. choose returns the object's index in write order.
func (b *bucket) harm(choose func(count int) int, fault func(*storedObject)) (name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.objects) == 0 {
		return "nothing"
	}

	all := slices.SortedFunc(maps.Values(b.objects), func(a, b *storedObject) int { return a.number - b.number })
	o := all[choose(len(all))]
	fault(o)
	return o.name
}

// connection is one process's connection to the bucket. It implements objectstore.Store.
type connection struct {
	*bucket
	latency time.Duration
	// killed makes all requests fail.
	killed *atomic.Bool
	// onChange, unless it is nil, is called before each attempt to write or delete an object.
	onChange func(name string)
}

func (c connection) announceChange(name string) {
	if c.onChange != nil {
		c.onChange(name)
	}
}

// request waits for the latency, and then runs f while holding the lock.
func (c connection) request(ctx context.Context, f func() error) error {
	if err := wait.Sleep(ctx, c.latency); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.killed.Load() || time.Now().Before(c.unreachableUntil) {
		return errUnreachable
	}
	return f()
}

// find returns the named object, or nil if it does not exist or is not visible yet.
func (c connection) find(name string) *storedObject {
	if o := c.objects[name]; o != nil && !time.Now().Before(o.visible) {
		return o
	}
	return nil
}

func (c connection) Put(ctx context.Context, name string, content io.Reader, _ int64) error {
	all, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return c.PutIfAbsent(ctx, name, all)
}

func (c connection) PutIfAbsent(ctx context.Context, name string, content []byte) error {
	c.announceChange(name)
	return c.request(ctx, func() error {
		if c.objects[name] != nil {
			return objectstore.ErrExists
		}

		fault := c.nextPut
		c.nextPut = putFault{}
		c.written++
		if owner, err := format.DecodeOwnership(content); err == nil && path.Dir(name) == format.OwnerDir {
			c.owners = append(c.owners, owner.Cluster)
		}
		c.objects[name] = &storedObject{
			name:     name,
			content:  bytes.Clone(content),
			number:   c.written,
			modified: time.Now(),
			visible:  time.Now().Add(fault.delay),
		}

		if fault.fails {
			return errUnreachable
		}
		return nil
	})
}

func (c connection) IsExclusive(ctx context.Context, name string) (bool, error) {
	c.announceChange(name)
	err := c.request(ctx, func() error { return nil })
	return err == nil, err
}

func (c connection) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return c.get(ctx, name, func(o *storedObject) []byte { return o.content })
}

func (c connection) GetOriginal(ctx context.Context, name string) (io.ReadCloser, error) {
	return c.get(ctx, name, func(o *storedObject) []byte { return o.original })
}

// get reads the content that version selects from the object. A nil content means that the version does not exist.
func (c connection) get(ctx context.Context, name string, version func(*storedObject) []byte) (io.ReadCloser, error) {
	var content []byte
	err := c.request(ctx, func() error {
		o := c.find(name)
		if o == nil || version(o) == nil {
			return objectstore.ErrNotFound
		}
		if o.inaccessible {
			return objectstore.ErrInaccessible
		}
		content = version(o)
		return nil
	})
	return io.NopCloser(bytes.NewReader(content)), err
}

func (c connection) List(ctx context.Context, dir string) ([]objectstore.Object, error) {
	entries := map[string]objectstore.Object{}
	err := c.request(ctx, func() error {
		for object, o := range c.objects {
			rest, below := strings.CutPrefix(object, strings.TrimPrefix(dir+"/", "/"))
			if below && c.find(object) != nil {
				name, _, isDir := strings.Cut(rest, "/")
				entries[name] = objectstore.Object{
					Name:     name,
					IsDir:    isDir,
					Bytes:    int64(len(o.content)),
					Modified: o.modified,
				}
			}
		}
		return nil
	})

	byName := func(a, b objectstore.Object) int { return strings.Compare(a.Name, b.Name) }
	return slices.SortedFunc(maps.Values(entries), byName), err
}

func (c connection) Each(ctx context.Context, dir string, visit func(objectstore.Object)) error {
	all, err := c.List(ctx, dir)
	for _, o := range all {
		visit(o)
	}
	return err
}

func (c connection) EachAfter(ctx context.Context, dir, name string, visit func(objectstore.Object)) error {
	return c.Each(ctx, dir, func(o objectstore.Object) {
		if o.Name > name {
			visit(o)
		}
	})
}

func (c connection) Delete(ctx context.Context, name string) error {
	c.announceChange(name)
	return c.request(ctx, func() error {
		if o := c.find(name); o != nil {
			c.deleted = append(c.deleted, o)
			delete(c.objects, name)
		}
		return nil
	})
}

func (connection) FindDeleted(context.Context, func(string) bool) (string, error) {
	return "", objectstore.ErrNotFound
}

func (connection) LockPeriod() time.Duration { return 0 }

func (connection) Location() string { return "bucket" }

func (connection) String() string { return "bucket" }
