//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// With spec.bootstrap.restore, the operator creates a cluster by running the Job demo-restore on the first member's
// volume. The Job runs no program here: waitJob returns its Pod, and endJob ends it with a result that the test
// chooses.

// bucketOne is a location for backups.
const bucketOne = "{s3: {bucket: one}}"

// restoreResult returns the result of a successful restore. The new cluster starts 1000 revisions higher.
func restoreResult(revision int64) admin.JobResult {
	return admin.JobResult{Location: "s3://one/a.db", Revision: revision, NewRevision: revision + 1000}
}

// A restore fails for lack of space, and succeeds on a larger volume. The RaftCluster is then deleted and applied
// again, and keeps the data on its volumes instead of restoring again.
func TestRestoreSucceedsAfterFailedAttempt(t *testing.T) {
	c := newCluster(t, "{replicas: 3, bootstrap: {restore: {from: "+bucketOne+", revision: 7}}}")
	c.runOperator(t)
	p := c.waitJob(t, "demo-restore")
	id := c.get(t).Status.ClusterID
	checkArguments(t, p, "--from=s3://one/", "--revision=7", "--name=demo-0", "--cluster-id="+id)
	c.endJob(t, p, admin.JobResult{Error: "no space left on device"})
	r := c.waitNotReady(t, api.ReasonRestoreFailed, "no space left on device")
	checkEqual(t, "reason of Stalled", condition(r, api.ConditionStalled).Reason, api.ReasonRestoreFailed)
	checkEqual(t, "Replicas after a failed restore", r.Status.Replicas, 0)
	checkContains(t, "Restore.Message", r.Status.Restore.Message, "no space left")

	// Raising the volume size repeats the restore.
	const larger = "{replicas: 3, storage: {size: 2Gi}, bootstrap: {restore: {from: " + bucketOne + ", revision: 7}}}"
	c.setSpec(t, larger)
	p = c.waitJob(t, "demo-restore")
	claim := (&corev1.PersistentVolumeClaim{})
	if !c.exists(t, "data-demo-0", claim) || claim.Spec.Resources.Requests.Storage().String() != "2Gi" {
		t.Errorf("the restore is repeated on a volume of %s, want 2Gi", claim.Spec.Resources.Requests.Storage())
	}
	// The spec has no public keys, so the Job must not get any.
	checkTrustedKeys(t, p)

	// The second attempt succeeds, and its result appears in the status.
	result := restoreResult(7)
	result.Time = time.Date(2026, 12, 24, 14, 5, 0, 0, time.UTC)
	result.Branch = "00000000000000ab-1"
	result.Unused = []string{"revisions 8 to 9"}
	result.Warnings = []string{"a backup is damaged"}
	c.endJob(t, p, result)
	r = c.waitReady(t)
	want := &api.RestoreStatus{
		Phase:              api.PhaseComplete,
		Source:             "s3://one/a.db",
		Revision:           7,
		Time:               &metav1.Time{Time: result.Time},
		Branch:             result.Branch,
		NewRevision:        1007,
		SignaturesVerified: new(false),
		Unused:             result.Unused,
		Warnings:           result.Warnings,
	}
	if !equality.Semantic.DeepEqual(r.Status.Restore, want) {
		t.Errorf("status.restore = %+v, want %+v", r.Status.Restore, want)
	}
	c.waitEventMessage(t, api.EventRestored, "restored revision 7 of 2026-12-24T14:05:00Z")
	c.checkSettledMembers(t, 3)
	c.checkStatusHistory(t)

	// A recreated RaftCluster finds its volumes, and skips the restore.
	c.delete(t)
	err := wait(t.Context(), waitLimit, "the objects are deleted", func() error { return c.remainingObjects(t) })
	if err != nil {
		t.Fatal(err)
	}
	c.setSpec(t, larger)
	r = c.waitReady(t)
	c.checkOnlyCluster(t, id)
	checkEqual(t, "Restore.Phase", r.Status.Restore.Phase, api.PhaseSkipped)
	checkContains(t, "Restore.Message", r.Status.Restore.Message, "nothing was restored")
	checkEqual(t, "a restore Job exists", c.exists(t, "demo-restore", &batchv1.Job{}), false)
}

