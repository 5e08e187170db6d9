package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// This file builds the security contexts. They are merged field by field: first the defaults, then spec.podTemplate,
// and for a Job then spec.jobPodTemplate. A template that only sets fsGroup thus keeps the seccomp profile.
//
// A field gives way only if the template sets it, or asks for something that Kubernetes would reject beside it:
//
//	the template has            so this does not apply
//	runAsUser: 0                runAsNonRoot: true
//	privileged, CAP_SYS_ADMIN   allowPrivilegeEscalation: false

// userID is the members' user and group ID. It matches the ID in the image.
const userID = 65532

// harden adds the defaults to the security contexts of a Pod and of its first container, which runs our image. Other
// containers get only the Pod's settings, because we cannot know whether they need capabilities or write to their root
// file system.
func harden(spec *corev1.PodSpec, d Defaults) {
	own := ptr.Deref(spec.SecurityContext, corev1.PodSecurityContext{})

	// runAsNonRoot without any ID is how a template leaves the IDs to a platform that the operator does not detect.
	// There is no other way to remove them, because a null is the same as an omitted field.
	hasID := cmp.Or(own.RunAsUser, own.RunAsGroup, own.FSGroup) != nil
	if own.RunAsNonRoot != nil && !hasID {
		d.AssignedIDs = true
	}
	spec.SecurityContext = mergePodSecurity(podSecurity(d), &own)

	main := &spec.Containers[0]
	main.SecurityContext = mergeContainerSecurity(containerSecurity(), main.SecurityContext)

	// A list of capabilities to drop must not bring back all others. A template gains capabilities only with "add".
	if capabilities := main.SecurityContext.Capabilities; !slices.Contains(capabilities.Drop, allCapabilities) {
		capabilities.Drop = []corev1.Capability{allCapabilities}
	}

	if own.RunAsNonRoot == nil {
		allowExplicitRoot(spec.InitContainers)
		allowExplicitRoot(spec.Containers)
	}
}

const allCapabilities corev1.Capability = "ALL"

// allowExplicitRoot exempts the containers that ask for user 0 from the Pod's runAsNonRoot. The kubelet would not start
// them otherwise.
func allowExplicitRoot(containers []corev1.Container) {
	for _, c := range containers {
		if s := c.SecurityContext; s != nil {
			s.RunAsNonRoot = runAsNonRoot(s.RunAsNonRoot, s.RunAsUser)
		}
	}
}

// runAsNonRoot returns the value of that field that a security context specifies or implies, or nil if it does neither.
func runAsNonRoot(specified *bool, user *int64) *bool {
	if specified == nil && user != nil && *user == 0 {
		return new(false)
	}
	return specified
}

// mergePodSecurity returns base with the fields that changes sets. Either argument may be nil.
func mergePodSecurity(base, changes *corev1.PodSecurityContext) *corev1.PodSecurityContext {
	if base == nil || changes == nil {
		return cmp.Or(base, changes)
	}

	own := *changes
	own.RunAsNonRoot = runAsNonRoot(own.RunAsNonRoot, own.RunAsUser)
	return new(override(*base, own))
}

// mergeContainerSecurity returns base with the fields that changes sets. Either argument may be nil.
func mergeContainerSecurity(base, changes *corev1.SecurityContext) *corev1.SecurityContext {
	if base == nil || changes == nil {
		return cmp.Or(base, changes)
	}

	own := *changes
	own.RunAsNonRoot = runAsNonRoot(own.RunAsNonRoot, own.RunAsUser)

	addsAdmin := own.Capabilities != nil && slices.Contains(own.Capabilities.Add, "CAP_SYS_ADMIN")
	if addsAdmin || ptr.Deref(own.Privileged, false) {
		own.AllowPrivilegeEscalation = cmp.Or(own.AllowPrivilegeEscalation, new(true))
	}
	return new(override(*base, own))
}

// podSecurity returns the default Pod security context. It meets the restricted Pod Security Standard, and uses fixed
// IDs unless the platform assigns them.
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
		Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{allCapabilities}},
	}
}
