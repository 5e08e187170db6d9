//go:build integration

package integration

import (
	"bytes"
	"slices"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
)

// The operator signs backups with a key in a Secret, and a restore accepts only backups that a trusted key has signed.

const signingSecret = "demo-backup-signing"

// checkTrustedKeys checks the public keys that the restore Job's Pod p trusts.
func checkTrustedKeys(t *testing.T, p *corev1.Pod, want ...api.PublicKey) {
	t.Helper()
	keys, _ := pki.ParsePublicKeys([]byte(p.Annotations[api.AnnotationTrustedKeys])) // an error leaves no keys

	// An api.PublicKey is the base64 line between the PEM header and footer. The Job has the --public-key flag exactly
	// if it trusts any key.
	var got []api.PublicKey
	for _, key := range keys {
		got = append(got, api.PublicKey(bytes.Split(pki.EncodePublicKey(key), []byte("\n"))[1]))
	}
	if !slices.Equal(got, want) || (argument(p, "--public-key") != "") != (len(want) > 0) {
		t.Errorf("Pod %s trusts %q in the file %q, want %q", p.Name, got, argument(p, "--public-key"), want)
	}
}

// A later RaftCluster with the same name has the same signing key, and its restore trusts this key in addition to the
// keys in its spec. A lost key is replaced, with a warning.
func TestSigningKeyOutlivesCluster(t *testing.T) {
	const older = "MCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	c := newCluster(t, "{replicas: 1, storage: {retention: {whenDeleted: Delete}}}")
	c.runOperator(t)
	key := c.waitReady(t).Status.Signing.PublicKey

	c.delete(t)
	c.waitGone(t, "demo-member", &corev1.Secret{})
	c.waitGone(t, "data-demo-0", &corev1.PersistentVolumeClaim{})
	c.setSpec(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", publicKeys: ["+older+"]}}}")
	checkTrustedKeys(t, c.waitJob(t, "demo-restore"), older, key)

	c.kubectl(t, "delete", "secret", signingSecret)
	c.waitEventMessage(t, api.EventSigningKeyChanged, string(key))
}

// A restore from the cluster's own target trusts only the key of the earlier cluster. It must not trust a key that was
// created for an unfinished restore, because that key has signed nothing and would reject all backups.
func TestAutomaticRestoreUsesSurvivingKey(t *testing.T) {
	const plain = "replicas: 1, storage: {retention: {whenDeleted: Delete}}"
	restoring := "{" + plain + ", backup: {target: " + bucketOne + "}}"
	c := newCluster(t, restoring)
	c.runOperator(t)

	// replace deletes the RaftCluster and its data, and creates it again with spec. The signing Secret survives.
	replace := func(spec string) {
		c.delete(t)
		c.waitGone(t, "demo-member", &corev1.Secret{})
		c.waitGone(t, "demo-restore", &batchv1.Job{})
		c.waitGone(t, "data-demo-0", &corev1.PersistentVolumeClaim{})
		c.setSpec(t, spec)
	}

	// No earlier cluster exists, so the restore trusts no key. The same holds after an unfinished restore.
	checkTrustedKeys(t, c.waitJob(t, "demo-restore"))
	replace(restoring)
	checkTrustedKeys(t, c.waitJob(t, "demo-restore"))

	// A cluster that has run leaves a key behind, which the next restore trusts.
	replace("{" + plain + "}")
	key := c.waitReady(t).Status.Signing.PublicKey
	replace(restoring)
	checkTrustedKeys(t, c.waitJob(t, "demo-restore"), key)
}

// An invalid key that the user provides is reported and blocks backups. A valid key is used.
func TestOwnSigningKey(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	secret := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: signingSecret},
		Data:       map[string][]byte{"signing.key": []byte("not a key")},
	}
	c.create(t, secret)
	c.runOperator(t)
	checkContains(t, "Signing.Problem", c.waitReady(t).Status.Signing.Problem, "cannot use signing.key")
	c.mustApplyKind(t, api.KindBackup, "first", "{"+backupSpec+"}")
	c.waitBackup(t, "first", api.BackupReasonPending, "has no signing key: cannot use signing.key")

	private, public, err := pki.NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	secret.Data["signing.key"] = private
	if err := c.suite.api.Update(t.Context(), secret); err != nil {
		t.Fatal(err)
	}

	c.endJob(t, c.waitJob(t, "first-backup"), restoreResult(7))
	if b := c.waitBackup(t, "first", api.BackupReasonSucceeded, ""); b.Status.PublicKey.PEM() != string(public) {
		t.Errorf("the backup has the key %q, want %s", b.Status.PublicKey, public)
	}
}

// A restore from the cluster's own target never runs without the signing key that the spec specifies, and the operator
// does not create that Secret.
func TestRestoreWaitsForSigningKey(t *testing.T) {
	const previous = "MCowBQYDK2VwAyEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	c := newCluster(t, "{replicas: 1, bootstrap: {restore: {}}, backup: {target: "+bucketOne+", "+
		"signing: {secretName: own, previousPublicKeys: ["+previous+"]}}}")
	c.runOperator(t)
	c.waitNotReady(t, api.ReasonRestoreFailed, "the Secret own does not exist")

	private, _, err := pki.NewSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	c.create(t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "own"},
		Data:       map[string][]byte{"signing.key": private},
	})

	p := c.waitJob(t, "demo-restore")
	checkArguments(t, p, "--from="+c.directory("one"))
	checkTrustedKeys(t, p, previous, c.get(t).Status.Signing.PublicKey)
}
