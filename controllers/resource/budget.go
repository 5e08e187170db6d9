package resource

import (
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	api "raftsman.dev/api/v1beta1"
)

// DisruptionBudget returns a PodDisruptionBudget that keeps minAvailable voters, a quorum, available during voluntary
// disruptions. It uses an absolute minAvailable, because a percentage or maxUnavailable would be relative to all Pods,
// and not every Pod is a voter.
//
// If the spec disables the budget, or minAvailable is 0, the budget has no selector and matches no Pod. Otherwise
// Kubernetes would refuse to evict a running Pod that is not ready, even with minAvailable 0. A disabled budget stores
// the number in maxUnavailable instead. With minAvailable, Kubernetes would report too few healthy Pods, and alerts
// would fire.
func DisruptionBudget(c *api.RaftCluster, minAvailable int32) *policyv1.PodDisruptionBudget {
	number := intstr.FromInt32(minAvailable)
	selector := &metav1.LabelSelector{MatchLabels: ClusterLabel(c)}
	spec := policyv1.PodDisruptionBudgetSpec{MinAvailable: &number, Selector: selector}
	switch {
	case !api.IsEnabled(c.Spec.DisruptionBudget.Enabled):
		spec = policyv1.PodDisruptionBudgetSpec{MaxUnavailable: &number}
	case minAvailable == 0:
		spec.Selector = nil
	}

	return &policyv1.PodDisruptionBudget{
		TypeMeta:   metav1.TypeMeta{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"},
		ObjectMeta: meta(c, c.Name),
		Spec:       spec,
	}
}

// MinAvailable returns the number that was passed to DisruptionBudget to build b, or nil if another client removed it.
func MinAvailable(b *policyv1.PodDisruptionBudget) *int32 {
	number := b.Spec.MinAvailable
	if number == nil && b.Spec.Selector == nil {
		number = b.Spec.MaxUnavailable
	}
	if number == nil {
		return nil
	}
	return new(int32(number.IntValue()))
}
