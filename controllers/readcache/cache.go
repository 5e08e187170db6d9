// Package readcache caches objects that the operator reads by name, so that an idle cluster causes no requests.
//
// An informer does not fit these objects. The user's Secrets have no label to select them by, so it would hold all
// Secrets, and a missing permission or CRD would stop its manager. This cache holds only the objects that were read,
// and the names that were not found. A watch of metadata invalidates them; its events about other objects are dropped.
// While that watch is not permitted, not started or broken, every read goes to the API server.
//
// A cached object may be outdated by the delay of the watch. A Session therefore checks its reads before it writes.
package readcache

import (
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"raftsman.dev/controllers/tenancy"
)

// absent stands for the resource version of an object that does not exist.
const absent = "absent"

// entryWeight is the memory of an entry without its object, in bytes.
const entryWeight = 1000

// Cache is safe for concurrent use. A nil Cache holds nothing. Each kind must always be read into the same Go type.
type Cache struct {
	scheme *runtime.Scheme
	budget *tenancy.Budget

	mu sync.Mutex
	// watched has the entries of each scope whose watch works.
	watched map[Scope]map[client.ObjectKey]*entry
}

// entry is the result of one read. It is added before the request, so that it receives the events during the request.
type entry struct {
	// object is nil if notFound is set.
	object   runtime.Object
	notFound error
	// weight is what the entry holds of the budget.
	weight int64
	// version is the resource version that was read; empty until the response has arrived.
	version string
	// eventVersion is the version of the latest event; empty if there was none.
	eventVersion string
	usedAt       time.Time
}

func (e *entry) isValid() bool {
	return e.version != "" && (e.eventVersion == "" || e.eventVersion == e.version)
}

// New returns a cache for the types of a scheme, and for unstructured objects. It holds nothing until Watch runs,
// and only what the budget has room for.
func New(scheme *runtime.Scheme, budget *tenancy.Budget) *Cache {
	return &Cache{scheme: scheme, budget: budget, watched: map[Scope]map[client.ObjectKey]*entry{}}
}

// get reads an object from the cache, or else from live. hit reports the former. weight is the weight of the result.
func (c *Cache) get(
	ctx context.Context, live client.Reader, key client.ObjectKey, into client.Object,
) (hit bool, weight int64, err error) {
	if c == nil {
		err = live.Get(ctx, key, into)
		return false, weigh(into), err
	}

	e, valid := c.lookUp(key, into)
	if valid { // its result no longer changes
		if e.object != nil {
			reflect.ValueOf(into).Elem().Set(reflect.ValueOf(e.object.DeepCopyObject()).Elem())
		}
		return true, e.weight, e.notFound
	}

	err = live.Get(ctx, key, into)
	weight = weigh(into)

	c.mu.Lock()
	defer c.mu.Unlock()
	entries := c.entriesLocked(key, into)
	if entries[key] != e {
		return false, weight, err
	}
	if client.IgnoreNotFound(err) != nil || !c.budget.Take(key.Namespace, weight) {
		delete(entries, key)
		return false, weight, err
	}

	e.weight = weight
	if err == nil {
		e.object, e.version = into.DeepCopyObject(), into.GetResourceVersion()
	} else {
		e.notFound, e.version = err, absent
	}
	return false, weight, err
}

func weigh(o client.Object) int64 {
	text, _ := json.Marshal(o) // it was decoded from JSON
	return entryWeight + tenancy.Weigh(text)
}

// lookUp returns the valid entry of an object, or else a new one for the caller to fill.
func (c *Cache) lookUp(key client.ObjectKey, kind client.Object) (e *entry, valid bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	entries := c.entriesLocked(key, kind)
	if e := entries[key]; e != nil && e.isValid() {
		e.usedAt = time.Now()
		return e, true
	}

	e = &entry{usedAt: time.Now()}
	if entries != nil {
		c.dropLocked(entries, key)
		entries[key] = e
	}
	return e, false
}

// entriesLocked returns the entries of the scope that contains an object; nil if no working watch covers it.
func (c *Cache) entriesLocked(key client.ObjectKey, kind client.Object) map[client.ObjectKey]*entry {
	gvk, err := apiutil.GVKForObject(kind, c.scheme)
	if err != nil {
		return nil // the read from the API server reports it
	}
	if entries := c.watched[Scope{Kind: gvk, Namespace: key.Namespace}]; entries != nil {
		return entries
	}
	return c.watched[Scope{Kind: gvk}]
}

// Forget makes the next read of an object go to the API server. Call it after a write outside a Session.
func (c *Cache) Forget(o client.Object) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	key := client.ObjectKeyFromObject(o)
	c.dropLocked(c.entriesLocked(key, o), key)
}

// dropLocked removes an entry, if it exists.
func (c *Cache) dropLocked(entries map[client.ObjectKey]*entry, key client.ObjectKey) {
	if e := entries[key]; e != nil {
		c.budget.Return(key.Namespace, e.weight)
		delete(entries, key)
	}
}

// enable begins to cache a scope. The caller must pass every later change to record, or call disable.
func (c *Cache) enable(scope Scope) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watched[scope] == nil {
		c.watched[scope] = map[client.ObjectKey]*entry{}
	}
}

func (c *Cache) disable(scope Scope) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.watched[scope] {
		c.dropLocked(c.watched[scope], key)
	}
	delete(c.watched, scope)
}

// record records the resource version of an event.
func (c *Cache) record(scope Scope, key client.ObjectKey, version string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.watched[scope][key]; e != nil {
		e.eventVersion = version
	}
}

// evict drops the entries that were last read before a time, such as the entries of deleted clusters.
func (c *Cache) evict(scope Scope, before time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.watched[scope] {
		if e.usedAt.Before(before) {
			c.dropLocked(c.watched[scope], key)
		}
	}
}
