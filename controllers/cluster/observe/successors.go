package observe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// Some steps delete a Pod, a claim or the StatefulSet, and rely on a successor being created. If a quota or an
// admission policy rejected the successor, the member would stay down. The functions in this file find that out
// beforehand, by creating the successor with a dry run.

// annotationProvisioner is set on every claim whose volume was provisioned dynamically by a StorageClass.
const annotationProvisioner = "volume.kubernetes.io/storage-provisioner"

// TryRecreation reports whether the API server would accept the successors of the objects that step deletes. If the API
// server rejects them or does not respond, TryRecreation records the reason in s and returns false.
func (o Observer) TryRecreation(ctx context.Context, s *Observation, step model.Step) bool {
	if step.Recreates == (model.Recreation{}) || !step.Acts() {
		return true
	}
	return o.tryRecreation(ctx, s, step.Recreates)
}

func (o Observer) tryRecreation(ctx context.Context, s *Observation, r model.Recreation) bool {
	err := o.trySuccessors(ctx, s, r)
	if err == nil {
		return true
	}

	if s.Seen.Refused == nil {
		s.Seen.Refused = map[model.Recreation]string{}
	}
	s.Seen.Refused[r] = Truncate(err.Error(), maxQuote)
	return false
}

// trySuccessors creates the objects that r lists with dry runs, and returns the first error.
func (o Observer) trySuccessors(ctx context.Context, s *Observation, r model.Recreation) error {
	set := s.set
	if r.StatefulSet {
		c := s.Cluster.DeepCopy()
		c.Spec.Image = s.Seen.Image(s.Want)
		sizes := resource.Sizes{Replicas: s.Seen.StatefulSet.Replicas, Storage: s.Want.Storage}
		set = resource.StatefulSet(c, o.Defaults, sizes)

		if err := tryCreate(ctx, o.DryRun, set.DeepCopy()); err != nil {
			return fmt.Errorf("a new StatefulSet would be rejected: %w", err)
		}
	}

	if r.Pod {
		if err := tryCreate(ctx, o.DryRun, resource.Pod(set, r.Member)); err != nil {
			return fmt.Errorf("a new Pod would be rejected: %w", err)
		}
	}

	if r.Claim && len(set.Spec.VolumeClaimTemplates) > 0 {
		return o.tryClaim(ctx, s, set, r.Member)
	}
	return nil
}

// tryClaim returns an error if member would get no new volume from the claim template of set.
func (o Observer) tryClaim(ctx context.Context, s *Observation, set *appsv1.StatefulSet, member string) error {
	old := s.claims[member] // nil if the member has no claim
	claim := set.Spec.VolumeClaimTemplates[0].DeepCopy()
	claim.Namespace = set.Namespace
	claim.Name = resource.ClaimName(member) + "-new" // the response shows the default class only for an unused name

	// Use the metadata from the spec. If the template's metadata is older, the operator creates the claim itself.
	resource.SetMetadata(&claim.ObjectMeta, resource.ClaimMetadata(s.Cluster))
	if err := tryCreate(ctx, o.DryRun, claim); err != nil {
		return fmt.Errorf("a new volume claim would be rejected: %w", err)
	}

	// The API server accepts any class name, because statically provisioned volumes need no StorageClass object. If the
	// old volume was provisioned dynamically, check that the class exists.
	if old == nil || old.Annotations[annotationProvisioner] == "" {
		return nil
	}
	if claim.Spec.StorageClassName == nil {
		return errors.New("there is no default StorageClass: set storage.storageClassName")
	}
	if problem := o.missingClass(ctx, ptr.Deref(claim.Spec.StorageClassName, "")); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// CheckTemplate returns the API server's error if the Pod template of set must not be applied. live is the existing
// StatefulSet, or nil if there is none.
//
// The API server accepts a StatefulSet even if it would reject the StatefulSet's Pods. With such a template, no member
// would return after its node is drained. CheckTemplate therefore creates a Pod with a dry run:
//
//	the new Pod is                   situation                                               apply the template
//	accepted                         any                                                     yes
//	invalid                          any                                                     no
//	denied, for example by a quota   there is no StatefulSet, so no member can be harmed     yes
//	denied                           a member is down, and the old Pod is rejected too       yes: it may be the fix
//	denied                           any other                                               no
//
// While all Pods are ready, a rejection of the old Pod would prove nothing, because a quota may merely be full.
func CheckTemplate(ctx context.Context, objects client.Writer, set, live *appsv1.StatefulSet) error {
	try := func(set *appsv1.StatefulSet) error {
		return tryCreate(ctx, objects, resource.Pod(set, set.Name+"-0"))
	}

	next := set.DeepCopy()
	if live != nil {
		next.UID, next.Status = live.UID, live.Status
	}

	err := try(next)
	if err == nil || isValidationError(err) {
		return err
	}
	if live == nil {
		return nil
	}

	memberIsDown := live.Status.ReadyReplicas < ptr.Deref(live.Spec.Replicas, 1)
	if memberIsDown && try(live) != nil {
		return nil
	}
	return err
}

// isValidationError reports whether err comes from object validation instead of admission. Only validation errors
// specify a field.
func isValidationError(err error) bool {
	answer, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || answer.Status().Details == nil {
		return false
	}
	return slices.ContainsFunc(answer.Status().Details.Causes, func(c metav1.StatusCause) bool { return c.Field != "" })
}

// tryCreate creates o with a dry run, and returns the error if o would be rejected. The object that o replaces still
// exists, so a quota must have room for both.
//
// AlreadyExists counts as success. The API server checks the name last, so that error hides no other rejection.
// Warnings, for example from Pod Security in warn mode, are not rejections.
func tryCreate(ctx context.Context, objects client.Writer, o client.Object) error {
	err := objects.Create(ctx, o, client.DryRunAll, client.FieldOwner(resource.FieldOwner))
	if ExceedsQuota(err) {
		return fmt.Errorf("%w; raise the quota to fit all members at their new size, plus one additional member", err)
	}
	return client.IgnoreAlreadyExists(err)
}
