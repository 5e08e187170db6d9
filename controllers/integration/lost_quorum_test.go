//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// After a quorum loss, spec.recovery creates a new cluster from one surviving member. The operator first publishes a
// plan, which is a hash of the facts that it has observed. Only when the user confirms that plan does it stop all Pods
// and run a Job on the survivor's volume.

// recoverySpec returns the spec of a cluster of three that is recovered from demo-1.
func recoverySpec(id, confirm string) string {
	return fmt.Sprintf(
		"{replicas: 3, recovery: {clusterID: '%s', survivor: demo-1, abandon: [demo-2, demo-0], confirm: '%s'}}",
		id, confirm)
}

// breakMajority makes the disks of all members except demo-1 unreadable, and returns a function that repairs them.
func (c *cluster) breakMajority() (repair func()) {
	var a, b *disk
	c.suite.sim.withGroup(c.namespace, func(g *group, members map[string]*process) {
		a, b = members["demo-0"].member.disk, members["demo-2"].member.disk
		a.corrupt = true
		b.corrupt = true
		g.leader = ""
	})
	return func() {
		c.suite.sim.withGroup(c.namespace, func(*group, map[string]*process) { a.corrupt, b.corrupt = false, false })
	}
}

// waitPlan waits for a recovery plan that differs from earlier, and returns it.
func (c *cluster) waitPlan(t *testing.T, earlier string) string {
	t.Helper()
	return c.waitFor(t, "a new plan", func(r *api.RaftCluster) bool {
		p := r.Status.Recovery
		return p != nil && p.Phase == api.PhasePlanned && p.Plan != earlier &&
			condition(r, api.ConditionReady).Reason == api.ReasonRecoveryPlanned
	}).Status.Recovery.Plan
}

// This test covers rejected recoveries, the confirmation of an outdated plan, and a quorum that returns. None of them
// may stop a Pod.
func TestUnconfirmedRecoveryStopsNoPod(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	pods, repair := c.podUIDs(t), c.breakMajority()

	// These requests have the wrong cluster ID, a survivor without readable data, and an incomplete list of abandoned
	// members.
	for quote, spec := range map[string]string{
		"status.clusterID is " + id: recoverySpec("00000000000000ab", ""),
		"demo-0 does not report": "{replicas: 3, recovery: {clusterID: '" + id +
			"', survivor: demo-0, abandon: [demo-1, demo-2]}}",
		"set abandon to [demo-0, demo-2]": "{replicas: 3, recovery: {clusterID: '" + id +
			"', survivor: demo-1, abandon: [demo-2]}}",
	} {
		c.setSpec(t, spec)
		c.waitNotReady(t, api.ReasonRecoveryRefused, quote)
	}

	// A valid request without a confirmation only produces a plan.
	c.setSpec(t, recoverySpec(id, ""))
	first := c.waitPlan(t, "")
	evidence := c.get(t).Status.Recovery.Evidence
	if len(evidence) != 3 || !strings.Contains(evidence[1], "last answered at") {
		t.Errorf("Evidence = %q, want 3 lines, with \"last answered at\" for demo-0 in the second", evidence)
	}

	// The survivor's log advances, so the confirmed plan is outdated.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.commit++ })
	c.setSpec(t, recoverySpec(id, first))
	c.waitPlan(t, first)
	c.waitNotReady(t, api.ReasonRecoveryPlanned, "is not the current plan")

	// When the quorum returns, the plan is dropped.
	repair()
	r := c.waitReady(t)
	checkEqual(t, "status.recovery after the quorum returned", r.Status.Recovery, nil)
	checkEqual(t, "ClusterID", r.Status.ClusterID, id)
	checkEqual(t, "Pod UIDs", fmt.Sprint(c.podUIDs(t)), fmt.Sprint(pods))
}

// If members do not respond, a recovery is planned only once their volumes are confined to nodes that are out of
// service.
func TestRecoveryWithSilentMembers(t *testing.T) {
	c := newCluster(t, "")
	c.createNodes(t, "silent-a", "silent-b", "silent-c") // the nodes of other tests must not reach its volumes
	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {nodeSelector: {pool: "+c.namespace+"}}}}")
	c.runOperator(t, withNodeAccess)
	id := c.waitReady(t).Status.ClusterID

	// New nodes are not ready, because no kubelet reports for them.
	c.kubectl(t, "patch", "node", c.namespace+"-1", "--subresource=status",
		"-p", "status: {conditions: [{type: Ready, status: 'True'}]}")

	// demo-0 and demo-2 stop responding, so the operator cannot know whether they still have their data.
	c.breakMajority()
	c.suite.sim.disconnect(c.namespace, "demo-0")
	c.suite.sim.disconnect(c.namespace, "demo-2")
	c.kubectl(t, "patch", "raft/demo", "--type=merge", "-p", "spec: "+recoverySpec(id, ""))
	c.waitNotReady(t, api.ReasonRecoveryRefused, "(demo-0, demo-2) may still have their data")

	// The volumes have no node affinity, so their Pods could start on the remaining node.
	c.kubectl(t, "taint", "node", c.namespace+"-0", c.namespace+"-2", corev1.TaintNodeOutOfService+":NoSchedule")
	c.waitNotReady(t, api.ReasonRecoveryRefused, "members that do not answer (demo-0, demo-2)")

	// Now each of the two volumes can be reached only from a node that is out of service.
	c.bindToZone(t, "data-demo-0", "silent-a")
	c.bindToZone(t, "data-demo-2", "silent-c")
	c.waitNotReady(t, api.ReasonRecoveryPlanned, "members on out-of-service nodes (demo-0, demo-2)")
}

