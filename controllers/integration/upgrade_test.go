//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// A RaftCluster without spec.image runs the operator's default image. When that image changes, the operator rolls it
// out to one cluster at a time, and queues the others. An upgrade can be rolled back until it is finalized, which
// raises the cluster version. The tests cannot advance the clock, so they move times in the status into the past.

// An operator for three namespaces gets a default image that does not start. The image reaches only one cluster, even
// after a restart of the operator. Rolling the operator back repairs that cluster, and a good image then reaches all
// clusters that are not paused.
func TestRolloutQueue(t *testing.T) {
	const bad, good = "localhost/raftsman:bad", "localhost/raftsman:0.3.0"
	paused := newCluster(t, "replicas: 1")
	first, second := paused.inOtherNamespace(t, "-a"), paused.inOtherNamespace(t, "-b")

	var op *operator
	restartWith := func(image string) {
		if op != nil {
			if err := op.crash(); err != nil {
				t.Fatal(err)
			}
		}
		op = paused.runOperator(t, func(o *controllers.Options) {
			o.MemberImage = image
			o.WatchNamespaces = []string{paused.namespace, first.namespace, second.namespace}
		})
	}

	restartWith(image)
	for _, c := range []*cluster{paused, first, second} {
		c.waitImage(t, image)
	}
	paused.setSpec(t, "{replicas: 1, paused: true}")

	// The bad image stalls in whichever cluster gets it first.
	restartWith(bad)
	r := first.waitFor(t, "started or queued", func(r *api.RaftCluster) bool {
		return r.Status.Rollout != nil || r.Status.Reason == api.ReasonUpgradeQueued
	})

	// From here on, first is the cluster that has started.
	if r.Status.Rollout == nil {
		first, second = second, first
	}
	first.exceedDeadline(t)

	// The other cluster stays queued, but can still be scaled.
	restartWith(bad)
	second.setSpec(t, "replicas: 5")
	second.waitFor(t, "scaled, and stopped by the failure", func(r *api.RaftCluster) bool {
		message := condition(r, api.ConditionReady).Message
		namesBlocker := strings.Contains(message, first.namespace+"/demo, whose rollout has stalled")
		return namesBlocker && r.Status.Reason == api.ReasonUpgradeQueued && r.Status.ReadyReplicas == 5
	})
	started := func(r api.RaftCluster) bool { return r.Status.Rollout != nil }
	if slices.ContainsFunc(second.suite.seen.statusesOf(second), started) {
		t.Error("the second cluster started its rollout, want it queued behind the first")
	}

	// Rolling the operator back repairs the stalled cluster.
	restartWith(image)
	first.waitImage(t, image)

	// A good image reaches both clusters, but not the paused one.
	restartWith(good)
	first.waitImage(t, good)
	second.waitImage(t, good)
	status := paused.get(t).Status
	checkEqual(t, "Image of the paused cluster", status.Image, image)
	checkEqual(t, "Rollout of the paused cluster", status.Rollout, nil)
}

// inOtherNamespace creates a cluster of three members in a new namespace.
func (c *cluster) inOtherNamespace(t *testing.T, suffix string) *cluster {
	t.Helper()
	other := *c
	other.namespace += suffix
	if err := c.suite.createNamespace(t.Context(), other.namespace); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { other.delete(t) })
	other.setSpec(t, "replicas: 3")
	return &other
}

func (c *cluster) waitImage(t *testing.T, image string) {
	t.Helper()
	c.waitFor(t, "healthy with "+image, func(r *api.RaftCluster) bool {
		return r.Status.Image == image && condition(r, api.ConditionReady).Status == metav1.ConditionTrue
	})
}

// exceedDeadline waits until a Pod is blocked, and then moves the operation's last progress an hour into the past.
func (c *cluster) exceedDeadline(t *testing.T) {
	t.Helper()
	c.waitFor(t, "a blocked Pod", func(r *api.RaftCluster) bool {
		if condition(r, api.ConditionProgressing).Reason != api.ReasonPodBlocked {
			return false
		}
		r.Status.Operation.LastProgressTime = metav1.NewTime(time.Now().Add(-time.Hour))
		return c.suite.api.Status().Update(t.Context(), r) == nil
	})
}

