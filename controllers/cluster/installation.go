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

	// The annotation, or else the status, assigns the cluster to another operator.
	if cmp.Or(requested, previous, own) != own {
		r.unmanagedSince.Delete(c.UID)
		if requested == "" || requested != previous { // otherwise the cluster is where the user wants it
			r.recordOtherOperator(c, "Ignore", fmt.Sprintf("to move it, copy its CAs and set the annotation %s=%s",
				api.AnnotationOperatorNamespace, own))
		}
		return later, nil
	}

	// A case that does not return goes on to adopt the cluster. The last two cases are moves from another operator,
	// which the annotation has requested.
	err := r.Observer.Secrets.Load(ctx, c).CheckCAs()
	switch {
	case err == nil: // this operator has the current CAs, or the members have no certificates yet
	case previous == "": // no operator manages the cluster, but another one may have its CAs
		since, _ := r.unmanagedSince.LoadOrStore(c.UID, time.Now())
		if requested == "" && time.Since(since.(time.Time)) < pollsBeforeAdoption*r.Poll {
			return later, nil
		}
	case !errors.Is(err, secrets.ErrNoCAs): // the copy of the CAs is outdated or unreadable
		r.recordOtherOperator(c, "Adopt", err.Error())
		return later, nil
	case c.Annotations[api.AnnotationRotateCAs] != own:
		// This operator has no CAs, and the user has not requested new ones. The copy may merely be late, for example
		// with GitOps.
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
