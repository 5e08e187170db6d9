package resource

import (
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// UpgradeBackupLabel returns the label of the RaftBackups that lead back to the cluster's current cluster version. It
// includes the cluster ID, because a backup from before a restore or a recovery has other data.
func UpgradeBackupLabel(c *api.RaftCluster) map[string]string {
	return map[string]string{api.LabelUpgradeOf: c.Status.ClusterID + "-" + c.Status.ClusterVersion}
}

// UpgradeBackup returns the RaftBackup that is taken before an upgrade. generation is the generation of the members'
// StatefulSet. The name contains the time, because a stored backup outlasts its RaftBackup and keeps the name taken.
func UpgradeBackup(c *api.RaftCluster, generation int64, timeout time.Duration, now time.Time) *api.RaftBackup {
	own := map[string]string{api.AnnotationStatefulSetGeneration: strconv.FormatInt(generation, 10)}
	return &api.RaftBackup{
		ObjectMeta: metav1.ObjectMeta{
			Name:        c.Name + "-before-upgrade-" + now.UTC().Format("20060102-150405"),
			Namespace:   c.Namespace,
			Labels:      merged(c.Spec.CommonMetadata.Labels, UpgradeBackupLabel(c)),
			Annotations: annotations(c, own),
			// The RaftCluster is not the controller, because only a scheduled backup has one.
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: api.GroupVersion().String(),
				Kind:       api.Kind,
				Name:       c.Name,
				UID:        c.UID,
			}},
		},
		Spec: api.RaftBackupSpec{
			ClusterName: c.Name,
			Timeout:     api.Duration(min(timeout, maxBackupTimeout).String()),
		},
	}
}

// maxBackupTimeout is the longest timeout that the CRD of a RaftBackup accepts.
const maxBackupTimeout = 720 * time.Hour
