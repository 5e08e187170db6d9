package resource

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// NodeIsReady reports whether a node has the condition Ready.
func NodeIsReady(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
		return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
	})
}

// LostByNode reports whether a Pod shows that its node is not ready, for callers that may not read nodes. The node
// controller then sets the Pod's condition Ready to False, and leaves ContainersReady as the kubelet has last written
// it. The result is false for a Pod that was not ready before, and for one with readiness gates, which look the same.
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
