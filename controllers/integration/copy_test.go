//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// This test copies the Secrets, the claims and the RaftCluster into another namespace, as a Velero restore does. The
// operator reaches the members with new certificates, and suggests a recovery from the copy with the newest log.
func TestCopiedNamespaceIsReported(t *testing.T) {
	original := newCluster(t, "replicas: 3")
	original.runOperator(t)
	original.waitReady(t)

	// c is the copy.
	c := *original
	c.namespace += "-copy"
	if err := c.suite.createNamespace(t.Context(), c.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.delete(t) })
	copyOf := func(m metav1.ObjectMeta) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: c.namespace, Name: m.Name, Labels: m.Labels, Annotations: m.Annotations}
	}

	for _, name := range []string{"demo-member", "demo-client", "demo-metrics"} {
		s := readSecret(t, original.namespace, name)
		c.create(t, &corev1.Secret{ObjectMeta: copyOf(s.ObjectMeta), Type: s.Type, Data: s.Data})
	}

	// Each copied disk has a different last log index. demo-1 has the highest, so the advice must choose it.
	lastEntries := map[string]uint64{"data-demo-0": 7, "data-demo-1": 9, "data-demo-2": 8}
	for _, claim := range original.claims(t) {
		copied := &corev1.PersistentVolumeClaim{ObjectMeta: copyOf(claim.ObjectMeta), Spec: claimSpec()}
		c.create(t, copied)
		c.suite.sim.withGroup(c.namespace, func(*group, map[string]*process) {
			c.suite.sim.disks[copied.UID] = &disk{copiedUpTo: lastEntries[claim.Name]}
		})
	}

	c.setSpec(t, "replicas: 3")
	c.runOperator(t)
	command := fmt.Sprintf("kubectl -n %[1]s exec demo-1 -c member -- /raftsman new-cluster "+
		"--data-dir /var/lib/raftsman --initial-advertise-peer-urls https://demo-1.demo-peer.%[1]s.svc:2380",
		c.namespace)
	c.waitNotReady(t, api.ReasonVolumesCopied, command)

	key := func(namespace string) []byte { return readSecret(t, namespace, "demo-client").Data["tls.key"] }
	if bytes.Equal(key(c.namespace), key(original.namespace)) {
		t.Error("the copy has the original's client key, want a new one")
	}
}
