package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/tenancy"
	"raftsman.dev/controllers/watchcache"
)

// refusalInterval is the delay until a refused RaftCluster is tried again. A change of it or of its objects triggers an
// earlier attempt.
const refusalInterval = time.Minute

// reportRefusal says why a RaftCluster is not managed: in an event, and in the status unless that is the cause.
func (r *Reconciler) reportRefusal(ctx context.Context, key client.ObjectKey, cause error) (ctrl.Result, error) {
	later := ctrl.Result{RequeueAfter: refusalInterval}
	c := &api.RaftCluster{}
	err := r.Observer.Objects.Get(ctx, key, c, watchcache.Outline{})
	if err != nil && !errors.Is(err, tenancy.ErrRefused) {
		return r.retry(ctx, err)
	}

	writable := err == nil
	if writable && !plan.DescribeRefused(&c.Status, c.Generation, cause, time.Now()) {
		return later, nil
	}

	log := logr.FromContextOrDiscard(ctx)
	log.Error(cause, "cannot manage the RaftCluster")
	r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.ReasonInvalidSpec, "Observe", "%s",
		observe.Truncate(cause.Error(), maxNote))
	if !writable {
		return later, nil
	}

	// The API server may need seconds for a large object, so a failed write is not repeated early. The response has the
	// whole RaftCluster, and may be refused after a write that has succeeded.
	err = r.Actor.Objects.Status().Update(ctx, c.DeepCopy())
	if isOutdated(err) {
		return r.retry(ctx, err)
	}
	if err != nil && !errors.Is(err, tenancy.ErrRefused) {
		log.Error(err, "cannot write the refusal to the status, retrying later")
	}
	return later, nil
}
