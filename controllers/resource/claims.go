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

// Claim returns the member's PersistentVolumeClaim, as the StatefulSet would create it. If size is zero, the size in
// the spec is used.
func Claim(c *api.RaftCluster, member string, size quantity.Quantity) *corev1.PersistentVolumeClaim {
	template := claim(c, size)
	template.Namespace = c.Namespace
	template.Name = ClaimName(member)
	return WithRetention(c, &template)
}

// HasClass reports whether a claim or claim template matches the StorageClass in the spec. Kubernetes or an admission
// webhook may change a claim's class at creation, so an annotation records the class that was requested. The claim
// matches if either the requested or the actual class is the class in the spec. If the spec has no class, the claim
// matches if none was requested.
func HasClass(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) bool {
	want := c.Spec.Storage.StorageClassName
	requested, hasRequested := claim.Annotations[api.AnnotationRequestedClass]
	if want == nil {
		return !hasRequested
	}
	return (hasRequested && requested == *want) || ptr.Deref(claim.Spec.StorageClassName, "") == *want
}

// WithRetention returns a copy of the claim with the labels and owner references that control what can delete it. A
// claim may be deleted only by a user, by the operator after its member was removed from the cluster, or together with
// the RaftCluster if storage.retention.whenDeleted is Delete.
//
// In the last case, the claim has an owner reference to the RaftCluster, and the Kubernetes garbage collector deletes
// it. This requires neither a running operator nor a finalizer that could block, and --cascade=orphan keeps the
// volumes. A claim that must be retained has no owner reference. The StatefulSet never owns a claim, because both users
// and the operator delete and recreate the StatefulSet.
//
// Claims do not have the label app.kubernetes.io/instance. If an object without an owner has an Argo CD application's
// name in that label, Argo CD assumes that the object was removed from Git, and prunes it. Flux and Helm delete only
// objects that they applied. The operator never sets the label, but an admission policy may. The operator removes it
// once. If the policy adds it again, the label stays and the status reports it (see InstanceLabelRestored), and only
// the annotation of PreventPruning protects the claim.
//
// A claim that was created in advance, for example from a snapshot, gets the cluster label by which the operator finds
// it. WithRetention also applies the metadata from the spec, because the StatefulSet's claim template is immutable.
func WithRetention(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaim {
	want := claim.DeepCopy()
	SetMetadata(&want.ObjectMeta, ClaimMetadata(c))
	maps.Copy(want.Labels, ClusterLabel(c))

	// Annotate the claim while it still has the label, because a policy may restore the label in the same write.
	PreventPruning(&want.ObjectMeta)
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

// InstanceLabelRestored reports whether the instance label was added to the claim again after the operator removed it.
func InstanceLabelRestored(claim *corev1.PersistentVolumeClaim) bool {
	current, hasLabel := claim.Labels[api.LabelInstance]
	removed, wasRemoved := claim.Annotations[api.AnnotationRemovedInstanceLabel]
	return hasLabel && wasRemoved && current == removed
}

// Owner returns an owner reference that makes Kubernetes delete an object together with the RaftCluster. It is not a
// controller reference, so the object can still have another controller.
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
