package readcache

import (
	"context"
	"errors"
	"time"

	"github.com/go-logr/logr"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/metadata"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// watchDuration is the time after which the API server ends a watch request. The next request resumes the watch.
	watchDuration = 5 * time.Minute
	// minWatchDuration is the shortest request that is resumed. The client reports some failures as an empty watch.
	minWatchDuration = time.Second
	// responseTimeout bounds a list, and the time by which a watch request may exceed watchDuration.
	responseTimeout = 30 * time.Second
	// maxUnused is the time after which an entry that is not read is evicted.
	maxUnused = 10 * time.Minute
)

// Scope is the objects of one kind in a namespace or, if that is empty, everywhere.
type Scope struct {
	// Kind must have a regular plural.
	Kind      schema.GroupVersionKind
	Namespace string
}

// Watch caches a scope until the context ends. After a failure it drops the scope's entries, and starts again after the
// delay retry. It logs to the context's logger. The scopes of one Cache must not overlap.
func (c *Cache) Watch(ctx context.Context, server metadata.Interface, scope Scope, retry time.Duration) {
	resource, _ := meta.UnsafeGuessKindToResource(scope.Kind)
	objects := server.Resource(resource).Namespace(scope.Namespace)

	logged := ""
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		err := c.follow(ctx, objects, scope)
		if ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			logr.FromContextOrDiscard(ctx).Info("cannot watch objects; reading them at every poll, and retrying",
				"kind", scope.Kind.Kind, "namespace", scope.Namespace, "reason", logged)
		}
	}, retry)
}

// follow caches a scope for as long as it receives all changes. It always returns an error.
func (c *Cache) follow(ctx context.Context, objects metadata.ResourceInterface, scope Scope) error {
	defer c.disable(scope)

	// The list only provides the current resource version. All entries are read later, so none misses an event.
	listCtx, cancel := context.WithTimeout(ctx, responseTimeout)
	list, err := objects.List(listCtx, metav1.ListOptions{Limit: 1})
	cancel()
	if err != nil {
		return err
	}

	version := list.ResourceVersion
	for {
		began := time.Now()
		if version, err = c.receive(ctx, objects, scope, version); err != nil {
			return err
		}
		if time.Since(began) < minWatchDuration {
			return errors.New("the watch was closed immediately")
		}
		c.evict(scope, time.Now().Add(-maxUnused))
	}
}

// receive records the events of one watch request after a resource version, and returns the version to resume from.
func (c *Cache) receive(
	ctx context.Context, objects metadata.ResourceInterface, scope Scope, version string,
) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, watchDuration+responseTimeout)
	defer cancel()

	events, err := objects.Watch(ctx, metav1.ListOptions{
		ResourceVersion:     version,
		AllowWatchBookmarks: true,
		TimeoutSeconds:      new(int64(watchDuration / time.Second)),
	})
	if err != nil {
		return "", err
	}
	defer events.Stop()
	c.enable(scope)

	for event := range events.ResultChan() {
		o, ok := event.Object.(*metav1.PartialObjectMetadata)
		if !ok {
			return "", apierrors.FromObject(event.Object)
		}

		version = o.ResourceVersion
		switch event.Type {
		case watch.Added, watch.Modified:
			c.record(scope, client.ObjectKeyFromObject(o), version)
		case watch.Deleted:
			c.record(scope, client.ObjectKeyFromObject(o), absent)
		}
	}
	return version, ctx.Err()
}
