//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// scale runs kubectl scale.
func (c *cluster) scale(t *testing.T, replicas int) {
	t.Helper()
	c.kubectl(t, "scale", "raftcluster/"+c.name, fmt.Sprintf("--replicas=%d", replicas))
}

// voters returns the names of the voters in the simulated Raft group.
func (c *cluster) voters() (names []string) {
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) {
		if g != nil {
			names = g.voters()
		}
	})
	return names
}

// membershipChanges returns the simulated group's membership changes so far. In each change, +NAME adds a learner,
// ^NAME promotes a member, and -NAME removes a member.
func (c *cluster) membershipChanges() (words []string) {
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { words = slices.Clone(g.changes) })
	return words
}

// podNames returns the first n Pod names: demo-0 and so on.
func podNames(n int) []string {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("demo-%d", i))
	}
	slices.Sort(names)
	return names
}

// This test scales from three members to five and back with kubectl scale.
func TestScaleOutAndInUseJointChanges(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	before := len(c.membershipChanges())

	c.scale(t, 5)
	c.waitReady(t)
	c.checkSettledMembers(t, 5)
	grown := c.membershipChanges()
	if joint := promotions(grown[before:]); len(joint) != 1 || strings.Count(joint[0], "^") != 2 {
		t.Errorf("growing took the changes %q, want one that promotes two", grown[before:])
	}
	// Make the member with the highest ordinal the leader: leadership must move to a member that stays.
	c.suite.sim.withGroup(c.namespace, func(g *group, members map[string]*process) {
		g.leader = members["demo-4"].member.disk.member
	})
	c.scale(t, 3)
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	if shrunk := c.membershipChanges()[len(grown):]; len(shrunk) != 1 || strings.Count(shrunk[0], "-demo-") != 2 {
		t.Errorf("shrinking took the changes %q, want one that removes two", shrunk)
	}
	checkEqual(t, "ClusterID", c.get(t).Status.ClusterID, id)
	c.checkStatusHistory(t)
}

// promotions returns the changes that promote a member.
func promotions(changes []string) []string {
	return slices.DeleteFunc(slices.Clone(changes), func(s string) bool { return !strings.Contains(s, "^") })
}

// Members must be removed by ID rather than by position, because members list the membership in different orders, and
// demo-10 sorts before demo-2.
func TestElevenShrinkToFiveAndThree(t *testing.T) {
	c := newCluster(t, "replicas: 11")
	c.runOperator(t)
	c.waitReady(t)
	c.checkSettledMembers(t, 11)
	originalIDs := c.suite.sim.memberIDs(c.namespace)

	for _, n := range []int{5, 3} {
		c.scale(t, n)
		c.waitReady(t)
		c.checkSettledMembers(t, n)
		c.checkSameMemberIDs(t, originalIDs)
	}
}

// While a cluster is paused, the operator does not act on changes to its spec.
func TestPausedClusterIsNotChanged(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	c.setSpec(t, "{replicas: 5, paused: true, podTemplate: {metadata: {annotations: {note: new}}}}")

	paused := c.waitFor(t, "Paused", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Reason == api.ReasonPaused &&
			r.Status.ObservedGeneration == r.Generation
	})
	checkConditionNotTrue(t, paused, api.ConditionReady)
	checkCondition(t, paused, api.ConditionAvailable, metav1.ConditionTrue)

	c.checkNotWrittenFor(t, 3*time.Second, paused.ResourceVersion)
	if got := c.voters(); len(got) != 3 {
		t.Errorf("voters while paused = %v, want the original three", got)
	}
	c.setSpec(t, "{replicas: 5, podTemplate: {metadata: {annotations: {note: new}}}}")

	c.waitReady(t)
	c.checkSettledMembers(t, 5)
}

// TestHibernateAndResume stops all Pods and starts the same members again.
func TestHibernateAndResume(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)
	c.scale(t, 0)
	asleep := c.waitFor(t, "Hibernated", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionProgressing).Status == metav1.ConditionFalse &&
			condition(r, api.ConditionReady).Reason == api.ReasonHibernated
	})
	checkEqual(t, "Replicas", asleep.Status.Replicas, 0)
	checkEqual(t, "HibernatedReplicas", asleep.Status.HibernatedReplicas, 3)
	checkCondition(t, asleep, api.ConditionAvailable, metav1.ConditionFalse)
	checkEqual(t, "number of claims", len(c.claims(t)), 3)

	c.scale(t, 3)
	c.waitFor(t, "resumed from hibernation", func(r *api.RaftCluster) bool {
		return r.Status.HibernatedReplicas == 0 && r.Status.ReadyReplicas == 3
	})
	c.waitReady(t)
	c.checkSettledMembers(t, 3)

	c.checkSameMemberIDs(t, originalIDs)
}

// TestEvenReplicas creates a cluster with four members.
func TestEvenReplicas(t *testing.T) {
	c := newCluster(t, "{replicas: 4, allowEvenReplicas: true}")
	c.runOperator(t)
	c.waitReady(t)
	c.checkSettledMembers(t, 4)
}
