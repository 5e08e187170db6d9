package watchcache

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Mapping returns the names of the objects to reconcile after a change, in the same namespace. Empty names are ignored.
// before is nil for a new object, and after for a deleted one. A Mapping must not block.
type Mapping func(before, after *Entry) []string

// Source returns the changes of a kind for a controller. At its start every existing object counts as new.
func (c *Cache) Source(of client.Object, names Mapping) source.Source {
	return source.Func(func(_ context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		k := c.kinds[reflect.TypeOf(of)]
		if k == nil {
			return fmt.Errorf("the cache does not hold the type %T", of)
		}

		inform := func(before, after *Entry) {
			key := cmp.Or(after, before).ObjectKey
			for _, key.Name = range names(before, after) {
				if key.Name != "" {
					queue.Add(reconcile.Request{NamespacedName: key})
				}
			}
		}

		c.mu.Lock()
		k.subscribers = append(k.subscribers, inform)
		existing := k.entriesLocked("")
		c.mu.Unlock()

		for _, e := range existing {
			inform(nil, e)
		}
		return nil
	})
}

// Itself maps every change to its object.
func Itself(before, after *Entry) []string { return []string{cmp.Or(after, before).Name} }

// Edited is Itself without the changes of the status.
func Edited(before, after *Entry) []string {
	if before != nil && after != nil && before.Edition == after.Edition {
		return nil
	}
	return Itself(before, after)
}

// ItsCluster maps every change to the RaftClusters that the object's label names and has named.
func ItsCluster(before, after *Entry) []string {
	return []string{cmp.Or(before, after).Cluster, cmp.Or(after, before).Cluster}
}

// ItsSchedule is ItsCluster for the schedule of a RaftBackup.
func ItsSchedule(before, after *Entry) []string {
	return []string{cmp.Or(before, after).Schedule, cmp.Or(after, before).Schedule}
}
