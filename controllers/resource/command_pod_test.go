package resource

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// Only a command that restores gets the private key, and reserves disk space.
func TestCommandPodForATestRestore(t *testing.T) {
	for _, verifies := range []bool{false, true} {
		pod := CommandPod(&api.RaftCluster{}, Defaults{}, BackupCommand{
			Args:   []string{"verify"},
			Target: &api.Location{S3: &api.S3Location{Bucket: "backups"}},
			Backup: api.RaftBackupSpec{Verify: verifies, Encryption: &api.EncryptionSpec{IdentitySecretName: "key"}},
		})

		container := pod.Spec.Containers[0]
		hasKey := strings.Contains(strings.Join(container.Args, " "), "--identity=")
		_, hasStorage := container.Resources.Requests[corev1.ResourceEphemeralStorage]
		if hasKey != verifies || hasStorage != verifies {
			t.Errorf("with Verify = %t: has the key = %t, has storage = %t", verifies, hasKey, hasStorage)
		}
	}
}
