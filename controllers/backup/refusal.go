package backup

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/tenancy"
	"raftsman.dev/controllers/watchcache"
)

// reconciler returns the delay until its next call, or 0.
type reconciler = func(context.Context, client.ObjectKey) (time.Duration, error)

// unlessRefused wraps the reconciler of a kind. If the object is refused, or another one that the reconciler reads, it
// reports that instead.
func (c *Controller) unlessRefused(kind client.Object, next reconciler) reconciler {
	return func(ctx context.Context, key client.ObjectKey) (after time.Duration, err error) {
		o := kind.DeepCopyObject().(client.Object)
		err = c.Objects.Get(ctx, key, o)
		if err == nil {
			after, err = next(ctx, key)
		}
		if errors.Is(err, tenancy.ErrRefused) {
			return scheduleInterval, c.reportRefusal(ctx, key, o, observe.Truncate(err.Error(), maxMessage))
		}
		return after, err
	}
}

// reportRefusal says why an object is not reconciled: in an event, and in the status unless that is the cause.
func (c *Controller) reportRefusal(ctx context.Context, key client.ObjectKey, o client.Object, why string) error {
	err := c.Objects.Get(ctx, key, o, watchcache.Outline{})
	if err == nil {
		before := o.DeepCopyObject()
		describeRefusal(o, why)
		if equality.Semantic.DeepEqual(before, o) {
			return nil
		}

		// The response has the whole object, so it may be refused after a write that has succeeded.
		err = c.Objects.Status().Update(ctx, o.DeepCopyObject().(client.Object))
	}
	if err != nil && !errors.Is(err, tenancy.ErrRefused) {
		return err
	}

	c.Events.Eventf(o, nil, corev1.EventTypeWarning, api.ReasonInvalidSpec, "Observe", "%s", why)
	return nil
}

func describeRefusal(o client.Object, why string) {
	switch o := o.(type) {
	case *api.RaftBackup:
		if isUnfinished(*o) {
			setState(o, api.BackupReasonPending, why)
		}
	case *api.RaftBackupSchedule:
		ready := notReady(api.ScheduleReasonBlocked, why)
		ready.ObservedGeneration = o.Generation
		meta.SetStatusCondition(&o.Status.Conditions, ready)
		o.Status.NextScheduleTime = nil
	}
}
