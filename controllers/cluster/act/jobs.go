package act

import (
	"context"
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// runJob creates the Job for a restore or a recovery. The Job modifies a member's volume, so runJob first confirms with
// the API server that no member is running or about to start.
func (a Actor) runJob(ctx context.Context, c *api.RaftCluster, step model.RunJob) error {
	if err := c.Spec.CheckJobTemplates(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := a.checkUnused(ctx, c, model.Claim{Name: resource.ClaimName(step.Member), Pod: step.Member}); err != nil {
		return err
	}
	pods, err := a.livePods(ctx, c)
	if err != nil {
		return err
	}
	isMember := func(p corev1.Pod) bool { return model.Spec{Name: c.Name}.Ordinal(p.Name) >= 0 }
	if slices.ContainsFunc(pods, isMember) {
		return fmt.Errorf("%w: the Pod of a member still exists", ErrChanged)
	}

	// The Job builders read the image from the spec, but the planner may have chosen another image.
	c = c.DeepCopy()
	c.Spec.Image = step.Image
	var job *batchv1.Job
	if step.Restore != nil {
		job = resource.RestoreJob(c, a.Defaults, step.Member, step.Restore)
	} else {
		job = resource.RecoveryJob(c, a.Defaults)
	}
	job.Annotations[api.AnnotationChecksum] = step.Key

	err = a.Objects.Create(ctx, job, client.FieldOwner(resource.FieldOwner))
	if apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("%w: Job %s exists", ErrChanged, job.Name)
	}
	return wrapRejected("create Job "+job.Name, err)
}

// DeleteJob deletes the observed Job j with foreground deletion, so that the Job disappears only after its Pods. A
// missing Job is not an error. The error matches ErrChanged if the Job was recreated.
func DeleteJob(ctx context.Context, objects client.Writer, namespace string, j model.Job) error {
	job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: j.Name}}
	err := objects.Delete(ctx, job, client.Preconditions{UID: new(types.UID(j.UID))},
		client.PropagationPolicy(metav1.DeletePropagationForeground))
	return wrapChanged("delete Job "+j.Name, client.IgnoreNotFound(err))
}

// SuspendJob suspends the observed Job j, unless it is already suspended. The error matches ErrChanged if the Job is
// missing.
func SuspendJob(ctx context.Context, objects client.Writer, namespace string, j model.Job) error {
	if j.Suspended {
		return nil
	}

	job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: j.Name}}
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q},"spec":{"suspend":true}}`, j.UID)
	err := objects.Patch(ctx, job, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(resource.FieldOwner))
	return wrapChanged("suspend Job "+j.Name, err)
}

// maxAbandoned is the maximum number of abandoned cluster IDs in the status and in the Pod template. A cluster ID is
// abandoned when a recovery or an in-place restore replaces it. Members of older abandoned clusters are still rejected
// by their peers.
const maxAbandoned = 8

// patchJobs records the progress of a restore or a recovery in s. A nil field of p changes nothing, and an empty phase
// removes that part of the status.
//
// A recovery and an in-place restore give the cluster a new ID, so that members with the old data cannot join it. For a
// recovery:
//
//	phase that is entered   effect
//	Stopping                the new ID is generated and stored, so that the Job can write it to the volume
//	Starting                the Job has succeeded, and the new ID becomes the cluster ID
//
// The cluster ID thus changes in the same status write that records the end of the Job.
func (a Actor) patchJobs(s *api.RaftClusterStatus, p model.PatchStatus) {
	if p.AbandonedClusters != nil {
		s.AbandonedClusterIDs = p.AbandonedClusters
	}
	if p.Restore != nil {
		s.Restore = p.Restore.DeepCopy()
		if s.Restore.Phase == "" {
			s.Restore = nil
		}
	}
	if p.InPlace != nil {
		s.RestoreInPlace = p.InPlace.DeepCopy()
		// Clusters returns the new ID in the phase Starting, the old ID in the phase Canceling, and otherwise "".
		if current, abandoned := p.InPlace.Clusters(); current != "" {
			switchCluster(s, current, abandoned)
		}
	}
	if p.Recovery == nil {
		return
	}

	s.Recovery = p.Recovery.DeepCopy()
	switch s.Recovery.Phase {
	case "":
		s.Recovery = nil
	case api.PhaseStopping:
		s.Recovery.NewClusterID = a.NewClusterID()
	case api.PhaseStarting:
		switchCluster(s, s.Recovery.NewClusterID, s.ClusterID)
	}
}

// switchCluster sets the cluster ID in s to current, adds abandoned to the abandoned cluster IDs, and clears the status
// of the previous cluster. current may itself be on that list, if a canceled restore returns to the old cluster.
func switchCluster(s *api.RaftClusterStatus, current, abandoned string) {
	all := slices.DeleteFunc(s.AbandonedClusterIDs, func(id string) bool { return id == current || id == abandoned })
	all = append(all, abandoned)

	s.AbandonedClusterIDs = all[max(len(all)-maxAbandoned, 0):]
	s.ClusterID = current
	s.Members = nil
	s.Archive = nil
}
