//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// waitOwner waits until the condition OwnsBackupLocation has the reason, and its message contains the text.
func (c *cluster) waitOwner(t *testing.T, reason, text string) {
	t.Helper()
	r := &api.RaftCluster{}
	c.waitCondition(t, c.name, r, &r.Status.Conditions, api.ConditionOwnsBackupLocation, reason, text)
}

// The status follows the leader's report. The operator records hibernation and deletion once the members have stopped.
func TestOwnerOfTheBackupLocation(t *testing.T) {
	const backup = "image: localhost/raftsman:0.4.0, bootstrap: {empty: {}}, " +
		"backup: {target: {s3: {bucket: one, credentialsSecretName: s3}}}"
	c := newCluster(t, "{replicas: 1, "+backup+"}")
	c.runOperator(t)
	id := c.waitReady(t).Status.ClusterID
	report := func(o admin.Ownership) {
		c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) {
			g.archive = &admin.Archive{Revision: 7, Until: time.Now(), Ownership: o}
		})
	}

	report(admin.Ownership{Owner: "00000000000000c2", Problem: "it was replaced"})
	c.waitOwner(t, api.ReasonNotLocationOwner, "it was replaced")
	c.waitEventMessage(t, api.ReasonNotLocationOwner, "it was replaced; runbook: NotLocationOwner")
	report(admin.Ownership{Owner: id, Caveat: "no conditional writes"})
	c.waitOwner(t, api.ReasonLocationOwned, "no conditional writes")

	c.setSpec(t, "{replicas: 0, "+backup+"}")
	hibernating := c.waitJob(t, "demo-owner")
	checkEqual(t, "the member's Pod exists beside the Job", c.exists(t, "demo-0", &corev1.Pod{}), false)
	checkArguments(t, hibernating, "--state=hibernating", "--cluster-id="+id)
	c.waitOwner(t, api.ReasonOwnerUnchecked, "does not record yet")
	c.endJob(t, hibernating, admin.JobResult{ClusterID: id})
	c.waitOwner(t, api.ReasonHibernationRecorded, "")

	c.setSpec(t, "{replicas: 1, "+backup+"}")
	c.waitReady(t)
	c.waitOwner(t, api.ReasonLocationOwned, "")

	c.delete(t)
	var stopped *corev1.Pod
	c.waitFor(t, "a Job records the deletion", func(*api.RaftCluster) bool {
		jobs := &batchv1.JobList{}
		if err := c.suite.api.List(t.Context(), jobs, client.InNamespace(c.namespace)); err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(jobs.Items, func(j batchv1.Job) bool { return strings.HasPrefix(j.Name, "demo-owner-") })
		if i >= 0 {
			stopped = c.jobPod(t, jobs.Items[i].Name)
		}
		return stopped != nil
	})
	checkEqual(t, "the member's Pod exists beside the Job", c.exists(t, "demo-0", &corev1.Pod{}), false)
	checkArguments(t, stopped, "--state=stopped", "--cluster-id="+id)
}

// Without an archive, no leader ends the recorded hibernation, so a second Job does.
func TestOwnerWithoutAnArchiveWakesUp(t *testing.T) {
	const backup = "image: localhost/raftsman:0.4.0, bootstrap: {empty: {}}, " +
		"backup: {archive: {enabled: false}, target: " + bucketOne + "}"
	c := newCluster(t, "{replicas: 1, "+backup+"}")
	c.runOperator(t)
	checkNoCondition(t, c.waitReady(t), api.ConditionOwnsBackupLocation)

	c.setSpec(t, "{replicas: 0, "+backup+"}")
	hibernating := c.waitJob(t, "demo-owner")
	c.endJob(t, hibernating, admin.JobResult{})
	c.waitOwner(t, api.ReasonHibernationRecorded, "")

	c.setSpec(t, "{replicas: 1, "+backup+"}")
	c.waitGone(t, hibernating.Name, &corev1.Pod{})
	active := c.waitJob(t, "demo-owner")
	checkArguments(t, active, "--state=active")
	c.endJob(t, active, admin.JobResult{})
	c.waitFor(t, "the condition is removed", func(r *api.RaftCluster) bool {
		return meta.FindStatusCondition(r.Status.Conditions, api.ConditionOwnsBackupLocation) == nil
	})
}
