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

	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// annotationProvisioner is on every claim whose volume a StorageClass has provided.
const annotationProvisioner = "volume.kubernetes.io/storage-provisioner"

// TryRecreation asks the API server whether it would accept the successors of what a step destroys. If not, or if it
// does not answer, TryRecreation records that in the observation and returns false.
func (o Observer) TryRecreation(ctx context.Context, s *Observation, step plan.Step) bool {
	if step.Recreates == (plan.Recreation{}) || !step.Acts() {
		return true
	}
	return o.tryRecreation(ctx, s, step.Recreates)
}

func (o Observer) tryRecreation(ctx context.Context, s *Observation, r plan.Recreation) bool {
	err := o.trySuccessors(ctx, s, r)
	if err == nil {
		return true
	}

	if s.Seen.Refused == nil {
		s.Seen.Refused = map[plan.Recreation]string{}
	}
	s.Seen.Refused[r] = Truncate(err.Error(), maxQuote)
	return false
}

func (o Observer) trySuccessors(ctx context.Context, s *Observation, r plan.Recreation) error {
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

// tryClaim returns why a member would get no new volume from a StatefulSet.
func (o Observer) tryClaim(ctx context.Context, s *Observation, set *appsv1.StatefulSet, member string) error {
	old := s.claims[member] // nil if it has none
	claim := set.Spec.VolumeClaimTemplates[0].DeepCopy()
	claim.Namespace = set.Namespace
	claim.Name = resource.ClaimName(member) + "-new" // only with a free name does the answer show the default class

	// If the template has older labels than the spec, the operator creates the claim itself.
	resource.SetMetadata(&claim.ObjectMeta, resource.ClaimMetadata(s.Cluster))
	if err := tryCreate(ctx, o.DryRun, claim); err != nil {
		return fmt.Errorf("a new volume claim would be rejected: %w", err)
	}

	// The API server accepts any class, because volumes that a person provides need no StorageClass object.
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

// CheckTemplate returns the error of the API server if a StatefulSet must not get a Pod template. live is the existing
// StatefulSet; nil if there is none.
//
// The API server accepts StatefulSets whose Pods it refuses. With such a template, no member returns after the drain of
// its node. So a refused template is applied only if a member is down already, and the present template is refused
// too. The new template may then be the correction. While all Pods are ready, a refusal of the present template proves
// nothing, because a quota may merely be full.
func CheckTemplate(ctx context.Context, objects client.Writer, set, live *appsv1.StatefulSet) error {
	try := func(set *appsv1.StatefulSet) error {
		return tryCreate(ctx, objects, resource.Pod(set, set.Name+"-0"))
	}

	next := set.DeepCopy()
	if live != nil {
		next.UID, next.Status = live.UID, live.Status
	}

	err := try(next)
	switch {
	case err == nil || namesField(err):
		return err
	case live == nil:
		return nil
	case live.Status.ReadyReplicas < ptr.Deref(live.Spec.Replicas, 1) && try(live) != nil:
		return nil
	}
	return err
}

// namesField reports whether an error comes from the validation of an object, not from admission.
func namesField(err error) bool {
	answer, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || answer.Status().Details == nil {
		return false
	}
	return slices.ContainsFunc(answer.Status().Details.Causes, func(c metav1.StatusCause) bool { return c.Field != "" })
}

// tryCreate returns why an object could not be created, by a dry run. Its predecessor still exists, so a quota must
// have room for both.
//
// The API server checks the name last, so a name that is taken hides no other refusal. Warnings, such as from Pod
// Security in the mode warn, refuse nothing.
func tryCreate(ctx context.Context, objects client.Writer, o client.Object) error {
	err := objects.Create(ctx, o, client.DryRunAll, client.FieldOwner(resource.FieldOwner))
	if ExceedsQuota(err) {
		return fmt.Errorf("%w; raise the quota to fit all members at their new size, plus one additional member", err)
	}
	return client.IgnoreAlreadyExists(err)
}
