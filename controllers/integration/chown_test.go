//go:build integration

package integration

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Release 0.2.0 mounted an archive's volume without an fsGroupChangePolicy. Its Pods must survive the upgrade of the
// operator, and also the recreation of the StatefulSet. They get the policy when they restart for another reason.
func TestChownPolicyWaitsForARestart(t *testing.T) {
	spec := func(size string) string {
		return "{replicas: 1, bootstrap: {empty: {}}, storage: {size: " + size + "}, " +
			"backup: {target: " + backupVolume + "}}"
	}
	c := newCluster(t, spec("1Gi"))
	c.create(t, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "backups"},
		Spec:       claimSpec(),
	})
	policy := func() corev1.PodFSGroupChangePolicy {
		return ptr.Deref(c.pod(t, "demo-0").Spec.SecurityContext.FSGroupChangePolicy, "")
	}
	op := c.runOperator(t)
	c.waitReady(t)
	checkEqual(t, "the policy of a new cluster", policy(), corev1.FSGroupChangeOnRootMismatch)

	// Replace the template and the Pod with those of the earlier release.
	if err := op.stop(); err != nil {
		t.Fatal(err)
	}
	set := c.statefulSet(t)
	patch := client.MergeFrom(set.DeepCopy())
	set.Spec.Template.Spec.SecurityContext.FSGroupChangePolicy = nil
	set.Annotations[api.AnnotationChecksum] = "earlier"
	if err := c.suite.api.Patch(t.Context(), set, patch, client.FieldOwner(resource.FieldOwner)); err != nil {
		t.Fatal(err)
	}
	c.waitFor(t, "the template is observed", func(*api.RaftCluster) bool {
		return c.statefulSet(t).Status.ObservedGeneration == set.Generation
	})
	replaced := c.pod(t, "demo-0").UID
	c.evict(t, "demo-0")
	c.waitFor(t, "the Pod is replaced", func(*api.RaftCluster) bool {
		uid := c.podUIDs(t)["demo-0"]
		return uid != "" && uid != replaced
	})
	before := c.podUIDs(t)

	c.setSpec(t, spec("2Gi"))
	c.runOperator(t)
	c.waitReady(t)
	checkEqual(t, "volume size in the claim template", c.templateVolumeSize(t), "2Gi")
	checkEqual(t, "the Pod's UID after the operator's upgrade", c.pod(t, "demo-0").UID, before["demo-0"])
	checkEqual(t, "the policy after the operator's upgrade", policy(), "")

	c.kubectl(t, "annotate", "raft/demo", api.AnnotationRestartedAt+"=2027-01-01T00:00:00Z")
	c.waitFor(t, "the Pod is restarted", func(*api.RaftCluster) bool {
		uid := c.podUIDs(t)["demo-0"]
		return uid != "" && uid != before["demo-0"]
	})
	checkEqual(t, "the policy after a restart", policy(), corev1.FSGroupChangeOnRootMismatch)
}
