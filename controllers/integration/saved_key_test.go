//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// createSavedKey creates the Secret "saved" with only a private key, and returns the public key that belongs to it.
func (c *cluster) createSavedKey(t *testing.T) api.PublicKey {
	t.Helper()
	private, public, err := pki.NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}

	c.create(t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "saved"},
		Data:       map[string][]byte{"signing.key": private},
	})
	return api.PublicKey(strings.Split(string(public), "\n")[1])
}

// The restore waits for the Secret instead of running without verification. Its Job gets only the public key.
func TestRestoreWithSavedSigningKey(t *testing.T) {
	c := newCluster(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", signingSecretName: saved}}}")
	c.runOperator(t)
	own := c.waitNotReady(t, api.ReasonRestoreFailed, "the Secret saved does not exist").Status.Signing.PublicKey

	saved := c.createSavedKey(t)
	p := c.waitJob(t, "demo-restore")
	checkTrustedKeys(t, p, saved, own)
	for _, v := range p.Spec.Volumes {
		if v.Secret != nil && v.Secret.SecretName == "saved" {
			t.Errorf("the Job mounts the private key as volume %s, want only the public key", v.Name)
		}
	}
}

// Once the in-place restore has begun, it no longer needs the Secret.
func TestRestoreInPlaceWithSavedSigningKey(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	r := c.waitReady(t)

	const request = "clusterID: %q, from: %s, revision: 7, signingSecretName: saved"
	c.patchRestore(t, fmt.Sprintf(request, r.Status.ClusterID, bucketOne))
	c.waitRestorePhase(t, api.PhaseRefused, "the Secret saved does not exist")

	saved := c.createSavedKey(t)
	c.patchRestore(t, "confirm: "+c.waitRestorePhase(t, api.PhasePlanned, ""))
	p := c.waitJob(t, "demo-restore")
	checkTrustedKeys(t, p, saved, r.Status.Signing.PublicKey)

	c.kubectl(t, "delete", "secret", "saved")
	c.endJob(t, p, restoreResult(7))
	c.waitRestorePhase(t, api.PhaseComplete, "")
}
