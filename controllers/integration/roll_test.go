//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// After a template change, all Pods are replaced one by one. The leader's Pod is replaced last, after a leadership
// transfer.
func TestRollingUpdateReplacesLeaderLast(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	leader := c.waitReady(t).Status.Leader
	uids, order := map[string]string{}, []string{}
	for _, p := range podNames(3) {
		uids[p] = string(c.pod(t, p).UID)
	}

	c.setSpec(t, "{replicas: 3, podTemplate: {metadata: {annotations: {note: rolled}}}}")

	c.waitFor(t, "all rolled", func(r *api.RaftCluster) bool {
		for _, p := range podNames(3) {
			if now := c.pod(t, p); now.UID != "" && string(now.UID) != uids[p] && !slices.Contains(order, p) {
				order = append(order, p)
			}
		}
		return len(order) == 3 && condition(r, api.ConditionReady).Status == metav1.ConditionTrue &&
			r.Status.UpdatedReplicas == 3
	})
	if order[2] != leader {
		t.Errorf("Pods were replaced in the order %v, want the leader %s last", order, leader)
	}

	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) {
		checkEqual(t, "number of leadership transfers", g.transfers, 1)
	})

	c.checkMembers(t, 3)
	c.checkStatusHistory(t)
	c.waitEvent(t, api.EventPodRolled, podNames(3)...)
}

// waitEvent waits until there is an event with this reason about each of the Pods.
func (c *cluster) waitEvent(t *testing.T, reason string, pods ...string) {
	t.Helper()
	err := wait(t.Context(), waitLimit, "events "+reason, func() error {
		list, about := &corev1.EventList{}, []string{}
		if err := c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)); err != nil {
			return err
		}

		for _, e := range list.Items {
			if e.Reason == reason && e.InvolvedObject.Name == c.name && e.Related != nil &&
				!slices.Contains(about, e.Related.Name) {
				about = append(about, e.Related.Name)
			}
		}

		slices.Sort(about)
		if !slices.Equal(about, pods) {
			return fmt.Errorf("the events are about %v, want %v", about, pods)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// TestBadTemplateIsReverted rolls out an image that cannot be pulled. Only one Pod is affected, and reverting the image
// repairs it without manual steps.
func TestBadTemplateIsReverted(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)
	if err := c.apply(t.Context(), "{replicas: 3, image: 'localhost/raftsman:bad'}"); err != nil {
		t.Fatal(err)
	}

	stuck := c.waitFor(t, "one Pod down", func(r *api.RaftCluster) bool {
		return r.Status.ReadyReplicas == 2 && r.Status.UpdatedReplicas == 1 &&
			condition(r, api.ConditionDegraded).Status == metav1.ConditionTrue &&
			condition(r, api.ConditionProgressing).Reason == api.ReasonPodBlocked // the kubelet has reported the reason
	})
	checkCondition(t, stuck, api.ConditionAvailable, metav1.ConditionTrue)
	if op := stuck.Status.Operation; op == nil || op.Type != api.OperationRollingUpdate {
		t.Errorf("Operation = %+v, want a rolling update", op)
	}

	c.checkUnchanged(t, 3*time.Second, c.waitUnchanged(t).ResourceVersion)
	if err := c.apply(t.Context(), "{replicas: 3}"); err != nil {
		t.Fatal(err)
	}

	c.waitReady(t)
	c.checkMembers(t, 3)
	c.checkSameMemberIDs(t, originalIDs)
}

// waitUnchanged waits until the status describes the current spec, and no client has written the RaftCluster for a
// second. A quiet second alone is not enough, because on a busy machine the operator may not have reacted to a change
// yet.
func (c *cluster) waitUnchanged(t *testing.T) *api.RaftCluster {
	t.Helper()
	version, since := "", time.Now()
	return c.waitFor(t, "an idle second", func(r *api.RaftCluster) bool {
		if r.ResourceVersion != version {
			version, since = r.ResourceVersion, time.Now()
		}
		return r.Status.ObservedGeneration == r.Generation && time.Since(since) > time.Second
	})
}

// A scale-out exceeds its progress deadline. The status reports that, the operator keeps trying, and the scale-out
// completes.
func TestExceededProgressDeadlineIsReported(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	slow := func(is bool) {
		c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.slow = is })
	}
	slow(true)
	if err := c.apply(t.Context(), "{replicas: 5, progressDeadline: 1800s}"); err != nil {
		t.Fatal(err)
	}

	c.waitFor(t, "waiting for learners", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionProgressing).Reason == api.ReasonWaitingForLearnerCatchUp
	})

	// Simulate an hour without progress.
	err := wait(t.Context(), waitLimit, "the time of the last progress is changed", func() error {
		r := c.get(t)
		r.Status.Operation.LastProgressTime = metav1.NewTime(time.Now().Add(-time.Hour).Truncate(time.Second))
		return c.suite.api.Status().Update(t.Context(), r)
	})
	if err != nil {
		t.Fatal(err)
	}

	r := c.waitFor(t, "DeadlineExceeded", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonDeadlineExceeded
	})
	checkCondition(t, r, api.ConditionAvailable, metav1.ConditionTrue)
	checkNoCondition(t, r, api.ConditionReconciling)

	slow(false)
	c.waitReady(t)
	c.checkMembers(t, 5)
}

// An upgrade that skips a minor version is rejected before any Pod is replaced, while the rest of the spec takes
// effect. An upgrade to the next minor version is then rolled out.
func TestUnsupportedUpgradePath(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	before := c.pod(t, "demo-0").UID
	if err := c.apply(t.Context(), "{replicas: 5, image: 'localhost/raftsman:0.4.0'}"); err != nil {
		t.Fatal(err)
	}

	r := c.waitFor(t, "UnsupportedUpgradePath, and five voters", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonUnsupportedUpgradePath &&
			condition(r, api.ConditionReady).Reason == api.ReasonUnsupportedUpgradePath && len(c.voters()) == 5
	})
	checkEqual(t, "Version", r.Status.Version, "0.2.0")
	checkEqual(t, "UpdatedReplicas", r.Status.UpdatedReplicas, 5)
	checkEqual(t, "UID of demo-0", c.pod(t, "demo-0").UID, before)
	checkNoCondition(t, r, api.ConditionReconciling)

	c.checkUnchanged(t, 3*time.Second, c.waitUnchanged(t).ResourceVersion)
	if err := c.apply(t.Context(), "{replicas: 5, image: 'localhost/raftsman:0.3.0'}"); err != nil {
		t.Fatal(err)
	}
	checkEqual(t, "Version after the upgrade", c.waitReady(t).Status.Version, "0.3.0")
	if c.pod(t, "demo-0").UID == before {
		t.Error("demo-0 has its old UID after the upgrade, want a new Pod")
	}

	c.checkMembers(t, 5)
}

// An annotation on the RaftCluster triggers a rolling restart, like kubectl rollout restart for a Deployment.
func TestAnnotationTriggersRollingRestart(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t, func(o *controllers.Options) { o.Poll = time.Hour }) // only the annotation triggers a reconcile
	c.waitReady(t)
	c.kubectl(t, "annotate", "raftcluster/demo", api.AnnotationRestartedAt+"=now")

	c.waitFor(t, "restarted", func(r *api.RaftCluster) bool {
		for _, p := range podNames(3) {
			if c.pod(t, p).Annotations[api.AnnotationRestartedAt] != "now" {
				return false
			}
		}
		return r.Status.UpdatedReplicas == 3 && condition(r, api.ConditionReady).Status == metav1.ConditionTrue
	})

	c.checkMembers(t, 3)
}
