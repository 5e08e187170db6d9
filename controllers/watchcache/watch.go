package watchcache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/logr"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

const (
	// pageSize is the number of objects in one response, so that a page of the largest ones ends within the API
	// server's minute.
	pageSize = 100
	// watchDuration is the time after which the API server ends a watch request. The next request resumes the watch.
	watchDuration = 5 * time.Minute
	// responseTimeout bounds a page, and the time by which a watch request may exceed watchDuration.
	responseTimeout = 90 * time.Second
	// The delay between two requests doubles from minDelay to maxDelay while they end within resetDelay.
	minDelay   = 500 * time.Millisecond
	maxDelay   = 15 * time.Second
	resetDelay = time.Minute
)

// errWatchFailed means that a watch cannot be resumed, usually because its resource version is too old.
var errWatchFailed = errors.New("the API server has ended the watch")

// Run follows all kinds until the context ends, and then returns the memory to the budget. It logs failures to the
// context's logger, and retries.
func (c *Cache) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, object := range c.options.Kinds {
		running.Go(func() { c.follow(ctx, c.kinds[reflect.TypeOf(object)]) })
	}
	running.Wait()

	// The entries stay, because a reconcile that still runs would take a missing one for a deleted object.
	for _, object := range c.options.Kinds {
		for _, e := range c.Entries(object, "") {
			c.options.Budget.Return(e.Namespace, e.size())
		}
	}
}

// Listable returns the error of listing a kind in a namespace, or in all. No object can make it fail, because it reads
// only the metadata of one.
func Listable(ctx context.Context, live client.Reader, kind schema.GroupVersionKind, namespace string) error {
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	return live.List(ctx, list, client.InNamespace(namespace), client.Limit(1))
}

// follow lists a kind and then watches it, until the context ends.
func (c *Cache) follow(ctx context.Context, k *kind) {
	markListed := sync.OnceFunc(func() { close(k.listed) })
	version := ""
	delay := minDelay

	for ctx.Err() == nil {
		began := time.Now()
		var err error
		if version == "" {
			version, err = c.relist(ctx, k)
		}
		if err == nil {
			markListed()
			version, err = c.receive(ctx, k, version)
		}

		if errors.Is(err, errWatchFailed) || apierrors.IsResourceExpired(err) || apierrors.IsGone(err) {
			version = ""
		}
		if err != nil && ctx.Err() == nil {
			logr.FromContextOrDiscard(ctx).Info("cannot watch objects, retrying",
				"kind", k.gvk.Kind, "namespace", c.options.Namespace, "reason", err.Error())
		}

		if time.Since(began) > resetDelay {
			delay = minDelay
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait.Jitter(delay, 1)):
		}
		delay = min(2*delay, maxDelay)
	}
}

// request returns a request for the objects of a kind that the cache holds, and that match further field selectors.
func (c *Cache) request(k *kind, namespace string, fields ...string) *rest.Request {
	prefix := "/apis"
	if k.gvk.Group == "" {
		prefix = "/api"
	}

	r := c.server.Get().AbsPath(prefix, k.gvk.Group, k.gvk.Version).
		NamespaceIfScoped(namespace, namespace != "").Resource(k.resource.Resource)
	if c.options.Fields != "" {
		fields = append(fields, c.options.Fields)
	} else if k.gvk.Group != api.GroupVersion().Group {
		r.Param("labelSelector", api.LabelCluster)
	}

	if len(fields) > 0 {
		r.Param("fieldSelector", strings.Join(fields, ","))
	}
	return r
}

// relist replaces all entries of a kind, and returns the resource version of the list. Each entry only moves forward in
// time, so readers need not wait for the end.
func (c *Cache) relist(ctx context.Context, k *kind) (version string, err error) {
	exists := map[client.ObjectKey]bool{}
	version, err = c.list(ctx, k, func(e *Entry) {
		exists[e.ObjectKey] = true
		c.store(k, e.ObjectKey, e)
	})
	if err != nil {
		return "", err
	}

	for _, e := range c.Entries(c.newObject(k), "") {
		if !exists[e.ObjectKey] {
			c.store(k, e.ObjectKey, nil)
		}
	}
	return version, nil
}