// TestRestoreGrowsVolumes checks that a restore that does not fit is repeated on larger volumes, up to maxSize.
func TestRestoreGrowsVolumes(t *testing.T) {
	c := newCluster(t, "{replicas: 3, storage: {size: 1Gi, maxSize: 3Gi}, backup: {target: "+bucketOne+"}}")
	c.runOperator(t)

	// The restore fills volumes of 1 GiB and 2 GiB. The next doubling is capped at maxSize.
	for _, size := range []int64{1 << 30, 2 << 30} {
		p := c.waitJob(t, "demo-restore")
		c.endJob(t, p, admin.JobResult{Error: "no space left on device", FullVolumeBytes: size})
		c.waitGone(t, p.Name, &corev1.Pod{})
	}

	c.endJob(t, c.waitJob(t, "demo-restore"), restoreResult(7))
	if r := c.waitReady(t); r.Status.VolumeSize.String() != "3Gi" {
		t.Errorf("the restored cluster has volumes of %s, want 3Gi", r.Status.VolumeSize)
	}
}

// A running Job is replaced when the restore in the spec changes. Once the restore is complete, it can be removed from
// the spec and added back, but it cannot select another state.
func TestChangedRestoreReplacesRunningJob(t *testing.T) {
	c := newCluster(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", revision: 7}}}")
	c.runOperator(t)
	first := c.waitJob(t, "demo-restore")
	c.setSpec(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", revision: 8}}}")
	c.waitGone(t, first.Name, &corev1.Pod{})
	second := c.waitJob(t, "demo-restore")
	checkArguments(t, second, "--revision=8")
	c.endJob(t, second, restoreResult(8))
	c.waitReady(t)

	// Removing the revision, or the whole restore, is allowed. In both states, revision 9 is rejected and the original
	// revision 8 is accepted.
	for _, later := range []string{"{replicas: 1, bootstrap: {restore: {from: " + bucketOne + "}}}", "{replicas: 1}"} {
		c.setSpec(t, later)
		c.waitReady(t)
		err := c.apply(t.Context(), "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", revision: 9}}}")
		if err == nil || !strings.Contains(err.Error(), "cannot select another state") {
			t.Errorf("another revision after %s: error = %v, want \"cannot select another state\"", later, err)
		}

		c.setSpec(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", revision: 8}}}")
		c.waitReady(t)
	}
}

// The restored disk is lost before the cluster is initialized. The operator restores again, into a cluster with another
// ID, and meanwhile the status does not report the lost restore.
func TestRestoreRepeatsAfterDiskLoss(t *testing.T) {
	c := newCluster(t, "{replicas: 3, bootstrap: {restore: {from: "+bucketOne+"}}}")
	c.runOperator(t)
	p, w := c.waitJob(t, "demo-restore"), c.suite.sim
	first := argument(p, "--cluster-id")
	c.endJob(t, p, restoreResult(7))

	// Keep the learners from catching up, so that demo-0 stays the only voter.
	w.mu.Lock()
	w.groups[first].slow = true
	w.mu.Unlock()
	c.waitFor(t, "two learners", func(r *api.RaftCluster) bool { return r.Status.Learners == 2 })
	c.waitNotReady(t, api.ReasonWaitingForLearnerCatchUp, "the restored cluster will then open to clients")
	if err := w.loseDisks(t.Context(), c.namespace, "demo-0"); err != nil {
		t.Fatal(err)
	}

	c.endJob(t, c.waitJob(t, "demo-restore"), restoreResult(8))
	restored := c.waitReady(t).Status
	if restored.ClusterID == first {
		t.Errorf("ClusterID = %s as before, want a new ID", first)
	}
	checkEqual(t, "Restore.Revision", restored.Restore.Revision, 8)

	c.checkSettledMembers(t, 3)
	for _, r := range c.suite.seen.statusesOf(c) {
		if s := r.Status; s.ClusterID != first && s.Restore != nil && s.Restore.Revision == 7 {
			t.Fatalf("the status reports the restore of the lost cluster: %s", describe(&r))
		}
	}
}

