package cluster

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
)

// RolloutQueue lets only one cluster at a time switch to the operator's default image, so that a bad image does not
// reach all clusters after an operator upgrade. A cluster that starts such a rollout sets status.rollout. While its
// status.rollout.blocking is true, it is the "blocking" cluster, and all other clusters wait. The planner decides when
// to set and clear that flag.
//
// The queue has no other state than these statuses, which it always reads from the API server instead of a cache.
type RolloutQueue struct {
	// Image is the operator's default image for members.
	Image string
	// Namespace is the operator's namespace. Rollouts by operators in other namespaces do not block.
	Namespace string
	// Live reads from the API server.
	Live client.Reader
	// Visit reads every managed RaftCluster from the API server, and calls the function for each.
	Visit func(context.Context, func(*api.RaftCluster)) error

	// starting is held from the search for a blocking cluster until status.rollout has been written.
	starting sync.Mutex
	// found is the blocking cluster that the last search found, if any. It saves the waiting clusters a search in every
	// reconcile.
	found atomic.Pointer[client.ObjectKey]
}

// isBlocking reports whether the other clusters must wait for the rollout of c. A rollout that is paused or rejected,
// for example by a full quota, does not block while all its members are ready, because that state may last for weeks
// and is no evidence against the image.
func (q *RolloutQueue) isBlocking(c *api.RaftCluster) bool {
	refused := shows(c, api.ConditionStalled, api.ReasonInvalidSpec) ||
		shows(c, api.ConditionProgressing, api.ReasonRequestRefused)
	allReady := c.Status.ReadyReplicas >= max(c.Status.Replicas, c.Status.VotingMembers)
	if (c.Spec.Paused || refused) && allReady {
		return false
	}

	rollout := c.Status.Rollout
	return rollout != nil && rollout.Blocking && rollout.Image == q.Image && !c.HasOtherOperator(q.Namespace)
}

// blocking is the cheap check that runs in every reconcile. It reads only the cluster that the last search found, and
// returns it if it is still blocking, or else the zero value. It may miss other blocking clusters. That is safe,
// because unlessBlocked searches all clusters before any rollout starts.
func (q *RolloutQueue) blocking(ctx context.Context) model.BlockingCluster {
	key, c := q.found.Load(), &api.RaftCluster{}
	if key == nil || q.Live.Get(ctx, *key, c) != nil || !q.isBlocking(c) {
		q.found.CompareAndSwap(key, nil)
		return model.BlockingCluster{}
	}

	stopped := c.Spec.Paused || c.DesiredReplicas() == 0
	return model.BlockingCluster{
		Name:    key.String(),
		Stalled: stopped || meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionStalled),
	}
}

// unlessBlocked calls write, which starts a rollout or finalizes an upgrade, if no cluster is blocking. Otherwise it
// returns an error that matches act.ErrChanged.
func (q *RolloutQueue) unlessBlocked(ctx context.Context, write func() error) error {
	if !q.starting.TryLock() { // do not wait, so that this worker can serve other clusters
		return fmt.Errorf("%w: another cluster is starting its rollout", act.ErrChanged)
	}
	defer q.starting.Unlock()

	var found *client.ObjectKey
	err := q.Visit(ctx, func(c *api.RaftCluster) {
		if q.isBlocking(c) {
			found = new(client.ObjectKeyFromObject(c))
		}
	})
	if err != nil {
		return fmt.Errorf("look for rollouts of other clusters: %w", err)
	}

	q.found.Store(found)
	if found != nil {
		return fmt.Errorf("%w: RaftCluster %s has started its rollout", act.ErrChanged, found)
	}
	return write()
}
