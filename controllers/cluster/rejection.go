package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
)

// rejectionTolerance is how long a normally temporary rejection may last before the status reports it. An example is an
// eviction that the PodDisruptionBudget does not allow yet.
const rejectionTolerance = 10 * time.Second

// withRejection returns step with the API server's reason for rejecting it added, so that the status can show that
// reason. ok is false if err is not a rejection, or if it is temporary and has lasted less than rejectionTolerance.
func (r *Reconciler) withRejection(
	ctx context.Context,
	s *observe.Observation,
	step model.Step,
	err error,
) (_ model.Step, ok bool) {
	var status apierrors.APIStatus
	if !errors.As(err, &status) || isOutdated(err) || apierrors.IsAlreadyExists(err) || isUnavailable(err) {
		return step, false
	}
	op := s.Seen.Persisted.Operation
	persistent := op != nil && time.Since(op.LastProgressTime.Time) >= rejectionTolerance
	if errors.Is(err, act.ErrTemporary) && !persistent {
		return step, false
	}

	why := status.Status().Message
	if d := status.Status().Details; d != nil && apierrors.IsTooManyRequests(err) {
		for _, cause := range d.Causes {
			why += " " + cause.Message
		}
	}
	if evict, ok := step.Action.(model.EvictPod); ok {
		why += r.otherBudgets(ctx, s.Cluster, evict.Pod.Name)
	}

	step.Message = fmt.Sprintf("%s; the Kubernetes API server rejected this: %s",
		step.Message, observe.Truncate(why, maxNote))
	step.Reason = api.ReasonRequestRefused
	return step, true
}

func isUnavailable(err error) bool {
	return apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) || apierrors.IsServiceUnavailable(err)
}

// otherBudgets returns advice for the user if PodDisruptionBudgets other than the operator's select the named Pod,
// because Kubernetes does not evict a Pod that has more than one budget. It returns "" if there are none, and also on
// an error, because only a message depends on the result.
func (r *Reconciler) otherBudgets(ctx context.Context, c *api.RaftCluster, name string) string {
	pod := &corev1.Pod{}
	if err := r.Actor.Objects.Get(ctx, types.NamespacedName{Namespace: c.Namespace, Name: name}, pod); err != nil {
		return ""
	}
	budgets := &policyv1.PodDisruptionBudgetList{}
	if err := r.Actor.Live.List(ctx, budgets, client.InNamespace(c.Namespace)); err != nil {
		return ""
	}

	var names []string
	for _, b := range budgets.Items {
		// In policy/v1, an empty selector matches all Pods, and a missing selector matches none.
		selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
		selectsPod := err == nil && selector.Matches(labels.Set(pod.Labels))
		if selectsPod && !metav1.IsControlledBy(&b, c) {
			names = append(names, b.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf(" The operator manages the PodDisruptionBudget %s for this cluster: "+
		"exclude the members from the selector of %s, or set spec.disruptionBudget.enabled to false to use it instead.",
		c.Name, strings.Join(names, ", "))
}
