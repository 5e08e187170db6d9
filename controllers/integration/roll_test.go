//go:build integration

package integration

import (
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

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

	c.checkSettledMembers(t, 3)
	c.checkStatusHistory(t)
	c.waitEvent(t, api.EventPodRolled, podNames(3)...)
}

// The update waits after its first Pod without reporting a failure, and a rollback does not wait.
func TestRollingUpdateWaitsForMinReadySeconds(t *testing.T) {
	c := newCluster(t, "{replicas: 3, minReadySeconds: 3600}")
	c.runOperator(t)
	c.waitReady(t)

	c.setSpec(t, "{replicas: 3, minReadySeconds: 3600, podTemplate: {metadata: {annotations: {note: rolled}}}}")
	r := c.waitNotReady(t, api.ReasonRollingUpdate, "has been ready for 1h0m0s (spec.minReadySeconds)")
	checkEqual(t, "UpdatedReplicas", r.Status.UpdatedReplicas, 1)
	checkCondition(t, r, api.ConditionDegraded, metav1.ConditionFalse)

	c.setSpec(t, "{replicas: 3, minReadySeconds: 3600}")
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// TestBadTemplateIsReverted rolls out an image that cannot be pulled. Only one Pod is affected, and reverting the image
// repairs it without manual steps.
func TestBadTemplateIsReverted(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)
	c.setSpec(t, "{replicas: 3, image: 'localhost/raftsman:bad'}")

	stuck := c.waitFor(t, "one Pod down", func(r *api.RaftCluster) bool {
		return r.Status.ReadyReplicas == 2 && r.Status.UpdatedReplicas == 1 &&
			condition(r, api.ConditionDegraded).Status == metav1.ConditionTrue &&
			condition(r, api.ConditionProgressing).Reason == api.ReasonPodBlocked // the kubelet has reported the reason
	})
	checkCondition(t, stuck, api.ConditionAvailable, metav1.ConditionTrue)
	if op := stuck.Status.Operation; op == nil || op.Type != api.OperationRollingUpdate {
		t.Errorf("Operation = %+v, want a rolling update", op)
	}

	// The rollout must not proceed to a second Pod.
	c.checkNotWrittenFor(t, 3*time.Second, c.waitQuiet(t).ResourceVersion)
	c.setSpec(t, "{replicas: 3}")

	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	c.checkSameMemberIDs(t, originalIDs)
}

// A scale-out exceeds its progress deadline. The status reports that, the operator keeps trying, and the scale-out
// completes.
func TestExceededProgressDeadlineIsReported(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	blockCatchUp := func(blocked bool) {
		c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.slow = blocked })
	}
	blockCatchUp(true)
	c.setSpec(t, "{replicas: 5, progressDeadline: 1800s}")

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

	blockCatchUp(false)
	c.waitReady(t)
	c.checkSettledMembers(t, 5)
}

// An upgrade that skips a minor version is rejected before any Pod is replaced, while the rest of the spec takes
// effect. An upgrade to the next minor version is then rolled out.
func TestUnsupportedUpgradePath(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	before := c.pod(t, "demo-0").UID

	// The members run 0.2.0, so 0.4.0 skips a minor version.
	c.setSpec(t, "{replicas: 5, image: 'localhost/raftsman:0.4.0'}")

	r := c.waitFor(t, "UnsupportedUpgradePath, and five voters", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonUnsupportedUpgradePath &&
			condition(r, api.ConditionReady).Reason == api.ReasonUnsupportedUpgradePath && len(c.voters()) == 5
	})
	checkEqual(t, "Version", r.Status.Version, "0.2.0")
	checkEqual(t, "UpdatedReplicas", r.Status.UpdatedReplicas, 5)
	checkEqual(t, "UID of demo-0", c.pod(t, "demo-0").UID, before)
	checkNoCondition(t, r, api.ConditionReconciling)

	c.checkNotWrittenFor(t, 3*time.Second, c.waitQuiet(t).ResourceVersion)
	c.setSpec(t, "{replicas: 5, image: 'localhost/raftsman:0.3.0'}")
	checkEqual(t, "Version after the upgrade", c.waitReady(t).Status.Version, "0.3.0")
	if c.pod(t, "demo-0").UID == before {
		t.Error("demo-0 has its old UID after the upgrade, want a new Pod")
	}

	c.checkSettledMembers(t, 5)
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

	c.checkSettledMembers(t, 3)
}
