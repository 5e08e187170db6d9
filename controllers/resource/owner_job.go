package resource

import (
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

const (
	// ownerJobTimeout ends a Job whose Pod cannot start. ownerJobLifetime is how long a finished Job stays, which is
	// also the pause before the operator tries again.
	ownerJobTimeout  = 5 * time.Minute
	ownerJobLifetime = time.Minute
)

// OwnerJobName returns the name of the Job that records the cluster's state in its backup location.
func OwnerJobName(c *api.RaftCluster) string { return c.Name + "-owner" }

// OwnerJob returns the Job that records the state in c's backup location, provided that c owns it. c.Spec.Backup must
// be set. The Job deletes itself.
func OwnerJob(c *api.RaftCluster, d Defaults, state string) *batchv1.Job {
	template := backupTemplate(c, d, api.RaftBackupSpec{},
		"backup", "owner", "--cluster-id="+c.Status.ClusterID, "--state="+state)
	addArgs(&template.Spec, "--from="+mountTarget(&template.Spec, c, d, &c.Spec.Backup.Target))
	if ids := c.Status.AbandonedClusterIDs; len(ids) > 0 {
		addArgs(&template.Spec, abandonedFlag+strings.Join(ids, ","))
	}

	j := job(c, OwnerJobName(c), template)
	j.Spec.ActiveDeadlineSeconds = new(int64(ownerJobTimeout.Seconds()))
	j.Spec.TTLSecondsAfterFinished = new(int32(ownerJobLifetime.Seconds()))
	return j
}

// OwnerJobAfterDeletion is like OwnerJob for a RaftCluster that no longer exists. The Job has a name of its own,
// because the RaftCluster may be created again at once.
func OwnerJobAfterDeletion(c *api.RaftCluster, d Defaults, state string) *batchv1.Job {
	j := OwnerJob(c, d, state)
	j.GenerateName = j.Name + "-"
	j.Name = ""
	j.OwnerReferences = nil

	// The operator's ServiceAccount was deleted with the RaftCluster. If the location needs that identity, the Job can
	// only run once the RaftCluster is back. Otherwise, the Pod needs nothing of it but the pull secrets.
	pod := &j.Spec.Template.Spec
	if c.Spec.ServiceAccountName != "" || needsPodIdentity(&c.Spec.Backup.Target) {
		return j
	}
	pod.ServiceAccountName = ""
	if len(pod.ImagePullSecrets) == 0 {
		for _, name := range d.PullSecrets {
			pod.ImagePullSecrets = append(pod.ImagePullSecrets, corev1.LocalObjectReference{Name: name})
		}
	}
	return j
}

func needsPodIdentity(l *api.Location) bool {
	return (l.S3 != nil && l.S3.CredentialsSecretName == "") || (l.Azure != nil && l.Azure.CredentialsSecretName == "")
}
