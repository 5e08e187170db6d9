package act

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/ownership"
	"raftsman.dev/controllers/resource"
)

// applyObjects applies all objects of the RaftCluster with server-side apply. If one object is rejected, it still
// applies the others. The planner's step overrides the spec's image and sizes, which may not be safe to apply yet.
func (a Actor) applyObjects(ctx context.Context, c *api.RaftCluster, step model.ApplyObjects) (err error) {
	if _, err := a.unchangedSize(ctx, c, step.StatefulSet); err != nil {
		return err
	}
	if a.Defaults, err = observe.WithIsolation(ctx, a.Objects, c, a.Defaults); err != nil {
		return err
	}

	if err := c.Spec.CheckMemberTemplates(); err != nil {
		// The NetworkPolicy depends on no template, and may have to lock a client out.
		return errors.Join(fmt.Errorf("%w: %w", ErrInvalid, err), a.ApplyNetworkPolicy(ctx, c))
	}

	c = c.DeepCopy()
	c.Spec.Image = step.Image
	if a.Defaults, err = observe.WithRecursiveChown(ctx, a.Objects, c, a.Defaults); err != nil {
		return err
	}
	sizes := resource.Sizes{Replicas: step.Replicas, MinAvailable: step.MinAvailable, Storage: step.Storage}
	objects, err := resource.All(c, a.Defaults, sizes)
	if err != nil {
		return err
	}

	problems := []error{a.deleteUnwantedPolicy(ctx, c)}
	for _, o := range objects {
		problems = append(problems, a.applyOne(ctx, c, o))
	}
	return errors.Join(problems...)
}

// ApplyNetworkPolicy applies or deletes only the NetworkPolicy. It returns the same errors as Perform.
func (a Actor) ApplyNetworkPolicy(ctx context.Context, c *api.RaftCluster) (err error) {
	if a.Defaults, err = observe.WithIsolation(ctx, a.Objects, c, a.Defaults); err != nil {
		return err
	}

	policy := resource.NetworkPolicy(c, a.Defaults)
	if policy == nil {
		return a.deleteUnwantedPolicy(ctx, c)
	}

	if err := resource.AddChecksum(policy); err != nil {
		return err
	}
	return a.applyOne(ctx, c, policy)
}

// deleteUnwantedPolicy deletes the operator's NetworkPolicy if the cluster should no longer have one.
func (a Actor) deleteUnwantedPolicy(ctx context.Context, c *api.RaftCluster) error {
	policy, err := observe.UnwantedPolicy(ctx, a.Objects, c, a.Defaults)
	if policy == nil {
		return err
	}
	err = a.Objects.Delete(ctx, policy, client.Preconditions{
		UID:             &policy.UID,
		ResourceVersion: &policy.ResourceVersion,
	})
	return wrapRejected("delete NetworkPolicy "+policy.Name, client.IgnoreNotFound(err))
}

// setMinAvailable applies only the PodDisruptionBudget.
func (a Actor) setMinAvailable(ctx context.Context, c *api.RaftCluster, minAvailable int32) error {
	budget := resource.DisruptionBudget(c, minAvailable)
	if err := resource.AddChecksum(budget); err != nil {
		return err
	}
	return a.applyOne(ctx, c, budget)
}

// scaleStatefulSet changes only the StatefulSet's replica count. It does not apply the template from the current spec,
// because members must be able to come back even if the API server rejects that template.
func (a Actor) scaleStatefulSet(ctx context.Context, c *api.RaftCluster, step model.ScaleStatefulSet) error {
	set, err := a.unchangedSize(ctx, c, step.StatefulSet)
	if err != nil {
		return err
	}
	what := "StatefulSet " + c.Name
	if err := checkOwner(c, set, what); err != nil {
		return err
	}

	patch := client.MergeFromWithOptions(set.DeepCopy(), client.MergeFromWithOptimisticLock{})
	set.Spec.Replicas = &step.Replicas
	return wrapRejected("apply "+what, a.Objects.Patch(ctx, set, patch, client.FieldOwner(resource.FieldOwner)))
}

// RetryCreation makes the StatefulSet controller retry a rejected Pod creation immediately. On its own, the controller
// waits up to 17 minutes between two attempts. Any change to the StatefulSet triggers a retry, so RetryCreation sets an
// annotation to the time at. The error matches ErrChanged if the StatefulSet no longer exists.
func (a Actor) RetryCreation(ctx context.Context, c *api.RaftCluster, at string) error {
	set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Namespace: c.Namespace, Name: c.Name}}
	patch := fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, api.AnnotationCreationRetriedAt, at)
	err := a.mergePatch(ctx, set, []byte(patch))
	return wrapChanged("annotate StatefulSet "+c.Name, err)
}

// unchangedSize reads the StatefulSet from the API server, and returns ErrChanged if its size differs from planned.
// planned is nil if no StatefulSet was observed. Without this check, an outdated cache could turn a planned scale-out
// into a scale-in. The volume size must match too, because a different size means that the StatefulSet was recreated.
func (a Actor) unchangedSize(
	ctx context.Context,
	c *api.RaftCluster,
	planned *model.StatefulSet,
) (*appsv1.StatefulSet, error) {
	set := &appsv1.StatefulSet{}
	err := a.Live.Get(ctx, client.ObjectKeyFromObject(c), set)
	if apierrors.IsNotFound(err) && planned == nil {
		return nil, nil
	}
	if err != nil {
		return nil, wrapChanged("read the StatefulSet", err)
	}

	foreign := !metav1.IsControlledBy(set, c) && set.Labels[api.LabelCluster] != c.Name
	if planned == nil && foreign {
		return set, nil // the cache omits foreign objects, so the planner missed it; the apply reports the conflict
	}
	if planned == nil || !hasSize(set, planned) {
		return nil, fmt.Errorf("%w: the size of the StatefulSet has changed", ErrChanged)
	}
	return set, nil
}