// VisitOutlines reads the outlines of a kind from the API server, without Run. It skips those that are refused, and
// returns the error of the list.
func VisitOutlines[T client.Object](ctx context.Context, c *Cache, of T, visit func(T)) error {
	k := c.kinds[reflect.TypeOf(of)]
	_, err := c.list(ctx, k, func(e *Entry) {
		if object := c.newObject(k).(T); e.decodeOutline(object) == nil {
			visit(object)
		}
	})
	return err
}

// list visits the current objects of a kind, and returns their resource version.
func (c *Cache) list(ctx context.Context, k *kind, visit func(*Entry)) (version string, err error) {
	var page metav1.ListMeta
	for {
		request := c.request(k, c.options.Namespace).Param("limit", strconv.Itoa(pageSize))
		if page.Continue != "" {
			request.Param("continue", page.Continue)
		}

		page, err = readPage(ctx, k, request, visit)
		if err != nil || page.Continue == "" {
			return page.ResourceVersion, err
		}
	}
}

// readPage sends a list request, and visits the items of the response. Only one of them is in memory at a time.
func readPage(ctx context.Context, k *kind, r *rest.Request, visit func(*Entry)) (page metav1.ListMeta, err error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	body, err := r.Stream(ctx)
	if err != nil {
		return page, fmt.Errorf("list %s: %w", k.resource.Resource, err)
	}
	defer body.Close()

	in := json.NewDecoder(body)
	err = readEnclosed(in, func() error {
		field, err := in.Token()
		switch {
		case err != nil:
			return err
		case field == "metadata":
			return in.Decode(&page)
		case field == "items":
			return readEnclosed(in, func() error { return readItem(in, k, visit) })
		}
		return in.Decode(&json.RawMessage{})
	})
	if err != nil {
		return page, fmt.Errorf("read the list of %s: %w", k.resource.Resource, err)
	}
	return page, nil
}

// readEnclosed reads a JSON object or array, or null. next reads one of its members. It fails if the input ends early.
func readEnclosed(in *json.Decoder, next func() error) error {
	opening, err := in.Token()
	if err != nil || opening == nil {
		return err
	}

	for in.More() {
		if err := next(); err != nil {
			return err
		}
	}
	_, err = in.Token()
	return err
}

func readItem(in *json.Decoder, k *kind, visit func(*Entry)) error {
	var text json.RawMessage
	if err := in.Decode(&text); err != nil {
		return err
	}

	e, err := parse(&k.gvk, text)
	if err == nil {
		visit(e)
	}
	return err
}

// receive stores the events of one watch request after a resource version, and returns the version to resume from.
func (c *Cache) receive(ctx context.Context, k *kind, version string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, watchDuration+responseTimeout)
	defer cancel()

	body, err := c.request(k, c.options.Namespace).
		Param("watch", "true").
		Param("resourceVersion", version).
		Param("allowWatchBookmarks", "true").
		Param("timeoutSeconds", strconv.Itoa(int(watchDuration.Seconds()))).
		Stream(ctx)
	if err != nil {
		return version, err
	}
	defer body.Close()

	in := json.NewDecoder(body)
	for {
		var event struct {
			Type   watch.EventType `json:"type"`
			Object json.RawMessage `json:"object"`
		}
		err := in.Decode(&event)
		if errors.Is(err, io.EOF) {
			return version, nil
		}
		if err != nil {
			return version, err
		}
		if event.Type == watch.Error {
			return version, fmt.Errorf("%w: %s", errWatchFailed, event.Object)
		}

		e, err := parse(&k.gvk, event.Object)
		if err != nil {
			return version, fmt.Errorf("%w: %w", errWatchFailed, err)
		}

		version = e.version
		switch event.Type {
		case watch.Added, watch.Modified:
			c.store(k, e.ObjectKey, e)
		case watch.Deleted:
			c.store(k, e.ObjectKey, nil)
		}
	}
}
