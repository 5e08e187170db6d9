package observe

import (
	"context"
	"encoding/json"
	"fmt"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/controllers/cluster/plan"
)

// VolumeSize returns the volume size in a StatefulSet's template; zero if it has no volume claim template.
func VolumeSize(set *appsv1.StatefulSet) resource.Quantity {
	if len(set.Spec.VolumeClaimTemplates) == 0 {
		return resource.Quantity{}
	}
	return RequestedSize(&set.Spec.VolumeClaimTemplates[0])
}

// RequestedSize returns the size that a claim requests.
func RequestedSize(claim *corev1.PersistentVolumeClaim) resource.Quantity {
	return claim.Spec.Resources.Requests[corev1.ResourceStorage]
}

// ExpansionPatch returns the patch that raises the requested size of a claim. It fails for another claim of the same
// name.
func ExpansionPatch(claim *corev1.PersistentVolumeClaim, size resource.Quantity) client.Patch {
	patch := fmt.Sprintf(
		`{"metadata":{"uid":%q,"resourceVersion":%q},"spec":{"resources":{"requests":{"storage":%q}}}}`,
		claim.UID, claim.ResourceVersion, size.String())
	return client.RawPatch(types.MergePatchType, json.RawMessage(patch))
}

// volumeSizes records the size of a claim and, if a larger one is desired, whether the API server accepts it. A dry
// run finds this out: the API server checks StorageClasses, quotas and policies, which the operator itself need not
// be allowed to read.
func (o Observer) volumeSizes(ctx context.Context, s *Observation, c *corev1.PersistentVolumeClaim, claim *plan.Claim) {
	claim.Size, claim.Capacity = RequestedSize(c), c.Status.Capacity[corev1.ResourceStorage]
	claim.Bound = c.Status.Phase == corev1.ClaimBound
	for _, cond := range c.Status.Conditions {
		if cond.Type == corev1.PersistentVolumeClaimFileSystemResizePending && cond.Status == corev1.ConditionTrue {
			claim.FileSystemResizePending = true
		}
	}

	if !s.Seen.Enlarges(s.Want, *claim) {
		return
	}
	err := o.DryRun.Patch(ctx, c.DeepCopy(), ExpansionPatch(c, s.Want.Storage))
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
		claim.Refusal = err.Error()
	}
}
