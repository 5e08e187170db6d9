//go:build integration

package integration

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// serveLogs creates a node whose kubelet is a local server. That server calls logs for the log of any container.
func (c *cluster) serveLogs(t *testing.T, name string, logs http.HandlerFunc) {
	t.Helper()
	kubelet := httptest.NewTLSServer(logs)
	t.Cleanup(kubelet.Close)
	address := kubelet.Listener.Addr().(*net.TCPAddr)

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address.IP.String()}}
	node.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(address.Port)
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
	c.create(t, node)
}

// The status follows the log of the running Job, and the restore ends as usual.
func TestRestoreShowsItsProgress(t *testing.T) {
	c := newCluster(t, "")
	var line atomic.Value
	line.Store("watching s3://one for 1m30s, to make sure that no other cluster writes to it")
	node := c.namespace + "-logs"
	c.serveLogs(t, node, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, line.Load()) })

	c.setSpec(t, "{replicas: 1, podTemplate: {spec: {nodeSelector: {kubernetes.io/hostname: "+node+"}}}, "+
		"bootstrap: {restore: {from: "+bucketOne+"}}}")
	c.runOperator(t)
	p := c.waitJob(t, "demo-restore")

	running := p.DeepCopy()
	state := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	running.Status = kubeletStatus(p, corev1.PodRunning, "", state, false, metav1.Now())
	if err := c.suite.api.Status().Patch(t.Context(), running, client.MergeFrom(p)); err != nil {
		t.Fatal(err)
	}
	c.waitNotReady(t, api.ReasonRestoring, "Job demo-restore is running: watching s3://one for 1m30s")

	line.Store("importing: 25% 1.0 MiB of 4.0 MiB")
	c.waitNotReady(t, api.ReasonRestoring, "Job demo-restore is running: importing: 25% 1.0 MiB of 4.0 MiB")

	c.endJob(t, running, restoreResult(7))
	c.waitReady(t)
}
