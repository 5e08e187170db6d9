package resource

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// commandTimeout ends a command Pod whose creator was killed.
const commandTimeout = time.Hour

// BackupCommand is a subcommand of `raftsman backup` that reads or changes a backup location.
type BackupCommand struct {
	// Args begin with the subcommand. They omit the location and the keys.
	Args []string
	// Target is the backup target, without the cluster's directory.
	Target     *api.Location
	PublicKeys []api.PublicKey
	// SkipsKeys is set for a command that reads no signed object.
	SkipsKeys bool
}

// CommandPod returns a Pod that runs the command once, with the settings and the credentials of a backup Job. The
// kubectl plugin creates it, so that the credentials stay in Kubernetes. It is not a Job, so that its creator gets the
// error if a quota or a policy rejects it.
func CommandPod(c *api.RaftCluster, d Defaults, command BackupCommand) *corev1.Pod {
	args := append([]string{"backup"}, command.Args...)
	template := backupTemplate(c, d, api.RaftBackupSpec{}, args...)
	addArgs(&template.Spec, "--from="+mountTarget(&template.Spec, c, d, command.Target))
	if !command.SkipsKeys {
		addPublicKeys(&template, command.PublicKeys)
	}

	p := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	p.Namespace = c.Namespace
	p.GenerateName = c.Name + "-backup-" + command.Args[0] + "-"
	p.OwnerReferences = []metav1.OwnerReference{Controller(c, api.Kind)}
	p.Spec.ActiveDeadlineSeconds = new(int64(commandTimeout.Seconds()))
	return p
}
