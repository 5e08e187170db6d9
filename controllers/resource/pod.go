package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"

	api "raftsman.dev/api/v1beta1"
)

// pod returns a deep copy of template with the settings that member Pods and Job Pods share. The named container is
// moved to the first position.
func pod(c *api.RaftCluster, d Defaults, template *corev1.PodSpec, container string) corev1.PodSpec {
	spec := *template.DeepCopy()
	spec.ServiceAccountName = ServiceAccountName(c)
	spec.AutomountServiceAccountToken = cmp.Or(spec.AutomountServiceAccountToken, new(false))
	spec.EnableServiceLinks = cmp.Or(spec.EnableServiceLinks, new(false))
	spec.TerminationGracePeriodSeconds = cmp.Or(spec.TerminationGracePeriodSeconds, new(int64(30)))

	main, sidecars := splitContainers(spec.Containers, container)
	main.Image = Image(c, d)
	main.ImagePullPolicy = cmp.Or(main.ImagePullPolicy, corev1.PullIfNotPresent)

	spec.Containers = append([]corev1.Container{main}, sidecars...)
	harden(&spec, d)
	return spec
}

// splitContainers returns the named container and all other containers. If there is no such container, it returns a new
// one with only the name set.
func splitContainers(all []corev1.Container, name string) (named corev1.Container, others []corev1.Container) {
	i := slices.IndexFunc(all, func(c corev1.Container) bool { return c.Name == name })
	if i < 0 {
		return corev1.Container{Name: name}, all
	}
	return all[i], slices.Concat(all[:i], all[i+1:])
}

// resources returns a member's resource requirements. It adds default requests, because the kubelet evicts Pods without
// requests first. If the spec has only a limit, no default is needed, because Kubernetes uses the limit as the request.
func resources(c *api.RaftCluster) corev1.ResourceRequirements {
	all := *c.Spec.Resources.DeepCopy()
	if all.Requests == nil {
		all.Requests = corev1.ResourceList{}
	}

	defaults := map[corev1.ResourceName]string{corev1.ResourceCPU: "100m", corev1.ResourceMemory: "128Mi"}
	for name, amount := range defaults {
		_, requested := all.Requests[name]
		_, limited := all.Limits[name]
		if !requested && !limited {
			all.Requests[name] = quantity.MustParse(amount)
		}
	}
	return all
}
