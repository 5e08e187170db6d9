//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// spec.restoreInPlace replaces the data of an existing cluster from a backup. The operator first publishes a plan, or
// rejects the request. Once the user confirms the plan, it stops the members and runs a Job on the first member's
// volume.

// patchRestore merges fields into spec.restoreInPlace.
func (c *cluster) patchRestore(t *testing.T, fields string) {
	t.Helper()
	c.kubectl(t, "patch", "raft/demo", "--type=merge", "-p", "spec: {restoreInPlace: {"+fields+"}}")
}

// requestRestore requests an in-place restore without confirming it.
func (c *cluster) requestRestore(t *testing.T, from string) {
	t.Helper()
	c.patchRestore(t, fmt.Sprintf("clusterID: %q, file: db, from: %s", c.get(t).Status.ClusterID, from))
}

// waitRestorePhase waits until the in-place restore has the phase and a message that contains text. It returns the
// plan, which the user copies into the spec to confirm or cancel the restore.
func (c *cluster) waitRestorePhase(t *testing.T, phase api.Phase, text string) string {
	t.Helper()
	return c.waitFor(t, fmt.Sprintf("the restore is %s: %s", phase, text), func(r *api.RaftCluster) bool {
		s := r.Status.RestoreInPlace
		return s != nil && s.Phase == phase && strings.Contains(s.Message, text) &&
			r.Status.ObservedGeneration == r.Generation
	}).Status.RestoreInPlace.Plan
}

// bindToZone binds the claim to a volume that only the nodes of one zone can reach.
func (c *cluster) bindToZone(t *testing.T, claim, zone string) {
	t.Helper()
	manifest := strings.NewReplacer(corev1.LabelHostname, corev1.LabelTopologyZone, deletedNode, zone)
	volume := &corev1.PersistentVolume{}
	if err := yaml.Unmarshal([]byte(manifest.Replace(volumeOnDeletedNode)), volume); err != nil {
		t.Fatal(err)
	}

	volume.Name = c.namespace + "-" + claim
	c.create(t, volume)
	c.kubectl(t, "patch", "pvc/"+claim, "-p", "spec: {volumeName: "+volume.Name+"}")
}

// An in-place restore is rejected exactly as long as no schedulable node can reach its volumes.
func TestRestoreInPlaceCordoned(t *testing.T) {
	c := newCluster(t, "")

	// Create four ready nodes. demo-N runs on node N, and node 3 is a spare in demo-0's zone.
	c.createNodes(t, "north", "south", "east", "north")
	node := func(n int) string { return fmt.Sprintf("%s-%d", c.namespace, n) }
	for n := range 4 {
		c.kubectl(t, "patch", "node", node(n), "-p", "spec: {taints: null}")
		c.kubectl(t, "patch", "node", node(n), "--subresource=status",
			"-p", "status: {conditions: [{type: Ready, status: 'True'}]}")
	}

	c.setSpec(t, "{replicas: 3, podTemplate: {spec: {nodeSelector: {pool: "+c.namespace+"}}}}")
	c.runOperator(t, withNodeAccess)
	c.waitReady(t)
	c.bindToZone(t, "data-demo-0", "north")

	// No schedulable node can reach the volume of demo-0.
	c.kubectl(t, "cordon", node(0), node(3))
	c.requestRestore(t, bucketOne)
	c.waitRestorePhase(t, api.PhaseRefused, "kubectl uncordon "+node(0))

	// The member's own node stays cordoned, but its volume can move.
	c.kubectl(t, "uncordon", node(3))
	c.waitRestorePhase(t, api.PhasePlanned, "")

	// The Job must mount both volumes, but the backup volume is in another zone.
	c.createBackupVolume(t)
	c.bindToZone(t, "backups", "south")
	c.requestRestore(t, "{s3: null, volume: {claimName: backups}}")
	c.waitRestorePhase(t, api.PhaseRefused, "both the backup volume and the volume of demo-0")
}

// A stuck rolling update prevents an in-place restore only while the cluster is serving. Once the cluster is down, both
// canceling and completing the restore bring it back, and it never serves with fewer than three voters.
func TestRestoreInPlaceBadImage(t *testing.T) {
	c := newCluster(t, "{replicas: 3}")
	c.runOperator(t)
	before := c.waitReady(t).Status
	serves := func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionAvailable).Status == metav1.ConditionTrue
	}

	// The rolling update gets stuck at its first Pod. The restore is canceled in the first round, and completed in the
	// second.
	c.setSpec(t, "{replicas: 3, image: 'raftsman:bad'}")
	c.requestRestore(t, bucketOne)
	for _, cancel := range []bool{true, false} {
		c.waitNotReady(t, api.ReasonPodBlocked, "ImagePullBackOff")
		c.waitRestorePhase(t, api.PhaseRefused, "no member is ready with image raftsman:bad")

		// All Pods come back with the bad image, so the cluster is down and the restore is accepted.
		if err := c.suite.sim.deletePods(t.Context(), c.namespace, "demo-0", "demo-1", "demo-2"); err != nil {
			t.Fatal(err)
		}

		plan := c.waitRestorePhase(t, api.PhasePlanned, "")
		c.patchRestore(t, "confirm: "+plan)

		// The Job must use the last image that worked.
		job := c.waitJob(t, "demo-restore")
		if image := memberContainer(job).Image; image != before.Image {
			t.Errorf("the Job runs %s, want %s", image, before.Image)
		}

		if cancel {
			c.patchRestore(t, "cancel: "+plan)
			c.waitRestorePhase(t, api.PhaseCanceled, "needs a new request")
			c.patchRestore(t, "confirm: null, cancel: null")
		} else {
			c.endJob(t, job, restoreResult(7))
		}
		if r := c.waitFor(t, "the cluster serves", serves); (r.Status.ClusterID == before.ClusterID) != cancel {
			t.Errorf("ClusterID = %s after %s, want the same ID: %t", r.Status.ClusterID, before.ClusterID, cancel)
		}
	}

	for _, r := range c.suite.seen.statusesOf(c) {
		if serves(&r) && r.Status.VotingMembers < 3 {
			t.Fatalf("the cluster served with %d voters, want 3: %s", r.Status.VotingMembers, describe(&r))
		}
	}
}
