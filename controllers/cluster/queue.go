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
	"raftsman.dev/controllers/cluster/plan"
)

// RolloutQueue lets one cluster at a time change to the operator's image; plan/queue.go has the rules. Its state is
// status.rollout of the RaftClusters, which it never reads from a cache.
type RolloutQueue struct {
	// Image is the operator's image.
	Image string
	// Namespace is the operator's own. The rollouts of other operators do not block.
	Namespace string
	// Live reads from the API server.
	Live client.Reader
	// Visit reads every managed RaftCluster from the API server.
	Visit func(context.Context, func(*api.RaftCluster)) error

	// starting is held from the search for a blocking cluster to the write of status.rollout.
	starting sync.Mutex
	// found is the result of the last search. It saves the waiting clusters a search in every reconcile.
	found atomic.Pointer[client.ObjectKey]
}

// isBlocking reports whether the other clusters must wait for a cluster. A pause or a full quota may last for weeks,
// and says nothing about the image unless a member is down.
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

// blocking returns the cluster of the last search if it still blocks. unlessBlocked finds those that it misses.
func (q *RolloutQueue) blocking(ctx context.Context) plan.BlockingCluster {
	key, c := q.found.Load(), &api.RaftCluster{}
	if key == nil || q.Live.Get(ctx, *key, c) != nil || !q.isBlocking(c) {
		q.found.CompareAndSwap(key, nil)
		return plan.BlockingCluster{}
	}

	stopped := c.Spec.Paused || c.DesiredReplicas() == 0
	return plan.BlockingCluster{
		Name:    key.String(),
		Stalled: stopped || meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionStalled),
	}
}

// unlessBlocked calls write, which starts a rollout or a finalization. If a cluster blocks, it returns an error that
// matches act.ErrChanged instead.
func (q *RolloutQueue) unlessBlocked(ctx context.Context, write func() error) error {
	if !q.starting.TryLock() { // a worker that waited here could not serve other clusters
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
