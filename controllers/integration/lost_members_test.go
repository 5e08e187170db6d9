//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// clusterIDs returns the IDs of all clusters that have a member in this namespace.
func (c *cluster) clusterIDs() []string {
	w := c.suite.sim
	w.mu.Lock()
	defer w.mu.Unlock()
	var ids []string
	groups, _ := w.membersIn(c.namespace)
	for id := range groups {
		ids = append(ids, id)
	}
	return ids
}

// This test deletes Pods together with their disks, including Pod 0. Each member is replaced under a new ID with one
// joint membership change, and no second cluster is bootstrapped.
func TestMembersWithLostDisksAreReplaced(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	for _, pod := range []string{"demo-1", "demo-0"} {
		old, changes := c.suite.sim.memberIDs(c.namespace)[pod], len(c.membershipChanges())
		if err := c.suite.sim.loseDisks(t.Context(), c.namespace, pod); err != nil {
			t.Fatal(err)
		}
		c.waitReplaced(t, pod, old)
		c.checkSettledMembers(t, 3)

		// In the recorded changes, ^NAME promotes a member and -NAME removes one.
		now := c.membershipChanges()[changes:]
		if len(now) != 2 || !strings.Contains(now[1], "^"+pod) || !strings.Contains(now[1], "-"+pod) {
			t.Errorf("replacing %s took the changes %q: want one that adds, and one that promotes and removes",
				pod, now)
		}
	}

	c.checkOnlyCluster(t, id)

	// The cluster ID is derived from the ID of the member that bootstrapped the cluster. If the new demo-0 led to the
	// same cluster ID, it could bootstrap the cluster a second time.
	r := c.get(t)
	if model.ClusterIDFor(string(r.UID), c.suite.sim.memberIDs(c.namespace)["demo-0"]) == id {
		t.Errorf("the new Pod 0 has the bootstrap member's ID, want a new ID: %s", describe(r))
	}

	c.checkStatusHistory(t)
}

// This test deletes one Pod, and then all Pods at once. The members come back with their data.
func TestDeletedPodsReturnWithTheirData(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)

	for _, pods := range [][]string{{"demo-2"}, podNames(3)} {
		uids := map[string]types.UID{}
		for _, p := range pods {
			uids[p] = c.pod(t, p).UID
		}

		if err := c.suite.sim.deletePods(t.Context(), c.namespace, pods...); err != nil {
			t.Fatal(err)
		}

		c.waitFor(t, "other Pods", func(r *api.RaftCluster) bool {
			for name, old := range uids {
				if now := c.pod(t, name); now.UID == "" || now.UID == old {
					return false
				}
			}
			return r.Status.ReadyReplicas == 3 && condition(r, api.ConditionReady).Status == metav1.ConditionTrue
		})

		// The Ready status may still be from before the deletion, so wait for the members themselves.
		err := wait(t.Context(), waitLimit, "all members", func() error { return c.settledMembersError(t, 3) })
		if err != nil {
			t.Fatal(err)
		}

		c.checkSameMemberIDs(t, originalIDs)
	}
}

func TestMemberWithDamagedDiskIsReplaced(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	old := c.suite.sim.memberIDs(c.namespace)["demo-1"]
	c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) {
		members["demo-1"].member.disk.corrupt = true
	})
	c.waitReplaced(t, "demo-1", old)
	c.checkSettledMembers(t, 3)
}

// TestQuorumLostAndBack makes two of three members unreachable. The operator reports the lost quorum and changes
// nothing. When the members are back, the cluster is Ready again.
func TestQuorumLostAndBack(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)
	originalIDs := c.suite.sim.memberIDs(c.namespace)

	// disconnect hides a member only from the operator. The simulation excludes a member from the quorum while its disk
	// is flagged as removed.
	majority := []string{"demo-1", "demo-2"}
	setOutOfQuorum := func(out bool) {
		c.suite.sim.withGroup(c.namespace, func(g *group, members map[string]*process) {
			for _, pod := range majority {
				members[pod].member.disk.removed = out
			}
		})
	}

	for _, pod := range majority {
		c.suite.sim.disconnect(c.namespace, pod)
	}
	setOutOfQuorum(true)
	lost := c.waitFor(t, "QuorumLost", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionAvailable).Reason == api.ReasonQuorumLost &&
			condition(r, api.ConditionAvailable).Status == metav1.ConditionFalse
	})
	checkCondition(t, lost, api.ConditionDegraded, metav1.ConditionTrue)
	checkConditionNotTrue(t, lost, api.ConditionReady)

	c.waitFor(t, "the status describes every member", func(r *api.RaftCluster) bool {
		message := condition(r, api.ConditionAvailable).Message
		return countListedMembers(r, originalIDs) == 3 &&
			strings.Contains(message, "demo-2 does not answer") &&
			hasLastKnownState(r, "demo-0")
	})

	for _, pod := range majority {
		c.suite.sim.reconnect(c.namespace, pod)
	}
	setOutOfQuorum(false)
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
	c.checkSameMemberIDs(t, originalIDs)
}

// countListedMembers counts the members that appear with their ID from ids both in status.members and in the message
// of the Available condition.
func countListedMembers(r *api.RaftCluster, ids map[string]string) (n int) {
	message := condition(r, api.ConditionAvailable).Message
	for _, m := range r.Status.Members {
		if m.ID == ids[m.Name] && strings.Contains(message, m.Name) && strings.Contains(message, "member "+m.ID) {
			n++
		}
	}
	return n
}

