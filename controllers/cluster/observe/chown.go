package observe

import (
	"context"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// WithRecursiveChown returns d with the field RecursiveChown set for cluster c, whose spec must have the image that is
// about to be applied. It returns an error if it cannot read the StatefulSet or the Pods.
func WithRecursiveChown(
	ctx context.Context,
	from client.Reader,
	c *api.RaftCluster,
	d resource.Defaults,
) (resource.Defaults, error) {
	if resource.ArchiveClaim(c) == "" {
		return d, nil
	}

	var existing []corev1.PodTemplateSpec
	set := &appsv1.StatefulSet{}
	err := from.Get(ctx, client.ObjectKeyFromObject(c), set)
	if client.IgnoreNotFound(err) != nil {
		return d, fmt.Errorf("read the StatefulSet: %w", err)
	}
	if err == nil {
		existing = append(existing, set.Spec.Template)
	}

	pods := &corev1.PodList{}
	err = from.List(ctx, pods, client.InNamespace(c.Namespace), client.MatchingLabels(resource.ClusterLabel(c)))
	if err != nil {
		return d, fmt.Errorf("list the Pods: %w", err)
	}
	for _, p := range pods.Items {
		existing = append(existing, corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec})
	}

	d.RecursiveChown = resource.NeedsRecursiveChown(c, d, existing)
	return d, nil
}
