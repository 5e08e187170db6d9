// Package watchcache caches the kinds that the operator watches, in bounded memory.
//
// An informer does not fit objects that tenants write. It decodes each list as a whole and keeps every object decoded,
// so a few large objects, or many small ones, end the process. One object that cannot be decoded stops it for all
// namespaces. This cache reads lists and watches one object at a time, and keeps each as JSON:
//
//   - An object is decoded when it is read. If it is too large or invalid, only that read fails, with
//     tenancy.ErrRefused. It never looks like a missing object.
//   - If the budget has no room for an object, only its Entry stays, which takes a few hundred bytes. A read of that
//     object goes to the API server.
//
// Like an informer's, the cache may be outdated by the delay of its watches.
package watchcache

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/tenancy"
)

// Options are the settings of a Cache.
type Options struct {
	Scheme *runtime.Scheme
	// Namespace is the only one to watch; empty means all.
	Namespace string
	// Kinds has an empty object of each kind. Each must have a regular plural. Of Kubernetes' own kinds the cache holds
	// only the objects with the label api.LabelCluster.
	Kinds []client.Object
	// Fields is a field selector that takes the place of that label; empty for none.
	Fields string
	Budget *tenancy.Budget
	// MaxClusters is the number of RaftClusters of one namespace that can be read, the oldest first; at least 1. It
	// bounds what the controllers keep for each of them.
	MaxClusters int
}

// Cache is a client.Reader. It is safe for concurrent use.
type Cache struct {
	options Options
	server  rest.Interface
	kinds   map[reflect.Type]*kind // by the type of an object, and by the type of a list

	mu sync.RWMutex // guards the shelves and the subscribers of all kinds
}

// kind is the objects of one kind.
type kind struct {
	gvk         schema.GroupVersionKind
	resource    schema.GroupVersionResource
	listed      chan struct{}     // closed after the first list
	shelves     map[string]*shelf // by namespace
	subscribers []func(before, after *Entry)
}

// shelf is the objects of one kind in one namespace.
type shelf struct {
	entries map[string]*Entry // by name
	// newestAdmitted is the last RaftCluster within Options.MaxClusters; nil if it has to be found again.
	newestAdmitted *Entry
}

// New returns a cache, which is empty until Run is called. config must not have tenancy.Guard. It returns an error if
// config is invalid, or the scheme lacks a kind.
func New(config *rest.Config, o Options) (*Cache, error) {
	config = rest.CopyConfig(config)
	config.ContentType = runtime.ContentTypeJSON
	config.NegotiatedSerializer = serializer.NewCodecFactory(o.Scheme).WithoutConversion()
	server, err := rest.UnversionedRESTClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("create the client of the cache: %w", err)
	}

	c := &Cache{options: o, server: server, kinds: map[reflect.Type]*kind{}}
	for _, object := range o.Kinds {
		gvk, err := apiutil.GVKForObject(object, o.Scheme)
		if err != nil {
			return nil, err
		}
		list, err := o.Scheme.New(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
		if err != nil {
			return nil, err
		}

		k := &kind{gvk: gvk, listed: make(chan struct{}), shelves: map[string]*shelf{}}
		k.resource, _ = meta.UnsafeGuessKindToResource(gvk)
		c.kinds[reflect.TypeOf(object)] = k
		c.kinds[reflect.TypeOf(list)] = k
	}
	return c, nil
}

// await returns the kind of an object or a list once it has been listed.
func (c *Cache) await(ctx context.Context, of runtime.Object) (*kind, error) {
	k := c.kinds[reflect.TypeOf(of)]
	if k == nil {
		return nil, fmt.Errorf("the cache does not hold the type %T", of)
	}

	select {
	case <-k.listed:
		return k, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for the first list of %s: %w", k.resource.Resource, ctx.Err())
	}
}

// WaitForLists returns when all kinds have been listed, or the context has ended.
func (c *Cache) WaitForLists(ctx context.Context) {
	for _, object := range c.options.Kinds {
		_, _ = c.await(ctx, object) // the caller checks its context
	}
}

// Outline is an option of Get: it reads only the status, and the metadata for writing that. It also works for a refused
// object, unless its status is the cause. The result then has only the metadata, and the error is tenancy.ErrRefused.
type Outline struct{}

// ApplyToGet implements client.GetOption.
func (Outline) ApplyToGet(*client.GetOptions) {}

// Get reads an object. The error is NotFound, tenancy.ErrRefused, or the error of a request to the API server.
func (c *Cache) Get(ctx context.Context, key client.ObjectKey, into client.Object, options ...client.GetOption) error {
	k, err := c.await(ctx, into)
	if err != nil {
		return err
	}

	e, surplus := c.lookUp(k, key)
	outline := slices.Contains(options, client.GetOption(Outline{}))
	if surplus && !outline {
		return fmt.Errorf("namespace %s has %d older RaftClusters than %s, so %w: "+
			"delete some, use another namespace, or raise the operator's memory limit",
			key.Namespace, c.options.MaxClusters, key.Name, tenancy.ErrRefused)
	}

	if e, err = c.withText(ctx, k, e); err != nil {
		return err
	}
	switch {
	case e == nil:
		return apierrors.NewNotFound(k.resource.GroupResource(), key.Name)
	case outline:
		return e.decodeOutline(into)
	}
	return e.Decode(into)
}