// hasLastKnownState reports whether the status has the incarnation, the term and the last log index of the member.
func hasLastKnownState(r *api.RaftCluster, name string) bool {
	i := slices.IndexFunc(r.Status.Members, func(m api.MemberStatus) bool { return m.Name == name })
	if i < 0 {
		return false
	}
	state := r.Status.Members[i].LastKnownState
	return state != nil && state.Incarnation > 0 && state.Term > 0 && state.LastIndex > 1
}

// The operator reports no quorum loss if only it cannot reach the members, or while the cluster is being deleted.
func TestNoFalseLossOfQuorum(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)

	// The member is ready but ignores the operator, so the availability is unknown. The finalizer keeps the RaftCluster
	// visible during its deletion below.
	c.suite.sim.cutOffOperator(c.namespace)
	c.kubectl(t, "patch", "raftcluster/demo", "--type=merge", "-p", `{"metadata":{"finalizers":["example.org/hold"]}}`)
	r := c.waitNotReady(t, api.ReasonMemberUnreachable, "demo-0 does not answer")
	checkCondition(t, r, api.ConditionAvailable, metav1.ConditionUnknown)
	checkEqual(t, "FailureTolerance", r.Status.FailureTolerance, nil)

	c.kubectl(t, "delete", "raftcluster/demo", "--wait=false")
	c.waitFor(t, "only Deleting", func(r *api.RaftCluster) bool { return r.Status.Reason == api.ReasonDeleting })
	c.checkNoEvent(t, api.EventQuorumLost)
	c.kubectl(t, "patch", "raftcluster/demo", "--type=merge", "-p", `{"metadata":{"finalizers":null}}`)
}

// If a majority has lost its data, the cluster is Stalled, and the operator repairs nothing by itself.
func TestLostMajorityOfDisksStalls(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-1", "demo-2"); err != nil {
		t.Fatal(err)
	}

	r := c.waitFor(t, "Stalled by QuorumLost", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonQuorumLost
	})
	checkNoCondition(t, r, api.ConditionReconciling)
	c.checkOnlyCluster(t, id)
}

// The operator never bootstraps a cluster again once it has served clients.
func TestNoBootstrapAfterAllDisksAreLost(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, podNames(3)...); err != nil {
		t.Fatal(err)
	}

	r := c.waitFor(t, "AllMembersLost", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonAllMembersLost
	})
	c.checkNotWrittenFor(t, 3*time.Second, r.ResourceVersion)
	checkEqual(t, "status.clusterID", r.Status.ClusterID, id)
	if got := c.clusterIDs(); len(got) != 0 {
		t.Errorf("cluster IDs of the running members = %v, want none", got)
	}
}

// The cluster is Stalled while a Pod has the data of another cluster, and recovers afterwards.
func TestMemberOfAnotherClusterStalls(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID

	setClusterID := func(cluster string) {
		c.suite.sim.withGroup(c.namespace, func(_ *group, members map[string]*process) {
			members["demo-1"].member.disk.cluster = cluster
		})
	}

	setClusterID("00000000deadbeef")
	c.waitFor(t, "ClusterIDMismatch", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionStalled).Reason == api.ReasonClusterIDMismatch
	})
	setClusterID(id)
	c.waitReady(t)
	c.checkSettledMembers(t, 3)
}

// A failed member is reported while the others serve clients.
func TestOneMemberDownIsDegraded(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	c.waitReady(t)

	// Fail one follower. The simulation treats a member as down while its disk is flagged as removed.
	c.suite.sim.withGroup(c.namespace, func(g *group, members map[string]*process) {
		for name, p := range members {
			if p.member.disk.member != g.leader && name != "demo-0" {
				p.member.disk.removed = true
				return
			}
		}
	})

	r := c.waitFor(t, "Degraded", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionDegraded).Status == metav1.ConditionTrue &&
			condition(r, api.ConditionDegraded).Reason == api.ReasonMemberUnhealthy
	})
	checkCondition(t, r, api.ConditionAvailable, metav1.ConditionTrue)
}

// TestClaimDeletedUnderARunningMember deletes the claim of a running member. Kubernetes keeps the claim until the Pod
// stops, so its data is lost at the next restart. The operator replaces the member before that. With a single member it
// changes nothing.
func TestClaimDeletedUnderARunningMember(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	for _, pod := range []string{"demo-2", "demo-0"} {
		old := c.suite.sim.memberIDs(c.namespace)[pod]
		c.kubectl(t, "delete", "pvc", "data-"+pod, "--wait=false")
		c.waitReplaced(t, pod, old)
		c.checkSettledMembers(t, 3)
	}

	c.checkOnlyCluster(t, id)

	// A single member cannot be replaced. Even a new Pod template must not restart it, because that would lose the
	// data.
	c.scale(t, 1)
	c.waitReady(t)
	c.checkSettledMembers(t, 1)
	c.kubectl(t, "delete", "pvc", "data-demo-0", "--wait=false")
	before := c.suite.sim.memberIDs(c.namespace)
	c.setSpec(t, "{replicas: 1, podTemplate: {metadata: {annotations: {note: new}}}}")

	c.waitFor(t, "a warning", func(r *api.RaftCluster) bool {
		return strings.Contains(condition(r, api.ConditionReady).Message,
			"volume claim data-demo-0 is being deleted, and its data is lost when the Pod stops")
	})
	checkEqual(t, "ID of the only member", c.suite.sim.memberIDs(c.namespace)["demo-0"], before["demo-0"])
}
