package observe

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// upgradeBackup reads the backup that was taken before an upgrade, if the cluster has a backup target.
func (o Observer) upgradeBackup(ctx context.Context, s *Observation) (err error) {
	if s.Want.HasBackupTarget {
		s.Seen.UpgradeBackup, err = UpgradeBackup(ctx, o.Objects, s.Cluster)
	}
	return err
}

// UpgradeBackup returns the newest RaftBackup that was created for an upgrade from the cluster version in the status of
// c, or nil if there is none. Any error comes from the API server.
func UpgradeBackup(ctx context.Context, from client.Reader, c *api.RaftCluster) (*model.UpgradeBackup, error) {
	list := &api.RaftBackupList{}
	err := from.List(ctx, list, client.InNamespace(c.Namespace), client.MatchingLabels(resource.UpgradeBackupLabel(c)))
	if err != nil {
		return nil, fmt.Errorf("list RaftBackups of RaftCluster %s: %w", client.ObjectKeyFromObject(c), err)
	}
	if len(list.Items) == 0 {
		return nil, nil
	}

	// The names end with the time of the creation.
	newest := slices.MaxFunc(list.Items, func(a, b api.RaftBackup) int { return cmp.Compare(a.Name, b.Name) })
	seen := &model.UpgradeBackup{Name: newest.Name}
	// An invalid annotation yields 0, which is no StatefulSet's generation.
	seen.Generation, _ = strconv.ParseInt(newest.Annotations[api.AnnotationStatefulSetGeneration], 10, 64)

	conditions := newest.Status.Conditions
	state := meta.FindStatusCondition(conditions, api.BackupComplete)
	if state == nil {
		return seen, nil
	}
	seen.Message = Truncate(state.Message, maxQuote)
	seen.Complete = meta.IsStatusConditionTrue(conditions, api.BackupComplete)
	seen.Failed = meta.IsStatusConditionTrue(conditions, api.BackupFailed)

	if seen.Failed {
		state = meta.FindStatusCondition(conditions, api.BackupFailed)
	}
	if seen.Complete || seen.Failed {
		seen.EndedFor = time.Since(state.LastTransitionTime.Time)
	}
	return seen, nil
}
