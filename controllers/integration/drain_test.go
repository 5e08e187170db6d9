//go:build integration

package integration

import (
	"fmt"
	"testing"

	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	api "raftsman.dev/api/v1beta1"
)

// evict evicts a Pod like kubectl drain: it retries until the API server allows it.
func (c *cluster) evict(t *testing.T, name string) {
	t.Helper()
	pod := c.pod(t, name)
	err := wait(t.Context(), waitLimit, "the eviction of "+name, func() error {
		eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: name}}
		return c.suite.api.SubResource("eviction").Create(t.Context(), pod, eviction)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestDrainOfOneMember checks that the disruption budget of a single member does not block the drain of its node
// forever, and that the member comes back.
func TestDrainOfOneMember(t *testing.T) {
	c := newCluster(t, "{replicas: 1}")
	c.runOperator(t)
	c.waitReady(t)
	before := c.pod(t, "demo-0").UID
	c.evict(t, "demo-0")
	c.waitFor(t, "Ready with another Pod", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Status == metav1.ConditionTrue && c.pod(t, "demo-0").UID != before
	})
}

// TestDrainBeforeTheClusterForms checks that Pods do not block a drain before the cluster is bootstrapped.
func TestDrainBeforeTheClusterForms(t *testing.T) {
	c := newCluster(t, "")
	c.suite.sim.disconnect(c.namespace, "demo-0") // so that the cluster cannot be bootstrapped
	c.setSpec(t, "{replicas: 3}")

	c.runOperator(t)

	// No Pod is ready before the bootstrap, but the other two Pods must still be evictable.
	c.waitFor(t, "waiting for demo-0 alone", func(r *api.RaftCluster) bool {
		return len(r.Status.Members) == 3 && r.Status.Members[1].Role == api.RoleUnjoined &&
			r.Status.Members[2].Role == api.RoleUnjoined
	})
	c.evict(t, "demo-1")
	c.evict(t, "demo-2")
	c.suite.sim.reconnect(c.namespace, "demo-0")
	c.waitReady(t)
}

// With disruptionBudget.enabled: false, the user's own budget may select the members, and rolling updates still work.
func TestOwnDisruptionBudget(t *testing.T) {
	c := newCluster(t, "{replicas: 3, disruptionBudget: {enabled: false}}")
	c.create(t, c.budget("everything"))
	c.runOperator(t)
	c.waitReady(t)

	// The operator's own budget still exists, but must not appear violated.
	err := wait(t.Context(), waitLimit, "a budget that requires no Pods", func() error {
		own := &policyv1.PodDisruptionBudget{}
		err := c.suite.api.Get(t.Context(), types.NamespacedName{Namespace: c.namespace, Name: c.name}, own)
		s := own.Status
		if err == nil && (s.ObservedGeneration != own.Generation || s.DesiredHealthy > s.CurrentHealthy) {
			err = fmt.Errorf("budget status = %+v, want it observed and satisfied", s)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}

	// Roll out a new Pod template, revert it together with a change to the Service, and revert that too.
	for i, spec := range []string{
		"{replicas: 3, disruptionBudget: {enabled: false}, podTemplate: {metadata: {annotations: {note: rolled}}}}",
		"{replicas: 3, disruptionBudget: {enabled: false}, " +
			"serviceTemplate: {metadata: {annotations: {a: b}}, spec: {type: NodePort, ipFamilyPolicy: " +
			"PreferDualStack}}}",
		"{replicas: 3, disruptionBudget: {enabled: false}}",
	} {
		c.setSpec(t, spec)
		c.waitFor(t, fmt.Sprintf("edit %d has taken effect", i), func(r *api.RaftCluster) bool {
			return condition(r, api.ConditionReady).Status == metav1.ConditionTrue && r.Status.UpdatedReplicas == 3 &&
				r.Status.ObservedGeneration == r.Generation
		})
	}
}
