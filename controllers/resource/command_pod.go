package resource

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// These limits end a command Pod whose creator was killed. A test restore gets the default timeout of a RaftBackup.
const (
	commandTimeout     = time.Hour
	testRestoreTimeout = 12 * time.Hour
)

// BackupCommand is a subcommand of `raftsman backup` that reads or changes a backup location.
type BackupCommand struct {
	// Args begin with the subcommand. They omit the location and the keys.
	Args []string
	// Target is the backup target, without the cluster's directory.
	Target     *api.Location
	PublicKeys []api.PublicKey
	// SkipsKeys is set for a command that reads no signed object.
	SkipsKeys bool
	// Backup holds the settings of a backup Job. If its field Verify is set, the Pod gets the memory, the storage and
	// the private key for a test restore.
	Backup api.RaftBackupSpec
}

// CommandPod returns a Pod that runs the command once, with the settings and the credentials of a backup Job. The
// kubectl plugin creates it, so that the credentials stay in Kubernetes. It is not a Job, so that its creator gets the
// error if a quota or a policy rejects it.
func CommandPod(c *api.RaftCluster, d Defaults, command BackupCommand) *corev1.Pod {
	args := append([]string{"backup"}, command.Args...)
	template := backupTemplate(c, d, command.Backup, args...)
	addArgs(&template.Spec, "--from="+mountTarget(&template.Spec, c, d, command.Target))
	if !command.SkipsKeys {
		addPublicKeys(&template, command.PublicKeys)
	}

	timeout := commandTimeout
	if b := command.Backup; b.Verify {
		addVerifyStorage(&template.Spec, c, b.VerifyStorage)
		addIdentity(&template.Spec, b.Encryption.Identity())
		timeout = testRestoreTimeout
	}

	p := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	p.Namespace = c.Namespace
	p.GenerateName = c.Name + "-backup-" + command.Args[0] + "-"
	p.OwnerReferences = []metav1.OwnerReference{Controller(c, api.Kind)}
	p.Spec.ActiveDeadlineSeconds = new(int64(timeout.Seconds()))
	return p
}
