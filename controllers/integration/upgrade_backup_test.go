//go:build integration

package integration

import (
	"maps"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The operator takes a backup with the old image before it replaces a Pod. If that backup fails, it still upgrades the
// members, but finalizes the upgrade only after another backup has succeeded.
func TestBackupBeforeUpgrade(t *testing.T) {
	const next = "localhost/raftsman:0.3.0"
	spec := func(image string) string {
		return "{replicas: 3, image: '" + image + "', bootstrap: {empty: {}}, backup: {target: " + bucketOne + "}}"
	}
	c := newCluster(t, spec(image))
	c.runOperator(t)
	c.waitImage(t, image)
	before := c.podUIDs(t)

	c.setSpec(t, spec(next))
	first := c.waitBackups(t, 1)[0].Name
	job := c.waitJob(t, first+"-backup")
	checkEqual(t, "the image of the backup Job", job.Spec.Containers[0].Image, image)
	c.waitNotReady(t, api.ReasonRollingUpdate, "waits for RaftBackup "+first)
	c.waitQuiet(t)
	if after := c.podUIDs(t); !maps.Equal(after, before) {
		t.Fatalf("Pods during the backup = %v, want %v", after, before)
	}

	c.endJob(t, job, admin.JobResult{Error: "access denied"})
	c.waitImage(t, next)
	c.waitFor(t, "a day has passed", func(r *api.RaftCluster) bool {
		r.Status.Upgrade.HealthyStartTime = metav1.NewTime(time.Now().Add(-25 * time.Hour))
		return c.suite.api.Status().Update(t.Context(), r) == nil
	})
	r := c.waitQuiet(t)
	checkEqual(t, "ClusterVersion without a backup", r.Status.ClusterVersion, "0.2")
	ready := condition(r, api.ConditionReady)
	if ready.Status != metav1.ConditionTrue || !strings.Contains(ready.Message, "RaftBackup "+first+" has failed") {
		t.Errorf("Ready = %+v, want True with a message about the failed backup", ready)
	}

	c.kubectl(t, "delete", "raftbackup/"+first)
	second := c.waitBackups(t, 1)[0].Name
	c.endJob(t, c.waitJob(t, second+"-backup"), admin.JobResult{})
	c.waitFor(t, "finalized", func(r *api.RaftCluster) bool { return r.Status.ClusterVersion == "0.3" })
	checkEqual(t, "the only RaftBackup", c.waitBackups(t, 1)[0].Name, second)
}
