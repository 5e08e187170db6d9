package resource

import (
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	api "raftsman.dev/api/v1beta1"
)

// DisruptionBudget keeps minAvailable voters, a quorum, available during voluntary disruptions. A percentage or
// maxUnavailable would refer to all Pods, and not all Pods have a vote. If the spec disables the budget, or
// minAvailable is 0, the budget has no selector and selects no Pod: Kubernetes refuses to evict a running Pod that is
// not ready even if minAvailable is 0. A disabled budget stores the number in maxUnavailable: with minAvailable,
// Kubernetes would report too few healthy Pods, and alerts would fire.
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

// MinAvailable returns the number with which DisruptionBudget was called; nil if another client removed it.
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
