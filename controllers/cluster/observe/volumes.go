package observe

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// quotaExceeded appears in the message of every rejection by a ResourceQuota. The API server has no dedicated status
// reason for these rejections.
const quotaExceeded = "exceeded quota: "

// ExceedsQuota reports whether err is a rejection by a ResourceQuota.
func ExceedsQuota(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), quotaExceeded)
}

// VolumeSize returns the size in the volume claim template of set, or zero if set has no such template.
func VolumeSize(set *appsv1.StatefulSet) quantity.Quantity {
	if len(set.Spec.VolumeClaimTemplates) == 0 {
		return quantity.Quantity{}
	}
	return RequestedSize(&set.Spec.VolumeClaimTemplates[0])
}

// RequestedSize returns the storage size that claim requests.
func RequestedSize(claim *corev1.PersistentVolumeClaim) quantity.Quantity {
	return claim.Spec.Resources.Requests[corev1.ResourceStorage]
}

// ExpansionPatch returns a patch that raises the requested size of claim. The patch fails if the claim has been changed
// or recreated since it was read.
func ExpansionPatch(claim *corev1.PersistentVolumeClaim, size quantity.Quantity) client.Patch {
	patch := fmt.Sprintf(
		`{"metadata":{"uid":%q,"resourceVersion":%q},"spec":{"resources":{"requests":{"storage":%q}}}}`,
		claim.UID, claim.ResourceVersion, size.String())
	return client.RawPatch(types.MergePatchType, json.RawMessage(patch))
}

// IsEmpty reports whether claim cannot contain data: it is not bound, and specifies neither a volume nor a data source.
func IsEmpty(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Status.Phase == corev1.ClaimPending && claim.Spec.VolumeName == "" && !hasSource(claim)
}

// isForeign reports whether the Pod's claim may hold the data of another program. For example, the Helm chart of an
// etcd cluster with the same name leaves such claims behind. A member does not start on a volume with another program's
// files, so a member that responds proves that the claim is not foreign.
func (s *Observation) isForeign(claim *corev1.PersistentVolumeClaim, pod string) bool {
	marked := claim.Labels[api.LabelCluster] != "" || claim.Annotations[api.AnnotationClaim] != ""
	accepted := slices.ContainsFunc(s.Seen.Pods, func(p model.Pod) bool { return p.Name == pod && p.Report != nil })
	return !marked && !accepted && !IsEmpty(claim)
}

// wasCreatedEmpty reports whether claim was created without a data source after the cluster was initialized.
func wasCreatedEmpty(c *api.RaftCluster, claim *corev1.PersistentVolumeClaim) bool {
	initialized := meta.FindStatusCondition(c.Status.Conditions, api.ConditionInitialized)
	if initialized == nil || initialized.Status != metav1.ConditionTrue {
		return false
	}
	return claim.CreationTimestamp.After(initialized.LastTransitionTime.Time) && !hasSource(claim)
}

// hasSource reports whether claim asks for existing data, or was copied from another claim's manifest. The operator
// annotates each claim with the claim's own UID, so a different UID there reveals a copy.
func hasSource(claim *corev1.PersistentVolumeClaim) bool {
	original, annotated := claim.Annotations[api.AnnotationClaim]
	copied := annotated && original != string(claim.UID)
	return copied || claim.Spec.Selector != nil || claim.Spec.DataSource != nil || claim.Spec.DataSourceRef != nil
}

// addSizes copies the requested size and the volume state of c into claim.
func addSizes(claim *model.Claim, c *corev1.PersistentVolumeClaim) {
	claim.Size, claim.Capacity = RequestedSize(c), c.Status.Capacity[corev1.ResourceStorage]
	claim.Bound = c.Status.Phase == corev1.ClaimBound
	claim.Static = claim.Bound && c.Annotations[annotationProvisioner] == ""
	for _, cond := range c.Status.Conditions {
		if cond.Type == corev1.PersistentVolumeClaimFileSystemResizePending && cond.Status == corev1.ConditionTrue {
			claim.FileSystemResizePending = true
		}
	}
}

// expansionFailure returns why the storage driver has failed to expand c, or the zero value if it has not failed.
func (o Observer) expansionFailure(ctx context.Context, c *corev1.PersistentVolumeClaim) model.ExpansionFailure {
	size := RequestedSize(c)
	if c.Status.Phase != corev1.ClaimBound || c.Status.Capacity.Storage().Cmp(size) >= 0 {
		return model.ExpansionFailure{}
	}

	// After a user has lowered the request, the status describes the previous size until the driver notices the change.
	if tried, known := c.Status.AllocatedResources[corev1.ResourceStorage]; known && tried.Cmp(size) > 0 {
		return model.ExpansionFailure{}
	}

	state := c.Status.AllocatedResourceStatuses[corev1.ResourceStorage]
	failure := model.ExpansionFailure{
		Infeasible: state == corev1.PersistentVolumeClaimControllerResizeInfeasible ||
			state == corev1.PersistentVolumeClaimNodeResizeInfeasible,
	}
	for _, cond := range c.Status.Conditions {
		isError := cond.Type == corev1.PersistentVolumeClaimControllerResizeError ||
			cond.Type == corev1.PersistentVolumeClaimNodeResizeError
		if isError && cond.Status == corev1.ConditionTrue {
			failure.Error = Truncate(cond.Message, maxQuote)
			return failure
		}
	}

	// Before Kubernetes 1.32, and with an older resizer, only an event has the error. Every attempt begins with a
	// normal event, so consider only the events that end an attempt.
	outcomes := []string{"VolumeResizeFailed", "VolumeResizeSuccessful", "FileSystemResizeRequired"}
	events := slices.DeleteFunc(listEvents(ctx, o.Live, c.Namespace, string(c.UID)), func(e corev1.Event) bool {
		return !slices.Contains(outcomes, e.Reason)
	})
	failure.Error = lastWarning(events)
	return failure
}