// A cluster with spec.backup restores from its own target by default. It keeps retrying an unreachable target without
// manual intervention, and the restore cannot be skipped once it has begun. When the RaftCluster is applied again to
// existing volumes, it keeps their data.
func TestDefaultBootstrap(t *testing.T) {
	const backup = "replicas: 1, backup: {target: " + bucketOne + "}"
	c := newCluster(t, "{"+backup+"}")
	c.runOperator(t)

	// While the Job is running, neither removing spec.backup nor requesting an empty cluster is allowed.
	first := c.waitJob(t, "demo-restore")
	checkArguments(t, first, "--from="+c.directory("one"), "--or-empty")
	for _, spec := range []string{"replicas: 1", "{" + backup + ", bootstrap: {empty: {}}}"} {
		if err := c.apply(t.Context(), spec); err == nil || !strings.Contains(err.Error(), "a restore has begun") {
			t.Errorf("applying %s during the restore: error = %v, want \"a restore has begun\"", spec, err)
		}
	}

	// The first attempt cannot reach the bucket. The second finds no backups, and creates an empty cluster.
	c.endJob(t, first, admin.JobResult{Error: "connection refused", Unreachable: true})
	c.waitGone(t, first.Name, &corev1.Pod{})
	c.endJob(t, c.waitJob(t, "demo-restore"), admin.JobResult{Empty: true})
	r := c.waitReady(t)
	checkEqual(t, "StartedEmpty without backups", r.Status.Restore.StartedEmpty, true)

	explains := func(r api.RaftCluster) bool {
		ready := condition(&r, api.ConditionReady)
		return ready.Reason == api.ReasonBackupsUnreachable && strings.Contains(ready.Message, "connection refused")
	}
	if !slices.ContainsFunc(c.suite.seen.statusesOf(c), explains) {
		t.Error("no status had the reason BackupsUnreachable with the Job's error")
	}

	// From now on the manifest may rule out an empty start, but it cannot select another state.
	if err := c.apply(t.Context(), "{"+backup+", bootstrap: {restore: {revision: 7}}}"); err == nil {
		t.Error("adding a restore of a revision to a running cluster succeeded, want an error")
	}
	c.setSpec(t, "{"+backup+", bootstrap: {restore: {}}}")
	c.waitReady(t)

	// A recreated RaftCluster keeps the data on its volumes.
	c.delete(t)
	c.waitGone(t, "demo-0", &corev1.Pod{})
	c.setSpec(t, "{"+backup+"}")
	checkEqual(t, "ClusterID after applying again", c.waitReady(t).Status.ClusterID, r.Status.ClusterID)
}

// The default restore waits while another cluster writes to its directory. With its own prefix, the cluster starts.
func TestDefaultBootstrapBesideAnotherWriter(t *testing.T) {
	c := newCluster(t, "{replicas: 1, backup: {target: "+bucketOne+"}}")
	c.runOperator(t)
	first := c.waitJob(t, "demo-restore")
	want := corev1.EnvVar{Name: admin.QuietPeriodVariable, Value: "1m30s"}
	if got := memberContainer(first).Env; !slices.Contains(got, want) {
		t.Errorf("variables of the Job = %v, want %v among them", got, want)
	}

	c.endJob(t, first, admin.JobResult{Error: "a new object", InUse: true})
	c.waitGone(t, first.Name, &corev1.Pod{})
	second := c.waitJob(t, "demo-restore")
	c.waitNotReady(t, api.ReasonBackupTargetInUse, "set a different prefix")

	c.setSpec(t, "{replicas: 1, backup: {target: {s3: {bucket: one, prefix: own}}}}")
	c.waitGone(t, second.Name, &corev1.Pod{})
	c.endJob(t, c.waitJob(t, "demo-restore"), admin.JobResult{Empty: true})
	checkEqual(t, "TargetInUse", c.waitReady(t).Status.Restore.TargetInUse, false)
}