// lookUp returns the entry of an object; nil if there is none. surplus reports that it is beyond Options.MaxClusters.
func (c *Cache) lookUp(k *kind, key client.ObjectKey) (e *Entry, surplus bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := k.shelves[key.Namespace]
	if s == nil {
		return nil, false
	}
	e = s.entries[key.Name]
	if e == nil || k.gvk.Kind != api.Kind || len(s.entries) <= c.options.MaxClusters {
		return e, false
	}

	if s.newestAdmitted == nil {
		s.newestAdmitted = slices.SortedFunc(maps.Values(s.entries), compareAge)[c.options.MaxClusters-1]
	}
	return e, compareAge(e, s.newestAdmitted) > 0
}

// withText returns an entry with its text, from the API server if necessary; nil if the object does not exist.
func (c *Cache) withText(ctx context.Context, k *kind, e *Entry) (found *Entry, err error) {
	if e == nil || e.text != nil {
		return e, nil
	}

	// A list applies the same selector as the watch, and needs no further permission.
	request := c.request(k, e.Namespace, "metadata.name="+e.Name)
	_, err = readPage(ctx, k, request, func(live *Entry) { found = live })
	return found, err
}

// List reads the objects of a namespace that a label selector matches, and ignores other options. It returns
// tenancy.ErrRefused if one of them is refused, or if they exceed tenancy.MaxList together.
func (c *Cache) List(ctx context.Context, into client.ObjectList, options ...client.ListOption) error {
	k, err := c.await(ctx, into)
	if err != nil {
		return err
	}
	o := (&client.ListOptions{LabelSelector: labels.Everything()}).ApplyOptions(options)

	var items []runtime.Object
	var weight int64
	for _, e := range c.Entries(into, o.Namespace) {
		if !mayMatch(o.LabelSelector, e) {
			continue
		}
		if e, err = c.withText(ctx, k, e); err != nil {
			return err
		}
		if e == nil {
			continue
		}

		weight += e.weight
		if weight > tenancy.MaxList {
			what := fmt.Sprintf("the list of %s with the label %s", k.resource.Resource, o.LabelSelector)
			return tenancy.TooLarge(what, tenancy.MaxList)
		}

		item := c.newObject(k)
		if err := e.Decode(item); err != nil {
			return err
		}
		if o.LabelSelector.Matches(labels.Set(item.GetLabels())) {
			items = append(items, item)
		}
	}
	return meta.SetList(into, items)
}

// mayMatch reports whether the labels that an entry has leave it possible that a selector matches its object.
func mayMatch(selector labels.Selector, e *Entry) bool {
	cluster, byCluster := selector.RequiresExactMatch(api.LabelCluster)
	schedule, bySchedule := selector.RequiresExactMatch(api.LabelSchedule)
	return (!byCluster || cluster == e.Cluster) && (!bySchedule || schedule == e.Schedule)
}

func (c *Cache) newObject(k *kind) client.Object {
	object, _ := c.options.Scheme.New(k.gvk) // New has found the kind
	return object.(client.Object)
}

// Entries returns the entries of the kind of an object or a list, in a namespace or, if that is empty, in all.
func (c *Cache) Entries(of runtime.Object, namespace string) []*Entry {
	k := c.kinds[reflect.TypeOf(of)]
	if k == nil {
		return nil
	}

	c.mu.RLock()
	defer c.mu.RUnlock()
	return k.entriesLocked(namespace)
}

func (k *kind) entriesLocked(namespace string) (all []*Entry) {
	if s := k.shelves[namespace]; s != nil {
		return slices.Collect(maps.Values(s.entries))
	}
	if namespace == "" {
		for _, s := range k.shelves {
			all = slices.AppendSeq(all, maps.Values(s.entries))
		}
	}
	return all
}

// All decodes the objects of a kind one at a time, for metrics. A refused object appears as its outline. It sends no
// request, so it omits the objects for which the budget had no room, and those beyond Options.MaxClusters.
func All[T client.Object](c *Cache, of T) iter.Seq[T] {
	return func(yield func(T) bool) {
		k := c.kinds[reflect.TypeOf(of)]
		for _, e := range c.Entries(of, "") {
			if _, surplus := c.lookUp(k, e.ObjectKey); surplus {
				continue
			}

			object := c.newObject(k).(T)
			decoded := e.Decode(object) == nil || e.decodeOutline(object) == nil
			if decoded && !yield(object) {
				return
			}
		}
	}
}

// store replaces the entry of an object, or removes it if after is nil, and informs the subscribers. Only the goroutine
// of the kind calls it.
func (c *Cache) store(k *kind, key client.ObjectKey, after *Entry) {
	c.mu.Lock()
	before := c.replaceLocked(k, key, after)
	subscribers := k.subscribers
	c.mu.Unlock()

	unchanged := before == after || (before != nil && after != nil && before.version == after.version)
	if unchanged {
		return
	}
	for _, inform := range subscribers {
		inform(before, after)
	}
}

func (c *Cache) replaceLocked(k *kind, key client.ObjectKey, after *Entry) (before *Entry) {
	s := k.shelves[key.Namespace]
	if s == nil {
		s = &shelf{entries: map[string]*Entry{}}
		k.shelves[key.Namespace] = s
	}

	before = s.entries[key.Name]
	if before != nil {
		c.options.Budget.Return(key.Namespace, before.size())
		delete(s.entries, key.Name)
	}
	if after != nil {
		if !c.options.Budget.Take(key.Namespace, after.size()) {
			after.text = nil
		}
		s.entries[key.Name] = after
	}

	isAdmitted := func(e *Entry) bool { return e != nil && compareAge(e, s.newestAdmitted) <= 0 }
	if s.newestAdmitted != nil && isAdmitted(before) != isAdmitted(after) {
		s.newestAdmitted = nil
	}
	if len(s.entries) == 0 {
		delete(k.shelves, key.Namespace)
	}
	return before
}
