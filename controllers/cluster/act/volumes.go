package act

import (
	"context"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// unchangedClaim reads the planned claim from the API server. It returns ErrChanged if the claim was recreated or is
// being deleted.
func (a Actor) unchangedClaim(
	ctx context.Context,
	c *api.RaftCluster,
	planned model.Claim,
) (*corev1.PersistentVolumeClaim, error) {
	claim := &corev1.PersistentVolumeClaim{}
	if err := a.Live.Get(ctx, types.NamespacedName{Namespace: c.Namespace, Name: planned.Name}, claim); err != nil {
		return nil, wrapChanged("read claim "+planned.Name, err)
	}
	if string(claim.UID) != planned.UID || claim.DeletionTimestamp != nil {
		return nil, fmt.Errorf("%w: claim %s was recreated or is being deleted", ErrChanged, planned.Name)
	}
	return claim, nil
}

// setClaimOwner sets the owner references and labels that determine what may delete the claim (see
// resource.WithRetention).
func (a Actor) setClaimOwner(ctx context.Context, c *api.RaftCluster, planned model.Claim) error {
	claim, err := a.unchangedClaim(ctx, c, planned)
	if err != nil {
		return err
	}
	patch := client.MergeFromWithOptions(claim, client.MergeFromWithOptimisticLock{})
	err = a.Objects.Patch(ctx, resource.WithRetention(c, claim), patch, client.FieldOwner(resource.FieldOwner))
	return wrapRejected("set the owner and labels of claim "+planned.Name, err)
}

// createClaim creates a member's claim. It returns ErrChanged if the claim already exists.
func (a Actor) createClaim(ctx context.Context, c *api.RaftCluster, step model.CreateClaim) error {
	claim := resource.Claim(c, step.Member, step.Size)
	err := a.Objects.Create(ctx, claim, client.FieldOwner(resource.FieldOwner))
	if apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("%w: claim %s exists", ErrChanged, claim.Name)
	}
	return wrapRejected("create claim "+claim.Name, err)
}

// expandClaim raises the requested size of the observed claim.
func (a Actor) expandClaim(ctx context.Context, c *api.RaftCluster, planned model.Claim, size quantity.Quantity) error {
	claim, err := a.unchangedClaim(ctx, c, planned)
	if err != nil {
		return err
	}
	if size.Cmp(observe.RequestedSize(claim)) <= 0 {
		return fmt.Errorf("%w: claim %s is large enough", ErrChanged, planned.Name)
	}

	err = a.Objects.Patch(ctx, claim, observe.ExpansionPatch(claim, size), client.FieldOwner(resource.FieldOwner))
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
		// A dry run of this request succeeded a moment ago. The next observation finds out why it is rejected now.
		return fmt.Errorf("%w: expand claim %s: %w", ErrTemporary, planned.Name, err)
	}
	return wrapChanged("expand claim "+planned.Name, err)
}

// modifyClaim sets the VolumeAttributesClass of the observed claim.
func (a Actor) modifyClaim(ctx context.Context, c *api.RaftCluster, step model.ModifyClaim) error {
	claim, err := a.unchangedClaim(ctx, c, step.Claim)
	if err != nil {
		return err
	}

	what := "set the VolumeAttributesClass of claim " + claim.Name
	patch := client.MergeFromWithOptions(claim.DeepCopy(), client.MergeFromWithOptimisticLock{})
	claim.Spec.VolumeAttributesClassName = &step.AttributesClass
	data, err := patch.Data(claim)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}

	// An API server without this feature accepts the patch but drops the field. To detect that, decode the response
	// into an empty claim, because decoding does not clear fields that the response lacks.
	stored := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: claim.Name}}
	if err := a.mergePatch(ctx, stored, data); err != nil {
		return wrapRejected(what, err)
	}
	if ptr.Deref(stored.Spec.VolumeAttributesClassName, "") != step.AttributesClass {
		return fmt.Errorf("%w: %s: the API server did not store the class: remove storage.volumeAttributesClassName, "+
			"or check that the feature gate VolumeAttributesClass is enabled and that no admission policy changes "+
			"the class", ErrInvalid, what)
	}
	return nil
}

