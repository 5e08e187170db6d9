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

// Several installations of the operator can run in one Kubernetes cluster, and each keeps its CAs in its own namespace.
// If two of them managed the same RaftCluster, each would keep replacing the other's certificates. An operator
// therefore first adopts a RaftCluster by writing its namespace to status.operatorNamespace, and all controllers ignore
// RaftClusters that another operator has adopted. The write is conditional on the resource version, so only one of two
// competing operators succeeds.
//
// The user can move a RaftCluster to another operator with the annotation api.AnnotationOperatorNamespace. The operator
// in namespace b acts as follows:
//
//	status   annotation   action
//	b        any          manage the cluster, so that an annotation for a nonexistent operator does no harm
//	none     none         adopt it, but let an operator that has its CAs go first
//	none     b            adopt it
//	a        b            adopt it, if b has a current copy of the CAs or the user requests new CAs
//	otherwise             ignore it, and record an event
//
// An adoption never expires, because an operator that is gone cannot be distinguished from an operator that is being
// reinstalled.

// pollsBeforeAdoption is the number of poll intervals (30 s in total by default) for which an operator without the CAs
// waits before it adopts a RaftCluster that has lost its status. This lets the operator that has the CAs go first. The
// wait is limited, because after a disaster no operator may have the CAs.
const pollsBeforeAdoption = 3

// manages reports whether this operator has adopted cluster c.
func (r *Reconciler) manages(c *api.RaftCluster) bool {
	return c.Status.OperatorNamespace == r.Observer.Defaults.OperatorNamespace
}

// tryAdoption adopts cluster c if the table at the top of this file allows it.
func (r *Reconciler) tryAdoption(ctx context.Context, c *api.RaftCluster) (ctrl.Result, error) {
	own := r.Observer.Defaults.OperatorNamespace
	previous := c.Status.OperatorNamespace
	requested := c.Annotations[api.AnnotationOperatorNamespace]
	later := ctrl.Result{RequeueAfter: r.Poll}

	// The annotation takes precedence over the status. If neither is set, any operator may adopt the cluster.
	assignedTo := cmp.Or(requested, previous, own)
	if assignedTo != own {
		r.unmanagedSince.Delete(c.UID)
		isWhereRequested := requested != "" && requested == previous
		if !isWhereRequested { // the user may be waiting for this operator, so explain why it does nothing
			r.recordOtherOperator(c, "Ignore", fmt.Sprintf("to move it, copy its CAs and set the annotation %s=%s",
				api.AnnotationOperatorNamespace, own))
		}
		return later, nil
	}

	if !r.mayAdopt(ctx, c) {
		return later, nil
	}

	if err := r.adopt(ctx, c); err != nil {
		return r.retry(ctx, err)
	}
	r.unmanagedSince.Delete(c.UID)
	return ctrl.Result{RequeueAfter: retryInterval}, nil
}

// mayAdopt reports whether the state of the CAs allows this operator to adopt cluster c now. The cluster either has no
// operator, or the annotation moves it here. If a move has to wait, mayAdopt records an event with the reason.
func (r *Reconciler) mayAdopt(ctx context.Context, c *api.RaftCluster) bool {
	err := r.Observer.Secrets.Load(ctx, c).CheckCAs()
	if err == nil {
		return true // this operator has the current CAs, or the members have no certificates yet
	}

	// If the cluster has no operator, let an operator that has the CAs go first, unless the user has chosen this one.
	if c.Status.OperatorNamespace == "" {
		since, _ := r.unmanagedSince.LoadOrStore(c.UID, time.Now())
		isRequested := c.Annotations[api.AnnotationOperatorNamespace] != ""
		return isRequested || time.Since(since.(time.Time)) >= pollsBeforeAdoption*r.Poll
	}

	// The cluster is moving here from another operator, and the user must copy its CAs.
	if !errors.Is(err, secrets.ErrNoCAs) { // there is a copy, but it is outdated or unreadable
		r.recordOtherOperator(c, "Adopt", err.Error())
		return false
	}

	// There is no copy. It may merely be late, for example with GitOps, so create new CAs only on request.
	own := r.Observer.Defaults.OperatorNamespace
	if c.Annotations[api.AnnotationRotateCAs] != own {
		r.recordOtherOperator(c, "AwaitCAs", fmt.Sprintf("copy its CAs or, if they are lost, set the annotation %s=%s",
			api.AnnotationRotateCAs, own))
		return false
	}
	return true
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

	// Update the NetworkPolicy now. It admits only the previous operator, so the first observation would find no
	// quorum.
	return r.Actor.ApplyNetworkPolicy(ctx, c)
}

// recordOtherOperator records an event that tells the user which operator manages cluster c. It does not use the
// status, because only the other operator may write that.
func (r *Reconciler) recordOtherOperator(c *api.RaftCluster, action, advice string) {
	// Clear the resource version. Otherwise every status write would start a new event instead of counting a
	// repetition.
	regarding := c.DeepCopy()
	regarding.ResourceVersion = ""

	other := cmp.Or(c.Status.OperatorNamespace, c.Annotations[api.AnnotationOperatorNamespace])
	note := fmt.Sprintf("the operator in namespace %s ignores this cluster, "+
		"which is managed by the operator in namespace %s: %s",
		r.Observer.Defaults.OperatorNamespace, other, advice)
	r.Events.Eventf(regarding, nil, corev1.EventTypeWarning, api.EventOtherOperator, action, "%s",
		observe.Truncate(note, maxNote))
}
