//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// waitDegraded waits until the Degraded condition is True, with the reason and a message that contains text.
func (c *cluster) waitDegraded(t *testing.T, reason, text string) *api.RaftCluster {
	t.Helper()
	return c.waitFor(t, reason, func(r *api.RaftCluster) bool {
		degraded := condition(r, api.ConditionDegraded)
		return degraded.Status == metav1.ConditionTrue && degraded.Reason == reason &&
			strings.Contains(degraded.Message, text)
	})
}

// createNodes creates one node for each zone, in a pool that is named after the namespace. The nodes are not ready.
func (c *cluster) createNodes(t *testing.T, zones ...string) {
	t.Helper()
	for i, zone := range zones {
		c.create(t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{
			Name:   fmt.Sprintf("%s-%d", c.namespace, i),
			Labels: map[string]string{"pool": c.namespace, corev1.LabelTopologyZone: zone},
		}})
	}
}

func TestMajorityOnOneNodeIsDegraded(t *testing.T) {
	c := newCluster(t, "{replicas: 3, podTemplate: {spec: {nodeSelector: {kubernetes.io/hostname: only}}}}")
	c.runOperator(t)
	c.waitReady(t)

	r := c.waitDegraded(t, api.ReasonMajorityOnOneNode, "3 of 3 voters (demo-0, demo-1, demo-2) run on node only")
	checkEqual(t, "NodeName of demo-1", r.Status.Members[1].NodeName, "only")
	checkContains(t, "kubectl get raft", c.kubectl(t, "get", "raft"), "MajorityOnOneNode")
}

// All members run in one zone, while a spare node is in another zone. Then a member becomes unreachable, and the status
// blames its node, which is not ready.
func TestZoneAndNodeProblemsAreReported(t *testing.T) {
	c := newCluster(t, "")
	c.createNodes(t, "north", "north", "north", "south")
	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {nodeSelector: {pool: "+c.namespace+"}}}}")
	c.runOperator(t, withNodeAccess)
	c.waitReady(t)

	r := c.waitDegraded(t, api.ReasonMajorityInOneZone, "run in zone north")
	checkEqual(t, "Zone of demo-2", r.Status.Members[2].Zone, "north")

	c.suite.sim.disconnect(c.namespace, "demo-2")
	r = c.waitFor(t, "the node is named as the cause", func(r *api.RaftCluster) bool {
		ready := condition(r, api.ConditionReady)
		return ready.Reason == api.ReasonNodeNotReady &&
			ready.Message == "node "+c.namespace+"-2, which runs demo-2, is not ready; demo-2 does not answer"
	})
	if degraded := condition(r, api.ConditionDegraded); !strings.HasPrefix(degraded.Message, "3 of 3 voters") {
		t.Errorf("Degraded message = %q, want the prefix \"3 of 3 voters\", as demo-2 still votes", degraded.Message)
	}
}

// A reverted edit is recorded in an event. A spec change and new certificates count neither as an edit nor as damage.
func TestRevertedEditIsRecorded(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)

	c.setSpec(t, "{replicas: 1, podTemplate: {metadata: {labels: {a: b}}}, tls: {extraHosts: [a.example]}}")
	c.waitReady(t)
	c.checkNoEvent(t, api.EventEditReverted)
	c.checkNoEvent(t, api.EventSecretRepaired)

	c.kubectl(t, "patch", "service/demo", "-p", `{"spec":{"sessionAffinity":"ClientIP"}}`)
	c.waitEventMessage(t, api.EventEditReverted, "Service demo: kubectl-patch has changed spec.sessionAffinity")
}

func TestActiveAlarmIsDegraded(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)

	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.alarms = []string{"NOSPACE"} })
	r := c.waitDegraded(t, api.ReasonAlarmActive, "the alarm NOSPACE: clear it with etcdctl alarm disarm")
	checkEqual(t, "status.reason", r.Status.Reason, api.ReasonAlarmActive)
}