// An upgrade is finalized a day after the cluster became healthy, unless autoFinalize is disabled. After finalization
// it can no longer be rolled back.
func TestAutoFinalize(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)

	c.setSpec(t, "{replicas: 1, image: 'localhost/raftsman:0.3.0'}")
	r := c.waitReady(t)
	if u := r.Status.Upgrade; u == nil || u.FinalizationTime.Sub(u.HealthyStartTime.Time) != 24*time.Hour {
		t.Fatalf("the upgrade is %+v, want it finalized after a day", u)
	}

	// With autoFinalize disabled, nothing happens even after 25 hours.
	c.setSpec(t, "{replicas: 1, image: 'localhost/raftsman:0.3.0', autoFinalize: {enabled: false}}")
	c.waitFor(t, "a day has passed", func(r *api.RaftCluster) bool {
		r.Status.Upgrade.HealthyStartTime = metav1.NewTime(time.Now().Add(-25 * time.Hour))
		return c.suite.api.Status().Update(t.Context(), r) == nil
	})
	c.checkNotWrittenFor(t, 2*time.Second, c.waitQuiet(t).ResourceVersion)
	if got := c.get(t).Status.ClusterVersion; got != "0.2" {
		t.Fatalf("ClusterVersion with autoFinalize disabled = %s, want 0.2", got)
	}

	// Enabling it again finalizes the overdue upgrade.
	c.setSpec(t, "{replicas: 1, image: 'localhost/raftsman:0.3.0'}")
	c.waitFor(t, "finalized", func(r *api.RaftCluster) bool {
		return r.Status.ClusterVersion == "0.3" && r.Status.Upgrade == nil
	})
}

// spec.image is raised beyond the operator's own release, as an update bot would do. The operator must not finalize
// that upgrade, so that it can still be rolled back.
func TestOlderOperatorDoesNotFinalize(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t, func(o *controllers.Options) { o.Version = "0.2.0" })
	c.waitReady(t)

	c.kubectl(t, "annotate", "raft/demo", api.AnnotationFinalizeUpgrade+"=0.3")
	c.setSpec(t, "{replicas: 1, image: 'localhost/raftsman:0.3.0'}")
	c.waitFor(t, "a warning", func(r *api.RaftCluster) bool {
		return r.Status.Reason == api.ReasonUnsupportedUpgradePath && r.Status.Upgrade.Problem != ""
	})

	c.setSpec(t, "replicas: 1")
	c.waitImage(t, image)
}

// While the rollout is stuck in another cluster, the operator may still be rolled back. Finalization must therefore
// wait, even if no cluster is queued.
func TestStoppedRolloutDelaysFinalization(t *testing.T) {
	const next = "localhost/raftsman:0.3.0"
	c := newCluster(t, "{replicas: 1, image: '"+image+"'}")

	// The quota keeps the other cluster from ever starting a Pod.
	other := c.inOtherNamespace(t, "-a")
	other.setQuota(t, "pods", "0")
	c.runOperator(t, func(o *controllers.Options) {
		o.MemberImage = next
		o.WatchNamespaces = []string{c.namespace, other.namespace}
	})
	c.waitImage(t, image)

	// Without spec.image, c is upgraded to the operator's default image.
	c.setSpec(t, "replicas: 1")
	c.waitImage(t, next)

	// Mark the other cluster's rollout as stuck, and make c's finalization due.
	other.waitFor(t, "stuck in its rollout", func(r *api.RaftCluster) bool {
		r.Status.Rollout = &api.RolloutStatus{Image: next, Blocking: true}
		return c.suite.api.Status().Update(t.Context(), r) == nil
	})
	c.waitFor(t, "a day has passed", func(r *api.RaftCluster) bool {
		r.Status.Upgrade.HealthyStartTime = metav1.NewTime(time.Now().Add(-25 * time.Hour))
		return c.suite.api.Status().Update(t.Context(), r) == nil
	})
	c.waitFor(t, "waiting for the other cluster", func(r *api.RaftCluster) bool {
		namesBlocker := strings.Contains(condition(r, api.ConditionReady).Message, other.namespace+"/demo")
		return namesBlocker && r.Status.ClusterVersion == "0.2"
	})

	// Pausing the other cluster releases the finalization.
	other.setSpec(t, "{replicas: 3, paused: true}") // none of its Pods has failed with the image
	c.waitFor(t, "finalized", func(r *api.RaftCluster) bool { return r.Status.ClusterVersion == "0.3" })
}