// volumeAttributes returns the VolumeAttributesClass state of c, which is a claim or a claim template.
func volumeAttributes(c *corev1.PersistentVolumeClaim) model.VolumeAttributes {
	a := model.VolumeAttributes{
		Requested: ptr.Deref(c.Spec.VolumeAttributesClassName, ""),
		Current:   ptr.Deref(c.Status.CurrentVolumeAttributesClassName, ""),
		Initial:   c.Annotations[api.AnnotationRequestedAttributesClass],
	}

	// Ignore a status that refers to a different class. After a wrong class name is corrected, the status still
	// describes the wrong class until the storage driver notices the change.
	status := c.Status.ModifyVolumeStatus
	if status == nil || status.TargetVolumeAttributesClassName != a.Requested {
		return a
	}

	a.Status = string(status.Status)
	a.Infeasible = status.Status == corev1.PersistentVolumeClaimModifyVolumeInfeasible
	for _, cond := range c.Status.Conditions {
		if cond.Type == corev1.PersistentVolumeClaimVolumeModifyVolumeError {
			a.Error = Truncate(cond.Message, maxQuote)
		}
	}
	return a
}

// tryExpansion records, for each claim that needs to grow, whether the API server would accept the larger size. It uses
// a dry run, so that the API server checks StorageClasses, quotas and policies, and the operator needs no permission to
// read them.
//
// An expansion cannot be undone, and a quota may have room for each claim separately but not for all of them. One more
// dry run therefore requests the combined growth of all claims on a single claim. For example, for three claims that
// grow from 8 to 10 GiB, it requests 10 + 2 + 2 GiB for the first claim.
func (o Observer) tryExpansion(ctx context.Context, s *Observation) {
	try := func(claim model.Claim, size quantity.Quantity) string {
		c := s.claims[claim.Pod]
		err := o.DryRun.Patch(ctx, c.DeepCopy(), ExpansionPatch(c, size))
		if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
			return err.Error()
		}
		return ""
	}

	var accepted []*model.Claim
	for i := range s.Seen.Claims {
		claim := &s.Seen.Claims[i]
		if !s.Seen.Enlarges(s.Want, *claim) {
			continue
		}

		claim.Refusal = try(*claim, s.Want.Storage)
		claim.RefusedByQuota = strings.Contains(claim.Refusal, quotaExceeded)
		if claim.Refusal == "" {
			accepted = append(accepted, claim)
		}
	}
	if len(accepted) < 2 {
		return
	}

	first, together := accepted[0], s.Want.Storage.DeepCopy()
	for _, claim := range accepted[1:] {
		together.Add(s.Want.Storage)
		together.Sub(claim.Size)
	}
	if refusal := try(*first, together); strings.Contains(refusal, quotaExceeded) {
		first.Refusal = refusal
		first.RefusedByQuota = true
	}
}

// classProblem explains why a pending StorageClass change must not proceed. It returns "" if the change may proceed.
func (o Observer) classProblem(ctx context.Context, s *Observation) string {
	if s.set == nil || !s.Seen.ChangesClass(s.Want) {
		return ""
	}
	if missing := o.missingClass(ctx, s.Want.Class); missing != "" {
		return missing
	}
	return o.retentionProblem(ctx, s)
}

// retentionProblem returns a message if a change of the StorageClass would destroy volumes that the spec retains, and
// "" otherwise. A volume survives the deletion of its claim if its reclaim policy is Retain. The operator does not set
// that policy itself, because the permission to change PersistentVolumes would give it access to every node's files.
func (o Observer) retentionProblem(ctx context.Context, s *Observation) string {
	var endangered []string
	for _, c := range s.Seen.ClaimsToRetain(s.Want) {
		volume := &corev1.PersistentVolume{}
		name := s.claims[c.Pod].Spec.VolumeName
		isKnown := o.Nodes != nil && name != "" && o.Nodes.read(ctx, name, volume) == nil
		if !isKnown || volume.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimRetain {
			endangered = append(endangered, c.Name)
		}
	}
	if len(endangered) == 0 {
		return ""
	}

	remedy := "to keep their volumes, set persistentVolumeReclaimPolicy to Retain in their PersistentVolumes; " +
		"to discard them, set whenScaled to Delete"
	if o.Nodes == nil {
		remedy = "the operator may not read PersistentVolumes, so set their persistentVolumeReclaimPolicy to Retain " +
			"if you want to keep them, and then set whenScaled to Delete"
	}
	return fmt.Sprintf("the change would delete the claims %s, but storage.retention.whenScaled is Retain: %s",
		strings.Join(endangered, ", "), remedy)
}

// missingClass returns a message if the named StorageClass does not exist or cannot be read, and "" otherwise. An
// operator without permissions outside its namespaces cannot check this, and assumes that the class exists.
func (o Observer) missingClass(ctx context.Context, name string) string {
	if name == "" || o.Nodes == nil { // Nodes is nil if the operator may not read cluster-scoped objects
		return ""
	}

	err := o.Live.Get(ctx, client.ObjectKey{Name: name}, &storagev1.StorageClass{})
	switch {
	case apierrors.IsNotFound(err):
		return fmt.Sprintf("StorageClass %s does not exist: create it, or correct storage.storageClassName", name)
	case err != nil:
		return fmt.Sprintf("cannot read StorageClass %s: %v", name, err)
	}
	return ""
}