func hasSize(set *appsv1.StatefulSet, planned *model.StatefulSet) bool {
	sameReplicas := set.Spec.Replicas != nil && *set.Spec.Replicas == planned.Replicas
	return sameReplicas && planned.Storage.Equal(observe.VolumeSize(set))
}

// applyOne force-applies o: it resets fields that other managers have changed, and removes fields that they have added
// to the spec (see package ownership). It never changes an object that has another owner.
func (a Actor) applyOne(ctx context.Context, c *api.RaftCluster, o client.Object) error {
	what := o.GetObjectKind().GroupVersionKind().Kind + " " + o.GetName()
	if err := a.prepareApply(ctx, c, o, what); err != nil {
		return err
	}

	if set, ok := o.(*appsv1.StatefulSet); ok {
		if err := a.checkPods(ctx, set); err != nil {
			return wrapRejected("apply "+what, err)
		}
	}

	_, err := a.apply(ctx, o)
	return wrapRejected("apply "+what, err)
}

// apply sends o with server-side apply, and returns the object's resulting generation.
func (a Actor) apply(ctx context.Context, o client.Object, options ...client.ApplyOption) (int64, error) {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		return 0, fmt.Errorf("encode: %w", err)
	}
	delete(fields, "status")

	result := &unstructured.Unstructured{Object: fields}
	options = append(options, client.FieldOwner(resource.FieldOwner), client.ForceOwnership)
	err = a.Objects.Apply(ctx, client.ApplyConfigurationFromUnstructured(result), options...)
	return result.GetGeneration(), err
}

// checkPods returns an error if set must not be applied because the API server would reject Pods created from its
// template.
func (a Actor) checkPods(ctx context.Context, set *appsv1.StatefulSet) error {
	live := &appsv1.StatefulSet{}
	if err := a.Live.Get(ctx, client.ObjectKeyFromObject(set), live); apierrors.IsNotFound(err) {
		live = nil
	} else if err != nil {
		return err
	}

	refusal := observe.CheckTemplate(ctx, a.Objects, set, live)
	if refusal == nil || live == nil {
		return refusal
	}

	// Allow an apply that leaves the StatefulSet's spec unchanged. Such an apply may be needed while new Pods would be
	// rejected, for example after scaling has filled a quota.
	if generation, err := a.apply(ctx, set, client.DryRunAll); err == nil && generation == live.Generation {
		return nil
	}
	return refusal
}

// prepareApply prepares the apply of want if the object already exists. It checks the object's owner, takes over the
// fields that other managers have added, and copies the fields that must be kept into want.
func (a Actor) prepareApply(ctx context.Context, c *api.RaftCluster, want client.Object, what string) error {
	live := resource.Empty(want)
	err := a.Live.Get(ctx, client.ObjectKeyFromObject(want), live)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", what, err)
	}

	if err := checkOwner(c, live, what); err != nil {
		return err
	}
	if err := a.takeOverFields(ctx, live, what); err != nil {
		return err
	}

	switch want := want.(type) {
	case *appsv1.StatefulSet:
		resource.KeepImmutable(want, live.(*appsv1.StatefulSet))
	case *corev1.ServiceAccount:
		resource.KeepSecrets(want, live.(*corev1.ServiceAccount))
	}
	return nil
}

// wrapRejected is like wrapChanged, but turns a rejection that only the user can resolve into ErrInvalid. A full quota
// is not such a rejection, because the spec is valid, and another Pod may end at any time.
func wrapRejected(what string, err error) error {
	if apierrors.IsInvalid(err) || (apierrors.IsForbidden(err) && !observe.ExceedsQuota(err)) {
		return fmt.Errorf("%w: %s: %w", ErrInvalid, what, err)
	}
	return wrapChanged(what, err)
}

// takeOverFields takes ownership of the fields that other managers have added to the spec, so that the next apply
// removes them. It changes no values, but it removes the checksum annotation. If the operator stops right after this,
// the missing checksum makes the next operator apply the object.
func (a Actor) takeOverFields(ctx context.Context, live client.Object, what string) error {
	entries, changed, err := ownership.Reclaim(live, resource.FieldOwner)
	if err != nil || !changed {
		return err
	}

	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"uid":             live.GetUID(),
		"resourceVersion": live.GetResourceVersion(),
		"managedFields":   entries,
		"annotations":     map[string]any{api.AnnotationChecksum: nil},
	}})
	if err != nil {
		return fmt.Errorf("encode the field managers of %s: %w", what, err)
	}
	err = a.mergePatch(ctx, live, patch)
	return wrapRejected("take over fields of "+what, err)
}

// checkOwner returns an error if the existing object live does not belong to c, or is being deleted.
func checkOwner(c *api.RaftCluster, live client.Object, what string) error {
	if metav1.IsControlledBy(live, c) && live.GetDeletionTimestamp() != nil {
		return fmt.Errorf("%w: %s is being deleted", ErrTemporary, what)
	}
	if resource.BelongsTo(c, live) {
		return nil
	}
	// Do not suggest deleting the object. It may be in use, even by the operator itself.
	return fmt.Errorf("%w: %s exists but does not belong to this RaftCluster: choose another name for the RaftCluster",
		ErrInvalid, what)
}