// deleteClaim deletes the claim for which the step was planned, and never a newer claim of the same name.
//
// If step.Pod is set, the member was removed or its data is not needed, and that Pod may still be running. Otherwise
// the claim's Pod must no longer exist, and the StatefulSet must not be about to recreate it.
func (a Actor) deleteClaim(ctx context.Context, c *api.RaftCluster, step model.DeleteClaim) error {
	claim, err := a.unchangedClaim(ctx, c, step.Claim)
	if err != nil {
		return err
	}
	// The member annotation counts only if AnnotationClaim holds this claim's UID. Otherwise it was copied from another
	// claim.
	annotated := claim.Annotations[api.AnnotationClaim] == step.Claim.UID
	if annotated && claim.Annotations[api.AnnotationMember] != step.Claim.MemberID {
		return fmt.Errorf("%w: claim %s now holds the data of another member", ErrChanged, step.Claim.Name)
	}

	if step.Pod == nil {
		err = a.checkUnused(ctx, c, step.Claim)
	} else {
		_, err = a.unchangedPod(ctx, c, *step.Pod)
	}
	if err != nil {
		return err
	}

	err = a.Objects.Delete(ctx, claim, client.Preconditions{UID: &claim.UID})
	return wrapChanged("delete claim "+step.Claim.Name, err)
}

// deleteEmptyClaim deletes the planned claim, unless it has been bound to a volume since it was observed.
func (a Actor) deleteEmptyClaim(ctx context.Context, c *api.RaftCluster, planned model.Claim) error {
	claim, err := a.unchangedClaim(ctx, c, planned)
	if err != nil {
		return err
	}
	if !observe.IsEmpty(claim) {
		return fmt.Errorf("%w: claim %s is now bound to a volume", ErrChanged, planned.Name)
	}

	only := client.Preconditions{UID: &claim.UID, ResourceVersion: &claim.ResourceVersion}
	return wrapChanged("delete claim "+planned.Name, a.Objects.Delete(ctx, claim, only))
}

// checkUnused returns an error if the claim's Pod exists, or if the StatefulSet is about to create that Pod.
func (a Actor) checkUnused(ctx context.Context, c *api.RaftCluster, claim model.Claim) error {
	pod := &corev1.Pod{}
	err := a.Live.Get(ctx, types.NamespacedName{Namespace: c.Namespace, Name: claim.Pod}, pod)
	if err == nil {
		return fmt.Errorf("%w: Pod %s still uses claim %s", ErrChanged, claim.Pod, claim.Name)
	}
	if !apierrors.IsNotFound(err) {
		return fmt.Errorf("read Pod %s: %w", claim.Pod, err)
	}

	set := &appsv1.StatefulSet{}
	if err := a.Live.Get(ctx, client.ObjectKeyFromObject(c), set); err != nil {
		return wrapChanged("read the StatefulSet", err)
	}
	if set.Spec.Replicas == nil || (model.Spec{Name: c.Name}).Ordinal(claim.Pod) < *set.Spec.Replicas {
		return fmt.Errorf("%w: the StatefulSet needs Pod %s", ErrChanged, claim.Pod)
	}
	return nil
}

// orphanPods deletes the observed StatefulSet without its dependents. The Pods keep running, and the StatefulSet that
// is applied next adopts them.
func (a Actor) orphanPods(ctx context.Context, c *api.RaftCluster, planned *model.StatefulSet) error {
	set, err := a.unchangedSize(ctx, c, planned)
	if err != nil {
		return err
	}
	if err := a.addPodOwner(ctx, c); err != nil {
		return err
	}

	only := client.Preconditions(*metav1.NewUIDPreconditions(planned.UID))
	err = a.Objects.Delete(ctx, set, only, client.PropagationPolicy(metav1.DeletePropagationOrphan))
	return wrapChanged("delete the StatefulSet and leave its Pods", err)
}

// addPodOwner adds the RaftCluster as a second owner of its Pods, in addition to the StatefulSet. Pods without any
// owner could be pruned by deployment tools, like claims without an owner (see resource.WithRetention).
func (a Actor) addPodOwner(ctx context.Context, c *api.RaftCluster) error {
	pods, err := a.livePods(ctx, c)
	if err != nil {
		return err
	}

	for _, p := range pods {
		if slices.ContainsFunc(p.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == c.UID }) {
			continue
		}
		patch := client.MergeFromWithOptions(p.DeepCopy(), client.MergeFromWithOptimisticLock{})
		p.OwnerReferences = append(p.OwnerReferences, resource.Owner(c))
		if err := a.Objects.Patch(ctx, &p, patch, client.FieldOwner(resource.FieldOwner)); err != nil {
			return wrapChanged("make the RaftCluster an owner of Pod "+p.Name, err)
		}
	}

	return nil
}
