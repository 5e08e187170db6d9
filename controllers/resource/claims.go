package resource

import (
	"maps"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1beta1"
)

// Claim returns the volume claim of a member, as the StatefulSet would create it. A size of zero means the size in the
// spec.
func Claim(c *api.RaftCluster, member string, size quantity.Quantity) *corev1.PersistentVolumeClaim {
	template := claim(c, size)
	template.Namespace = c.Namespace
	template.Name = ClaimName(member)
	return WithRetention(c, &template)
}

// HasClass reports whether a claim or a claim template has the StorageClass of the spec, or was created with it and
// changed by admission. If the spec names no class, it reports whether the claim was created without one.
func HasClass(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) bool {
	want := c.Spec.Storage.StorageClassName
	requested, hasRequested := claim.Annotations[api.AnnotationRequestedClass]
	if want == nil {
		return !hasRequested
	}
	return (hasRequested && requested == *want) || ptr.Deref(claim.Spec.StorageClassName, "") == *want
}

// WithRetention returns a copy of a volume claim with the metadata that determines what may delete it. Only these may
// delete a claim: a person, the operator after the member was removed from the cluster, and the deletion of the
// RaftCluster if storage.retention.whenDeleted is Delete.
//
// In the last case the claim has an owner reference to the RaftCluster, and Kubernetes' garbage collector deletes it.
// This needs no running operator and no finalizer that could block, and --cascade=orphan keeps the volumes. A claim
// that must be kept has no owner reference. No claim belongs to the StatefulSet, because people and the operator delete
// and recreate it.
//
// No claim has the label app.kubernetes.io/instance. Argo CD treats an object with its application's name in this
// label and without an owner as one of its own that was removed from Git, and prunes it. Flux and Helm delete only
// what they have applied. The operator never sets the label, but an admission policy may. The operator removes it
// once. If the policy adds it again, it stays and the status reports it, see InstanceLabelRestored.
//
// A claim that was created in advance, for example from a snapshot, gets the label by which the operator finds it.
// Every claim gets the metadata of the spec here, because the StatefulSet's own template is immutable.
func WithRetention(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaim {
	want := claim.DeepCopy()
	SetMetadata(&want.ObjectMeta, ClaimMetadata(c))
	maps.Copy(want.Labels, ClusterLabel(c))

	if instance, ok := want.Labels[api.LabelInstance]; ok && !InstanceLabelRestored(claim) {
		delete(want.Labels, api.LabelInstance)
		metav1.SetMetaDataAnnotation(&want.ObjectMeta, api.AnnotationRemovedInstanceLabel, instance)
	}

	want.OwnerReferences = slices.DeleteFunc(want.OwnerReferences, func(o metav1.OwnerReference) bool {
		return o.Name == c.Name && (o.Kind == api.Kind || o.Kind == "StatefulSet")
	})
	if c.Spec.Storage.Retention.WhenDeleted == api.Delete {
		want.OwnerReferences = append(want.OwnerReferences, Owner(c))
	}
	return want
}

// InstanceLabelRestored reports whether a claim has the instance label again after the operator removed it.
func InstanceLabelRestored(claim *corev1.PersistentVolumeClaim) bool {
	now, is := claim.Labels[api.LabelInstance]
	removed, was := claim.Annotations[api.AnnotationRemovedInstanceLabel]
	return is && was && now == removed
}

// Owner returns an owner reference, so that an object is deleted with the RaftCluster. It is not a controller
// reference: the object can still have a controller.
func Owner(c *api.RaftCluster) metav1.OwnerReference {
	return metav1.OwnerReference{APIVersion: api.GroupVersion().String(), Kind: api.Kind, Name: c.Name, UID: c.UID}
}

// HasRetention reports whether a claim already has the metadata that WithRetention sets.
func HasRetention(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) bool {
	want := WithRetention(c, claim)
	sameOwner := func(a, b metav1.OwnerReference) bool { return reflect.DeepEqual(a, b) }
	sameOwners := slices.EqualFunc(want.OwnerReferences, claim.OwnerReferences, sameOwner)
	return sameOwners && maps.Equal(want.Labels, claim.Labels) && maps.Equal(want.Annotations, claim.Annotations)
}
