package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/secrets"
)

// Each installation of the operator keeps the CAs in its own namespace. If two managed one cluster, each would replace
// the certificates of the other. So an operator first writes its namespace to status.operatorNamespace, and all
// controllers leave the clusters of other namespaces alone. The write is based on a resource version, so only one of
// two operators succeeds. For the operator in b:
//
//	status   annotation   it
//	b        any          manages the cluster; so an annotation that names no operator does no harm
//	none     none         adopts it, but lets an operator that has the CAs go first
//	none     b            adopts it
//	a        b            adopts it with a current copy of the CAs, or if the user requests new CAs
//	otherwise             leaves it alone, and says so
//
// The record never expires: an operator that is gone looks like one that is being installed again.

// pollsBeforeAdoption is how many polls a RaftCluster that has lost its status waits for the operator that has its
// CAs: 30 s by default. It cannot wait for ever, because after a disaster no operator has them.
const pollsBeforeAdoption = 3

// manages reports whether the status of a cluster names this operator.
func (r *Reconciler) manages(c *api.RaftCluster) bool {
	return c.Status.OperatorNamespace == r.Observer.Defaults.OperatorNamespace
}

// tryAdoption makes this operator the manager of a cluster, if the table above allows it.
func (r *Reconciler) tryAdoption(ctx context.Context, c *api.RaftCluster) (ctrl.Result, error) {
	own := r.Observer.Defaults.OperatorNamespace
	previous := c.Status.OperatorNamespace
	requested := c.Annotations[api.AnnotationOperatorNamespace]
	later := ctrl.Result{RequeueAfter: r.Poll}

	if cmp.Or(requested, previous, own) != own {
		r.unmanagedSince.Delete(c.UID)
		if requested == "" || requested != previous { // otherwise the cluster is where the user wants it
			r.recordOtherOperator(c, "Ignore", fmt.Sprintf("to move it, copy its CAs and set the annotation %s=%s",
				api.AnnotationOperatorNamespace, own))
		}
		return later, nil
	}

	err := r.Observer.Secrets.Load(ctx, c).CheckCAs()
	switch {
	case err == nil:
	case previous == "":
		since, _ := r.unmanagedSince.LoadOrStore(c.UID, time.Now())
		if requested == "" && time.Since(since.(time.Time)) < pollsBeforeAdoption*r.Poll {
			return later, nil
		}
	case !errors.Is(err, secrets.ErrNoCAs):
		r.recordOtherOperator(c, "Adopt", err.Error())
		return later, nil
	case c.Annotations[api.AnnotationRotateCAs] != own: // the copy may only be late, as under GitOps
		r.recordOtherOperator(c, "AwaitCAs", fmt.Sprintf("copy its CAs or, if they are lost, set the annotation %s=%s",
			api.AnnotationRotateCAs, own))
		return later, nil
	}

	if err := r.adopt(ctx, c); err != nil {
		return r.retry(ctx, err)
	}
	r.unmanagedSince.Delete(c.UID)
	return ctrl.Result{RequeueAfter: retryInterval}, nil
}

// adopt records this operator in the status. It returns a conflict if the RaftCluster has changed since it was read.
func (r *Reconciler) adopt(ctx context.Context, c *api.RaftCluster) error {
	previous := c.Status.OperatorNamespace
	c.Status.OperatorNamespace = r.Observer.Defaults.OperatorNamespace
	if err := r.Actor.Objects.Status().Update(ctx, c); err != nil {
		return fmt.Errorf("write status.operatorNamespace: %w", err)
	}
	if previous == "" {
		return nil
	}

	r.Events.Eventf(c, nil, corev1.EventTypeNormal, api.EventOperatorChanged, "Adopt",
		"the cluster has moved from the operator in namespace %s to the operator in namespace %s",
		previous, c.Status.OperatorNamespace)

	// The policy admits only the previous operator, so the first observation would find no quorum.
	return r.Actor.ApplyNetworkPolicy(ctx, c)
}

// recordOtherOperator says whose a cluster is. It uses an event, because the status belongs to the other operator.
func (r *Reconciler) recordOtherOperator(c *api.RaftCluster, action, advice string) {
	// With the resource version, each write of the status would begin a new event instead of counting a repetition.
	regarding := c.DeepCopy()
	regarding.ResourceVersion = ""

	other := cmp.Or(c.Status.OperatorNamespace, c.Annotations[api.AnnotationOperatorNamespace])
	note := fmt.Sprintf("the operator in namespace %s ignores this cluster, "+
		"which is managed by the operator in namespace %s: %s",
		r.Observer.Defaults.OperatorNamespace, other, advice)
	r.Events.Eventf(regarding, nil, corev1.EventTypeWarning, api.EventOtherOperator, action, "%s",
		observe.Truncate(note, maxNote))
}
