package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"

	api "raftsman.dev/api/v1beta1"
)

// userID is the ID of the user and the group of the members, the same as in the image.
const userID = 65532

// pod completes a template with what the Pods of members and Jobs have in common. The named container becomes the
// first one. The result shares no memory with the template.
func pod(c *api.RaftCluster, d Defaults, template *corev1.PodSpec, container string) corev1.PodSpec {
	spec := *template.DeepCopy()
	spec.ServiceAccountName = ServiceAccountName(c)
	spec.AutomountServiceAccountToken = cmp.Or(spec.AutomountServiceAccountToken, new(false))
	spec.EnableServiceLinks = cmp.Or(spec.EnableServiceLinks, new(false))
	spec.TerminationGracePeriodSeconds = cmp.Or(spec.TerminationGracePeriodSeconds, new(int64(30)))
	spec.SecurityContext = cmp.Or(spec.SecurityContext, podSecurity(d))

	main, sidecars := splitContainers(spec.Containers, container)
	main.Image = Image(c, d)
	main.ImagePullPolicy = cmp.Or(main.ImagePullPolicy, corev1.PullIfNotPresent)
	main.SecurityContext = cmp.Or(main.SecurityContext, containerSecurity())

	spec.Containers = append([]corev1.Container{main}, sidecars...)
	return spec
}

// splitContainers returns the container with a name, which is otherwise empty if there is none, and the others.
func splitContainers(all []corev1.Container, name string) (named corev1.Container, others []corev1.Container) {
	i := slices.IndexFunc(all, func(c corev1.Container) bool { return c.Name == name })
	if i < 0 {
		return corev1.Container{Name: name}, all
	}
	return all[i], slices.Concat(all[:i], all[i+1:])
}

// podSecurity returns the default security context of a Pod. It meets the restricted Pod Security Standard, with fixed
// IDs unless the platform assigns them.
//
// It leaves fsGroupChangePolicy at Always. A member's files are private to its user, so after a change of the user the
// kubelet must open them to the group. With OnRootMismatch it would do that only if fsGroup has changed too.
func podSecurity(d Defaults) *corev1.PodSecurityContext {
	s := &corev1.PodSecurityContext{
		RunAsNonRoot:   new(true),
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	if !d.AssignedIDs {
		s.RunAsUser = new(int64(userID))
		s.RunAsGroup = new(int64(userID))
		s.FSGroup = new(int64(userID))
	}

	return s
}

// containerSecurity returns the default security context of a container. It is stricter than the restricted Pod
// Security Standard requires.
func containerSecurity() *corev1.SecurityContext {
	return &corev1.SecurityContext{
		AllowPrivilegeEscalation: new(false),
		ReadOnlyRootFilesystem:   new(true),
		Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
	}
}

// resources returns the resources of a member. They always have requests, because the kubelet evicts Pods without any
// first. Where the spec has only a limit, Kubernetes makes that the request.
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
