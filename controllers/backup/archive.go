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

// archivePause is the time between the end of a backup for an archive and the next one, in addition to two of the archive's intervals.
// The leader and the status report the first one by then.
const archivePause = 30 * time.Second

// reconcileArchive takes a backup if the archive of a cluster has none on which it can be replayed.
func (c *Controller) reconcileArchive(ctx context.Context, key client.ObjectKey) (time.Duration, error) {
	cluster, err := c.cluster(ctx, key)
	if err != nil {
		return 0, nil // the cluster's own reconciler reports it
	}
	archive, state := cluster.Spec.Archive, meta.FindStatusCondition(cluster.Status.Conditions, api.ConditionArchiving)
	if archive == nil || state == nil || state.Reason != api.ReasonBackupNeeded || state.ObservedGeneration != cluster.Generation || cluster.Spec.Paused {
		return 0, nil
	}
	backups, err := c.history(ctx, cluster, api.LabelArchive)
	pause := archivePause + 2*time.Duration(archive.IntervalSeconds)*time.Second
	recent := func(b api.RaftBackup) bool {
		return isUnfinished(b) || slices.ContainsFunc(b.Status.Conditions, func(c metav1.Condition) bool { return time.Since(c.LastTransitionTime.Time).Abs() < pause })
	}
	if err != nil || slices.ContainsFunc(backups, recent) {
		return archivePause / 3, err
	}
	const prefixLength = 33 // of a name with at most 56 characters
	b := &api.RaftBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: key.Namespace, Name: fmt.Sprintf("%s-archive-%s", strings.TrimRight(key.Name[:min(len(key.Name), prefixLength)], "-"), time.Now().UTC().Format(nameTime)),
			Labels: map[string]string{api.LabelArchive: key.Name}, OwnerReferences: []metav1.OwnerReference{resource.Controller(cluster, api.Kind)},
		},
		Spec: api.RaftBackupSpec{Cluster: key.Name, Target: archive.Target, Recipients: archive.Recipients},
	}
	return archivePause / 3, client.IgnoreAlreadyExists(c.Objects.Create(ctx, b))
}
