package resource

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// NodeIsReady reports whether the node's Ready condition is True.
func NodeIsReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// LostByNode infers from a Pod's conditions that its node is not ready, for callers that are not allowed to read nodes.
// When a node is lost, the node controller sets the Pod's Ready condition to False, but leaves ContainersReady as the
// kubelet last wrote it. LostByNode returns false for a Pod that was already unready, and for a Pod with readiness
// gates, which can produce the same combination.
func LostByNode(pod *corev1.Pod) bool {
	has := func(kind corev1.PodConditionType, value corev1.ConditionStatus) bool {
		return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == kind && c.Status == value
		})
	}

	return len(pod.Spec.ReadinessGates) == 0 &&
		has(corev1.PodReady, corev1.ConditionFalse) &&
		has(corev1.ContainersReady, corev1.ConditionTrue)
}
