package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/act"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/resource"
)

// This file runs the Jobs that record a cluster's state in its backup location (see plan/owner.go).

// recordOwner runs the Job for the state that must be recorded now, if any, and describes it in s.Seen.
func (r *Reconciler) recordOwner(ctx context.Context, s *observe.Observation) {
	record := &s.Seen.OwnerRecord
	record.State = plan.OwnerStateToRecord(s.Cluster, s.Want, s.Seen)
	if record.State == "" {
		return
	}

	var err error
	if record.Job, err = r.runOwnerJob(ctx, s.Cluster, record.State); err != nil {
		record.Problem = err.Error()
	}
}

// runOwnerJob returns the Job for the state. If it does not exist, runOwnerJob returns nil, and creates it or makes
// room for it.
func (r *Reconciler) runOwnerJob(ctx context.Context, c *api.RaftCluster, state string) (*model.Job, error) {
	// Waking up changes the generation, so the Job of an earlier hibernation has another key.
	key := fmt.Sprint(state, "-", c.Generation)
	j, err := observe.Job(ctx, r.Observer.Live, c, resource.OwnerJobName(c))
	switch {
	case err != nil:
		return nil, err
	case j == nil:
		job := resource.OwnerJob(c, r.Actor.Defaults, state)
		job.Annotations[api.AnnotationChecksum] = key
		return nil, r.Actor.Objects.Create(ctx, job, client.FieldOwner(resource.FieldOwner))
	case j.Foreign || (j.Key == key && !j.Terminating):
		return j, nil
	}
	return nil, act.DeleteJob(ctx, r.Actor.Objects, c.Namespace, *j)
}

// deletionTimeout is how long the Pods of a deleted RaftCluster may remain. After that they count as orphaned, and the
// cluster as running.
const deletionTimeout = 10 * time.Minute

// lastSeen is the last observation of a RaftCluster that may own a backup location.
type lastSeen struct {
	cluster *api.RaftCluster
	pods    []model.Pod
	// deleted is when the operator noticed the deletion, or zero.
	deleted time.Time
}

// deletions remembers what the operator needs in order to record that a deleted cluster has stopped for good. A
// finalizer would be more reliable, but would block the deletion while the operator is down. If the record is missed,
// the owner merely counts as silent.
type deletions struct {
	mu sync.Mutex
	// byName can hold a deleted RaftCluster together with its successor.
	byName map[types.NamespacedName][]lastSeen
}

// update replaces the observation of the live RaftCluster with the given name. live is nil if there is none. It returns
// the deleted RaftClusters of that name.
func (d *deletions) update(name types.NamespacedName, live *observe.Observation) []lastSeen {
	d.mu.Lock()
	defer d.mu.Unlock()

	var deleted []lastSeen
	for _, seen := range d.byName[name] {
		// A RaftCluster that was created again on the old volumes is the same cluster.
		continues := live != nil &&
			(live.Cluster.UID == seen.cluster.UID || live.Cluster.Status.ClusterID == seen.cluster.Status.ClusterID)
		if seen.deleted.IsZero() {
			seen.deleted = time.Now()
		}
		if !continues && time.Since(seen.deleted) < deletionTimeout {
			deleted = append(deleted, seen)
		}
	}

	all := slices.Clone(deleted)
	if live != nil && mayOwnLocation(live.Cluster) {
		all = append(all, lastSeen{cluster: live.Cluster.DeepCopy(), pods: live.Seen.Pods})
	}
	d.setLocked(name, all)
	return deleted
}

func (d *deletions) forget(c *api.RaftCluster) {
	d.mu.Lock()
	defer d.mu.Unlock()

	name := client.ObjectKeyFromObject(c)
	d.setLocked(name, slices.DeleteFunc(d.byName[name], func(seen lastSeen) bool { return seen.cluster.UID == c.UID }))
}

func (d *deletions) setLocked(name types.NamespacedName, all []lastSeen) {
	if d.byName == nil {
		d.byName = map[types.NamespacedName][]lastSeen{}
	}
	d.byName[name] = all
	if len(all) == 0 {
		delete(d.byName, name)
	}
}

func mayOwnLocation(c *api.RaftCluster) bool {
	isRefused := c.Status.Restore != nil && c.Status.Restore.TargetInUse
	isReplaced := meta.IsStatusConditionFalse(c.Status.Conditions, api.ConditionOwnsBackupLocation)
	return plan.CanRecordOwner(c) && !isRefused && !isReplaced
}

// recordDeletions starts a Job for each deleted RaftCluster of the given name whose members have stopped. live is the
// RaftCluster that has the name now, or nil. The result is true if recordDeletions must be called again.
func (r *Reconciler) recordDeletions(
	ctx context.Context, name types.NamespacedName, live *observe.Observation,
) (isWaiting bool) {
	for _, seen := range r.deletions.update(name, live) {
		mayExist := func(old model.Pod) bool {
			p := &corev1.Pod{}
			err := r.Observer.Objects.Get(ctx, types.NamespacedName{Namespace: name.Namespace, Name: old.Name}, p)
			return !apierrors.IsNotFound(err) && (err != nil || string(p.UID) == old.UID)
		}
		if slices.ContainsFunc(seen.pods, mayExist) {
			isWaiting = true
			continue
		}

		r.deletions.forget(seen.cluster)
		job := resource.OwnerJobAfterDeletion(seen.cluster, r.Actor.Defaults, model.OwnerStopped)
		err := r.Actor.Objects.Create(ctx, job, client.FieldOwner(resource.FieldOwner))
		isNamespaceDeleted := apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) ||
			apierrors.IsNotFound(err)
		if err != nil && !isNamespaceDeleted {
			logr.FromContextOrDiscard(ctx).Error(err,
				"cannot record in the backup location that the cluster was deleted")
		}
	}
	return isWaiting
}
