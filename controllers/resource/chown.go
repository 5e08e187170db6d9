package resource

import (
	"cmp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1beta1"
)

// By default, the kubelet changes the group and the mode of every file in a Pod's volumes before it starts the Pod. An
// archive gains a file every few seconds, and on NFS or CephFS each change is a round trip, so every start would take
// minutes. With the fsGroupChangePolicy OnRootMismatch, the kubelet skips a volume whose root already has the group.
//
// That policy applies to all volumes of a Pod, and a member's files are private to its user. If the user changes and
// the group does not, only the kubelet's recursive change makes them accessible again. The policy is therefore limited
// to Pods that mount an archive, and is left out when the user changes.

// ArchiveClaim returns the name of the claim that holds the cluster's archive, or "" if there is none.
func ArchiveClaim(c *api.RaftCluster) api.ObjectName {
	if !c.Archives() || c.Spec.Backup.Target.Volume == nil {
		return ""
	}
	return c.Spec.Backup.Target.Volume.ClaimName
}

// skipRecursiveChown sets the policy OnRootMismatch, unless the user's template specifies a policy.
func skipRecursiveChown(pod *corev1.PodSpec) {
	s := pod.SecurityContext
	s.FSGroupChangePolicy = cmp.Or(s.FSGroupChangePolicy, new(corev1.FSGroupChangeOnRootMismatch))
}

// NeedsRecursiveChown reports whether the members' Pod template must be built with Defaults.RecursiveChown. existing
// holds the current template and the current Pods. There are two reasons:
//
//   - The user changes.
//   - The user has changed, so the members mount the archive without the policy. Some volumes may not have been
//     mounted since, for example during hibernation. The policy therefore waits for the next upgrade or requested
//     restart, which also saves a second rolling update.
//
// The Pods count because they outlast the template when the StatefulSet is recreated or an upgrade is rolled back.
// Versions are compared by label, because admission may rewrite images.
func NeedsRecursiveChown(c *api.RaftCluster, d Defaults, existing []corev1.PodTemplateSpec) bool {
	want := StatefulSet(c, d, Sizes{}).Spec.Template
	return slices.ContainsFunc(existing, func(have corev1.PodTemplateSpec) bool {
		restarts := have.Labels[api.LabelVersion] != want.Labels[api.LabelVersion] ||
			have.Annotations[api.AnnotationRestartedAt] != want.Annotations[api.AnnotationRestartedAt]
		return differsOnlyInUser(&have.Spec, &want.Spec) || (chownsArchive(&have.Spec) && !restarts)
	})
}

// chownsArchive reports whether a member's Pod mounts an archive, and specifies no fsGroupChangePolicy.
func chownsArchive(pod *corev1.PodSpec) bool {
	mounts := slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == volumePrefix+forBackups })
	return mounts && (pod.SecurityContext == nil || pod.SecurityContext.FSGroupChangePolicy == nil)
}

// differsOnlyInUser reports whether two Pods have the same fsGroup but different users, so that neither could change
// the files of the other with the policy OnRootMismatch.
func differsOnlyInUser(a, b *corev1.PodSpec) bool {
	userA, groupA := fileOwner(a)
	userB, groupB := fileOwner(b)
	return groupA != nil && ptr.Equal(groupA, groupB) && !ptr.Equal(userA, userB)
}

// fileOwner returns the user and the fsGroup with which a member or a Job creates files. Each is nil if it is not set.
func fileOwner(pod *corev1.PodSpec) (user, group *int64) {
	if s := pod.SecurityContext; s != nil {
		user, group = s.RunAsUser, s.FSGroup
	}
	for _, c := range pod.Containers {
		isOurs := c.Name == api.MemberContainer || c.Name == api.JobContainer
		if isOurs && c.SecurityContext != nil {
			user = cmp.Or(c.SecurityContext.RunAsUser, user)
		}
	}
	return user, group
}