// After a failed recovery Job, the Pods stay stopped, even if spec.recovery is removed, until the user deletes the Job
// and its repetition succeeds.
func TestFailedRecoveryKeepsPodsStopped(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	repair := c.breakMajority()
	c.setSpec(t, recoverySpec(id, ""))
	c.setSpec(t, recoverySpec(id, c.waitPlan(t, "")))
	c.endJob(t, c.waitJob(t, "demo-recovery"), admin.JobResult{Error: "the store is damaged"})
	r := c.waitNotReady(t, api.ReasonRecovering, "has failed: the store is damaged")
	checkEqual(t, "Replicas after a failed Job", r.Status.Replicas, 0)
	checkCondition(t, r, api.ConditionStalled, metav1.ConditionTrue)

	// The old disks become readable and the request is removed, but the half-done recovery must still be completed.
	repair()
	c.setSpec(t, "replicas: 3")
	c.waitFor(t, "the new spec is seen", func(r *api.RaftCluster) bool {
		return r.Status.ObservedGeneration == r.Generation
	})
	job := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "demo-recovery"}}
	err := c.suite.api.Delete(t.Context(), job, client.PropagationPolicy(metav1.DeletePropagationBackground))
	if err != nil {
		t.Fatal(err)
	}

	c.endJob(t, c.waitJob(t, job.Name), admin.JobResult{})
	checkClusterReplaced(t, c.waitReady(t), id)
}

// checkClusterReplaced checks that r has a new cluster ID, and lists only the ID old as abandoned.
func checkClusterReplaced(t *testing.T, r *api.RaftCluster, old string) {
	t.Helper()
	if r.Status.ClusterID == old {
		t.Errorf("ClusterID = %s, want a new ID", old)
	}
	if got := r.Status.AbandonedClusterIDs; !slices.Equal(got, []string{old}) {
		t.Errorf("AbandonedClusterIDs = %v, want [%s]", got, old)
	}
}

// TestRecoveryWithCrashes recovers with operators that crash at every step. The other disks become readable while the
// Job runs: the simulation fails if their members start in the old cluster, or if a member's Pod exists together with
// the Job's Pod.
func TestRecoveryWithCrashes(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	op := c.runOperator(t)
	old := c.waitReady(t).Status.ClusterID
	before, repair := c.suite.sim.memberIDs(c.namespace), c.breakMajority()
	c.setSpec(t, recoverySpec(old, ""))
	confirm := c.waitPlan(t, "")
	if err := op.crash(); err != nil {
		t.Fatal(err)
	}

	c.setSpec(t, recoverySpec(old, confirm))
	var created []string

	// Each operator loses the response to its first write that changes the status, the StatefulSet or the Job.
	afterFirstWrite := func(request string) (crash, afterRequest bool) {
		return slices.Contains([]string{
			"update raftclusters/status", "patch statefulsets", "create jobs", "delete jobs",
		}, request), true
	}

	// Whenever a recovery Job is running, complete it, and record the ID of the cluster that it has created.
	c.runCrashingOperators(t, rand.New(rand.NewPCG(c.suite.seed, 0)), afterFirstWrite, "the recovery", func() bool {
		if p := c.jobPod(t, "demo-recovery"); p != nil {
			repair()
			c.endJob(t, p, admin.JobResult{})
			created = append(created, argument(p, "--cluster-id"))
		}
		return c.get(t).Status.Recovery.Phase == api.PhaseComplete
	})

	c.runOperator(t)
	r := c.waitReady(t)
	checkClusterReplaced(t, r, old)
	c.checkOnlyCluster(t, r.Status.ClusterID)
	if !slices.Equal(created, []string{r.Status.ClusterID}) {
		t.Errorf("Jobs created the clusters %v, want only %s", created, r.Status.ClusterID)
	}

	for name, id := range c.suite.sim.memberIDs(c.namespace) {
		if id == before[name] {
			t.Errorf("%s kept its member ID %s, want a new ID", name, id)
		}
	}

	if c.exists(t, "demo-recovery", &batchv1.Job{}) {
		t.Error("the recovery Job still exists, want it deleted")
	}

	c.checkSettledMembers(t, 3)
	c.checkStatusHistory(t)
}

// TestRecoveryOfLostDisks recovers a cluster whose other two disks are deleted.
func TestRecoveryOfLostDisks(t *testing.T) {
	c := newCluster(t, "replicas: 3")
	c.runOperator(t)
	old := c.waitReady(t).Status.ClusterID
	c.breakMajority()
	if err := c.suite.sim.loseDisks(t.Context(), c.namespace, "demo-0", "demo-2"); err != nil {
		t.Fatal(err)
	}

	c.setSpec(t, recoverySpec(old, ""))
	c.setSpec(t, recoverySpec(old, c.waitPlan(t, "")))
	c.endJob(t, c.waitJob(t, "demo-recovery"), admin.JobResult{})
	s := c.waitReady(t).Status
	if s.ClusterID == old {
		t.Errorf("ClusterID = %s, want a new ID", old)
	}
	checkEqual(t, "Recovery.Phase", s.Recovery.Phase, api.PhaseComplete)
	checkEqual(t, "Recovery.NewClusterID", s.Recovery.NewClusterID, s.ClusterID)

	c.checkSettledMembers(t, 3)
}
