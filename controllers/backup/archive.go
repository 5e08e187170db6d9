package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/resource"
)

// archivePause is the time between the end of a backup for an archive and the next one, in addition to two of the
// archive's intervals. The leader and the status report the first one by then.
const archivePause = 30 * time.Second

// archiveInterval is the time between two checks of an archive that needs a backup.
const archiveInterval = archivePause / 3

// reconcileArchive takes a backup if the archive of a cluster has none on which it can be replayed.
func (c *Controller) reconcileArchive(ctx context.Context, key client.ObjectKey) (time.Duration, error) {
	cluster, err := c.cluster(ctx, key)
	if err != nil {
		return 0, nil // the cluster's own reconciler reports it
	}
	if !archiveNeedsBackup(cluster) {
		return 0, nil
	}

	backups, err := c.history(ctx, cluster, api.LabelArchive)
	if err != nil {
		return archiveInterval, err
	}
	pause := archivePause + 2*time.Duration(cluster.Spec.Archive.IntervalSeconds)*time.Second
	for _, b := range backups {
		if isUnfinished(b) || changedWithin(b, pause) {
			return archiveInterval, nil
		}
	}

	return archiveInterval, client.IgnoreAlreadyExists(c.Objects.Create(ctx, archiveBackup(cluster, time.Now())))
}

func archiveNeedsBackup(cluster *api.RaftCluster) bool {
	if cluster.Spec.Archive == nil || cluster.Spec.Paused {
		return false
	}
	state := meta.FindStatusCondition(cluster.Status.Conditions, api.ConditionArchiving)
	return state != nil && state.Reason == api.ReasonBackupNeeded && state.ObservedGeneration == cluster.Generation
}

// changedWithin reports whether a condition of a backup has changed recently. The clock may have been set back since.
func changedWithin(b api.RaftBackup, d time.Duration) bool {
	return slices.ContainsFunc(b.Status.Conditions, func(c metav1.Condition) bool {
		return time.Since(c.LastTransitionTime.Time).Abs() < d
	})
}

// archiveBackup returns a RaftBackup to the target of a cluster's archive.
func archiveBackup(cluster *api.RaftCluster, now time.Time) *api.RaftBackup {
	const prefixLength = 33 // of a name with at most 56 characters
	prefix := strings.TrimRight(cluster.Name[:min(len(cluster.Name), prefixLength)], "-")
	return &api.RaftBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       cluster.Namespace,
			Name:            fmt.Sprintf("%s-archive-%s", prefix, now.UTC().Format(nameTime)),
			Labels:          map[string]string{api.LabelArchive: cluster.Name},
			OwnerReferences: []metav1.OwnerReference{resource.Controller(cluster, api.Kind)},
		},
		Spec: api.RaftBackupSpec{
			Cluster:    cluster.Name,
			Target:     cluster.Spec.Archive.Target,
			Recipients: cluster.Spec.Archive.Recipients,
		},
	}
}
