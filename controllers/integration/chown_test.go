//go:build integration

package integration

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	api "raftsman.dev/api/v1beta1"
)

// After a change of the user, the kubelet must change the files again, so the Pods lose the policy OnRootMismatch. They
// get it back when they restart for another reason.
func TestChownPolicyWaitsForARestart(t *testing.T) {
	spec := func(size, user string) string {
		return "{replicas: 1, bootstrap: {empty: {}}, storage: {size: " + size + "}, " +
			"podTemplate: {spec: {securityContext: {runAsUser: " + user + ", fsGroup: 1000, runAsNonRoot: true, " +
			"seccompProfile: {type: RuntimeDefault}}}}, " +
			"backup: {target: " + backupVolume + "}}"
	}
	c := newCluster(t, spec("1Gi", "1000"))
	c.create(t, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "backups"},
		Spec:       claimSpec(),
	})
	policy := func() corev1.PodFSGroupChangePolicy {
		return ptr.Deref(c.pod(t, "demo-0").Spec.SecurityContext.FSGroupChangePolicy, "")
	}
	c.runOperator(t)
	c.waitReady(t)
	checkEqual(t, "the policy of a new cluster", policy(), corev1.FSGroupChangeOnRootMismatch)

	c.setSpec(t, spec("1Gi", "1001"))
	c.waitReady(t)
	checkEqual(t, "the policy after the change of the user", policy(), "")
	before := c.podUIDs(t)

	// A larger volume recreates the StatefulSet, after which only the Pod shows that the policy was left out.
	c.setSpec(t, spec("2Gi", "1001"))
	c.waitReady(t)
	checkEqual(t, "volume size in the claim template", c.templateVolumeSize(t), "2Gi")
	checkEqual(t, "the Pod's UID after the expansion", c.pod(t, "demo-0").UID, before["demo-0"])
	checkEqual(t, "the policy after the expansion", policy(), "")

	c.kubectl(t, "annotate", "raft/demo", api.AnnotationRestartedAt+"=2027-01-01T00:00:00Z")
	c.waitFor(t, "the Pod is restarted", func(*api.RaftCluster) bool {
		uid := c.podUIDs(t)["demo-0"]
		return uid != "" && uid != before["demo-0"]
	})
	checkEqual(t, "the policy after a restart", policy(), corev1.FSGroupChangeOnRootMismatch)
}