// If the default restore cannot choose between several histories, the user can specify one. The restore may then no
// longer start empty.
func TestDefaultBootstrapCorrected(t *testing.T) {
	const backup = "replicas: 1, backup: {target: " + bucketOne + "}"
	c := newCluster(t, "{"+backup+"}")
	c.runOperator(t)
	c.endJob(t, c.waitJob(t, "demo-restore"), admin.JobResult{Error: "set the cluster ID"})
	c.waitNotReady(t, api.ReasonRestoreFailed, "set the cluster ID")

	c.setSpec(t, "{"+backup+", bootstrap: {restore: {sourceClusterID: 00000000000000ab}}}")
	p := c.waitJob(t, "demo-restore")
	checkArguments(t, p, "--from="+c.directory("one"), "--from-cluster=00000000000000ab")
	if args := memberContainer(p).Args; slices.Contains(args, "--or-empty") {
		t.Errorf("Job arguments = %q, want no --or-empty", args)
	}
}

// backupVolume is a location on the volume that createBackupVolume creates.
const backupVolume = "{volume: {claimName: backups}}"

// createBackupVolume creates a volume on a node on which the scheduler would not start a member.
func (c *cluster) createBackupVolume(t *testing.T) {
	t.Helper()
	claim := &corev1.PersistentVolumeClaim{Spec: claimSpec()}
	claim.Namespace, claim.Name = c.namespace, "backups"
	claim.Annotations = map[string]string{annotationNode: "node-1"}
	c.create(t, claim)
}

// TestRestoreFromLocalVolume checks that the Job, not a member, decides on which node the first member's volume is.
func TestRestoreFromLocalVolume(t *testing.T) {
	c := newCluster(t, "{replicas: 3, bootstrap: {restore: {from: "+backupVolume+", file: db, skipHashCheck: true}}}")
	c.createBackupVolume(t)
	c.runOperator(t)

	p := c.waitJob(t, "demo-restore")
	checkArguments(t, p, "--file=db", "--skip-hash-check=true", "--cluster-id="+c.get(t).Status.ClusterID)
	c.endJob(t, p, restoreResult(7))
	r := c.waitReady(t)
	checkEqual(t, "VotingMembers", r.Status.VotingMembers, 3)
	checkEqual(t, "Restore.Revision", r.Status.Restore.Revision, 7)
	c.checkStatusHistory(t)
}

// The restore source changes to a volume on another node, after the first member's volume has been bound. The status
// quotes the scheduler, and the advice in the status works.
func TestRestoreUnschedulable(t *testing.T) {
	c := newCluster(t, "{replicas: 1, bootstrap: {restore: {from: "+bucketOne+", timeout: 2s}}}")
	c.createBackupVolume(t)
	c.runOperator(t)

	// The first Job binds the member's volume to its node, and then times out.
	c.waitNotReady(t, api.ReasonRestoreFailed, "not complete after 2s (timeout)")

	c.setSpec(t, "{replicas: 1, bootstrap: {restore: {from: "+backupVolume+"}}}")
	r := c.waitNotReady(t, api.ReasonPodBlocked, "Job demo-restore cannot run: Unschedulable")
	checkContains(t, "Restore.Message", r.Status.Restore.Message, "delete the claim data-demo-0")

	c.kubectl(t, "delete", "pvc", "data-demo-0", "--wait=false")
	c.endJob(t, c.waitJob(t, "demo-restore"), restoreResult(7))
	c.waitReady(t)
}
