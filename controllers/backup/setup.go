package backup

import (
	"context"
	"errors"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// Controller has the three reconcilers of this package.
type Controller struct {
	// Objects reads from the cache, and writes. Live reads from the API server.
	Objects  client.Client
	Live     client.Reader
	Events   events.EventRecorder
	Defaults resource.Defaults
}

// Readable returns an error if the kinds of this package cannot be watched in a namespace: their CRDs or permissions
// are missing.
func Readable(ctx context.Context, live client.Reader, namespace string) error {
	return errors.Join(
		live.List(ctx, &api.RaftBackupList{}, client.InNamespace(namespace), client.Limit(1)),
		live.List(ctx, &api.RaftBackupScheduleList{}, client.InNamespace(namespace), client.Limit(1)),
	)
}

// AddTo adds the reconcilers to a manager. It returns an error if the manager rejects a controller or a watch.
func (c *Controller) AddTo(m manager.Manager) error {
	named := func(name string) *builder.Builder {
		retries := workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](100*time.Millisecond,
			30*time.Second)
		return ctrl.NewControllerManagedBy(m).Named(name).WithOptions(controller.Options{
			SkipNameValidation: new(true),
			RateLimiter:        retries,
		})
	}
	return errors.Join(
		named("raftbackup").For(&api.RaftBackup{}).Complete(quiet(c.reconcileBackup)),
		named("raftbackupschedule").
			For(&api.RaftBackupSchedule{}).
			Owns(&api.RaftBackup{}).
			Complete(quiet(c.reconcileSchedule)),
		named("archive").For(observe.Raw()).Complete(quiet(c.reconcileArchive)),
	)
}

// quiet turns a function that returns the delay until its next call, or 0, into a reconciler. It does not report the
// errors that an outdated cache causes.
func quiet(f func(context.Context, client.ObjectKey) (time.Duration, error)) reconcile.Func {
	return func(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
		after, err := f(ctx, request.NamespacedName)
		switch {
		case apierrors.IsConflict(err):
			return ctrl.Result{RequeueAfter: time.Second}, nil
		case err != nil:
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		return ctrl.Result{RequeueAfter: after}, nil
	}
}

// cluster reads a RaftCluster from the cache.
func (c *Controller) cluster(ctx context.Context, key client.ObjectKey) (*api.RaftCluster, error) {
	raw := observe.Raw()
	if err := c.Objects.Get(ctx, key, raw); err != nil {
		return nil, err
	}
	return observe.Decode(raw)
}
