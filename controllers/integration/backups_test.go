//go:build integration

package integration

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The operator takes a backup by running a Job for each RaftBackup, and a RaftBackupSchedule creates RaftBackups. The
// Jobs run no program here: waitJob returns a Job's Pod, and endJob ends it with a result that the test chooses.
//
// The RaftCluster is named "demo". newCluster with an empty spec does not create it yet. A parameter named quote is a
// text that the condition's message must contain.

// backupSpec holds the required fields of a RaftBackup's spec.
const backupSpec = "clusterName: demo, target: " + bucketOne

// recipients is an encryption field with an age public key.
const recipients = "recipients: [age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq]"

// directory returns the URL of the cluster's directory in the bucket, as it appears in a Job's flags.
func (c *cluster) directory(bucket string) string {
	return "s3://" + path.Join(bucket, c.namespace, c.name)
}

// waitCondition reads the named object into o until its condition kind, for the current generation, has the reason and
// a message that contains quote. list must point to the conditions inside o.
func (c *cluster) waitCondition(
	t *testing.T,
	name string,
	o client.Object,
	list *[]metav1.Condition,
	kind, reason, quote string,
) {
	t.Helper()
	err := wait(t.Context(), waitLimit, name+" has the reason "+reason+": "+quote, func() error {
		c.exists(t, name, o)
		got := meta.FindStatusCondition(*list, kind)
		if got == nil || got.ObservedGeneration != o.GetGeneration() || got.Reason != reason ||
			!strings.Contains(got.Message, quote) {
			return fmt.Errorf("condition %s = %+v", kind, got)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// waitBackup waits until the named RaftBackup has the reason. It also checks the conditions that Helm and Flux use to
// decide whether an object is in progress or has failed.
func (c *cluster) waitBackup(t *testing.T, name, reason, quote string) *api.RaftBackup {
	t.Helper()
	b := &api.RaftBackup{}
	c.waitCondition(t, name, b, &b.Status.Conditions, api.BackupComplete, reason, quote)

	failed := reason == api.BackupReasonFailed
	ended := failed || reason == api.BackupReasonSucceeded
	stalled := meta.IsStatusConditionTrue(b.Status.Conditions, api.ConditionStalled)
	reconciling := meta.IsStatusConditionTrue(b.Status.Conditions, api.ConditionReconciling)
	checkEqual(t, "Stalled of "+name, stalled, failed)
	checkEqual(t, "Reconciling of "+name, reconciling, !ended)
	checkEqual(t, "observedGeneration of "+name, b.Status.ObservedGeneration, b.Generation)
	return b
}

// waitSchedule waits until the BackingUp condition of the schedule "yearly" has the reason and contains quote.
func (c *cluster) waitSchedule(t *testing.T, reason, quote string) *api.RaftBackupSchedule {
	t.Helper()
	s := &api.RaftBackupSchedule{}
	c.waitCondition(t, "yearly", s, &s.Status.Conditions, api.ScheduleBackingUp, reason, quote)

	// Helm and Flux wait for Ready, and give up if the schedule is Stalled. Only an invalid spec may affect these two
	// conditions, and a failed or overdue backup must not.
	valid := reason != api.ScheduleReasonInvalid
	ready := meta.IsStatusConditionTrue(s.Status.Conditions, api.ConditionReady)
	stalled := meta.IsStatusConditionTrue(s.Status.Conditions, api.ConditionStalled)
	checkEqual(t, "Ready of the schedule", ready, valid)
	checkEqual(t, "Stalled of the schedule", stalled, !valid)
	checkEqual(t, "observedGeneration of the schedule", s.Status.ObservedGeneration, s.Generation)
	return s
}

// waitBackups waits until the namespace has n RaftBackups, and returns them sorted by name.
func (c *cluster) waitBackups(t *testing.T, n int) []api.RaftBackup {
	t.Helper()
	list := &api.RaftBackupList{}
	c.waitFor(t, fmt.Sprint(n, " RaftBackups"), func(*api.RaftCluster) bool {
		return c.suite.api.List(t.Context(), list, client.InNamespace(c.namespace)) == nil && len(list.Items) == n
	})
	return list.Items
}

// recreateBackup deletes a RaftBackup that has ended, and creates it again as Velero does.
func (c *cluster) recreateBackup(t *testing.T, name string) {
	t.Helper()
	b := &api.RaftBackup{}
	c.waitFor(t, "the outcome of "+name+" is recorded", func(*api.RaftCluster) bool {
		return c.exists(t, name, b) && strings.Contains(b.Annotations[api.AnnotationRecord], `"status"`)
	})

	c.kubectl(t, "delete", "raftbackup/"+name)
	b.ObjectMeta = metav1.ObjectMeta{Namespace: c.namespace, Name: name, Annotations: b.Annotations}
	c.create(t, b)
}

// This test takes a backup, and restores it by name into another cluster. Both the restore and the backup are applied
// before their prerequisites exist.
func TestBackupCanBeRestoredByName(t *testing.T) {
	c := newCluster(t, "")
	c.runOperator(t)

	// The restore waits for the RaftBackup, which waits for its cluster.
	clone := *c
	clone.name = "clone"
	clone.setSpec(t, "{replicas: 1, bootstrap: {restore: {backupName: first}}}")
	clone.waitNotReady(t, api.ReasonRestoreFailed, "cannot read RaftBackup first")
	c.mustApplyKind(t, api.KindBackup, "first",
		"{"+backupSpec+", encryption: {"+recipients+", identitySecretName: keys}}")
	c.waitBackup(t, "first", api.BackupReasonPending, "RaftCluster demo does not exist")
	clone.waitNotReady(t, api.ReasonRestoreFailed, "RaftBackup first is not complete")

	// Once the cluster exists, the backup Job runs, and its result appears in the status.
	c.setSpec(t, "replicas: 1")
	p := c.waitJob(t, "first-backup")
	checkArguments(t, p, "--name=first", "--to="+c.directory("one"),
		"--cert=/run/raftsman/client-secret/tls.crt", "--signing-key=/run/raftsman/signing-secret/signing.key")
	id, began := c.get(t).Status.ClusterID, time.Now()

	c.endJob(t, p, admin.JobResult{
		Location:  "s3://one/a.db",
		Revision:  7,
		ClusterID: id,
		Branch:    id + "-2",
		Warnings:  []string{"began a new branch"},
		Bytes:     9,
		SHA256:    "ab",
		Started:   began,
		Finished:  began.Add(time.Minute),
	})

	s := c.waitBackup(t, "first", api.BackupReasonSucceeded, "7 is stored in s3://one/a.db; began a new branch").Status
	checkEqual(t, "Complete", meta.IsStatusConditionTrue(s.Conditions, api.BackupComplete), true)
	checkEqual(t, "ClusterID", s.ClusterID, id)
	checkEqual(t, "SizeBytes", s.SizeBytes, 9)
	checkEqual(t, "SHA256", s.SHA256, "ab")
	checkEqual(t, "Duration", s.Duration, "1m0s")
	checkEqual(t, "StartTime", s.StartTime.Unix(), began.Unix())

	// A RaftBackup that is recreated without its status recovers the result from its annotation.
	c.waitGone(t, "first-backup", &batchv1.Job{})
	c.recreateBackup(t, "first")
	c.waitBackup(t, "first", api.BackupReasonSucceeded, "7 is stored in s3://one/a.db")

	// The waiting restore now runs, with the location, branch and keys of the backup.
	p = clone.waitJob(t, "clone-restore")
	checkArguments(t, p, "--from="+c.directory("one"), "--backup=first", "--from-cluster="+id,
		"--identity=/run/raftsman/identity-secret/identity", "--branch="+id+"-2")
	checkTrustedKeys(t, p, c.get(t).Status.Signing.PublicKey)
	clone.endJob(t, p, restoreResult(7))
	clone.waitReady(t)
	if c.exists(t, "first-backup", &batchv1.Job{}) {
		t.Error("the recreated RaftBackup has a new Job, want it to stay complete")
	}
}

// A backup waits for the settings that it takes from its cluster. It can still be restored by name after the cluster's
// backup target has changed.
func TestBackupUsesClusterSettings(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	setBackup := func(bucket, identity string) {
		c.setSpec(t, fmt.Sprintf("{replicas: 1, backup: {target: {s3: {bucket: %s}}, archive: {enabled: false}, "+
			"encryption: {%s%s}}}", bucket, recipients, identity))
	}
	c.waitReady(t)

	// A backup without a target needs spec.backup. To verify an encrypted backup, it also needs the private key.
	c.mustApplyKind(t, api.KindBackup, "first",
		"{clusterName: demo, verify: true, verifyStorage: {storageClassName: fast, size: 2Gi}, bytesPerSecond: 1Mi}")
	c.waitBackup(t, "first", api.BackupReasonPending, "RaftCluster demo has no spec.backup")
	setBackup("one", "")
	c.waitBackup(t, "first", api.BackupReasonPending, "set spec.backup.encryption.identitySecretName")
	setBackup("one", ", identitySecretName: keys")
	p := c.waitJob(t, "first-backup")
	checkArguments(t, p, "--to="+c.directory("one"), "--recipient=age1"+strings.Repeat("q", 58),
		"--identity=/run/raftsman/identity-secret/identity", "--bytes-per-second=1048576")
	if !slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Ephemeral != nil }) {
		t.Errorf("volumes of the Job = %v, want an ephemeral volume for the verification", p.Spec.Volumes)
	}
	if c.get(t).Status.DataSize == nil {
		t.Error("status.dataSize is not set, want the size of the data")
	}

	// Change the cluster's bucket while the Job is running.
	setBackup("two", "")
	c.endJob(t, p, admin.JobResult{Location: "s3://one/a.db"})
	c.waitBackup(t, "first", api.BackupReasonSucceeded, "")
	checkNoCondition(t, c.waitReady(t), api.ConditionArchiving) // the archive is disabled

	// The restore must still read from the bucket to which the backup was written.
	clone := *c
	clone.name = "clone"
	clone.setSpec(t, "{replicas: 1, bootstrap: {restore: {backupName: first}}}")
	checkArguments(t, clone.waitJob(t, "clone-restore"), "--from="+c.directory("one"))
}

// A failed Job is kept, so that its log can be read. A Job that exceeds the timeout is deleted.
func TestBackupReportsFailureAndTimeout(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)

	// The test never ends the Job of "slow", and fails the Job of "denied".
	c.mustApplyKind(t, api.KindBackup, "slow", "{"+backupSpec+", timeout: 10s}")
	c.mustApplyKind(t, api.KindBackup, "denied", "{"+backupSpec+"}")
	c.endJob(t, c.waitJob(t, "denied-backup"), admin.JobResult{Error: "access denied"})

	for name, quote := range map[string]string{"denied": "access denied", "slow": "not complete after 10s"} {
		s := c.waitBackup(t, name, api.BackupReasonFailed, quote).Status
		checkEqual(t, "Failed of "+name, meta.IsStatusConditionTrue(s.Conditions, api.BackupFailed), true)
		checkEqual(t, "Complete of "+name, meta.IsStatusConditionTrue(s.Conditions, api.BackupComplete), false)
	}

	c.waitGone(t, "slow-backup", &batchv1.Job{})
	c.waitFor(t, "the failed Job is suspended, so that no copy of it runs", func(*api.RaftCluster) bool {
		job := &batchv1.Job{}
		return c.exists(t, "denied-backup", job) && *job.Spec.Suspend
	})
}

// The API server validates RaftBackups and RaftBackupSchedules.
func TestInvalidBackupsAreRejected(t *testing.T) {
	c := newCluster(t, "")
	c.mustApplyKind(t, api.KindBackup, "first", "{"+backupSpec+"}")
	encrypted := "{" + backupSpec + ", verify: true, encryption: {" + recipients + "}}"
	for _, r := range []struct{ kind, name, spec, message string }{
		{api.KindBackup, "first", "{" + backupSpec + ", verify: true}", "the spec of a RaftBackup is immutable"},
		{api.KindBackup, "encrypted", encrypted, "set encryption.identity"},
		{api.KindBackup, strings.Repeat("a", 129), "{" + backupSpec + "}", "at most 128 characters"},
		{
			api.KindBackupSchedule,
			strings.Repeat("a", 64),
			"{schedule: '@daily', backup: {" + backupSpec + "}}",
			"at most 63 characters",
		},
		{
			api.KindBackupSchedule,
			"encrypted",
			"{schedule: '@daily', backup: " + encrypted + "}",
			"set encryption.identity",
		},
		{
			api.KindBackupSchedule,
			"none",
			"{schedule: '@daily', keep: {count: 0}, backup: {" + backupSpec + "}}",
			"spec.keep.count",
		},
	} {
		err := c.applyKind(t.Context(), r.kind, r.name, r.spec)
		if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), r.message) {
			t.Errorf("%s %s: got %v, want an error that contains %q", r.kind, r.spec, err, r.message)
		}
	}
}

// setLastScheduleTime moves the schedule's last run into the past, so that later runs count as missed.
func (c *cluster) setLastScheduleTime(t *testing.T, last time.Time) {
	t.Helper()
	c.kubectl(t, "patch", "raftbackupschedule/yearly", "--subresource=status", "--type=merge",
		fmt.Sprintf(`--patch={"status":{"lastScheduleTime":%q}}`, last.Format(time.RFC3339)))
}

// A schedule is invalid at first, then suspended for three years, and then catches up with a single backup. Later
// backups fail, succeed and prune.
func TestScheduleCreatesAndPrunesBackups(t *testing.T) {
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	applySchedule := func(fields string) {
		c.mustApplyKind(t, api.KindBackupSchedule, "yearly", "{"+fields+", keep: {count: 1}, backup: {"+backupSpec+"}}")
	}

	// An invalid schedule is reported.
	applySchedule("schedule: sometimes")
	c.waitSchedule(t, api.ScheduleReasonInvalid, `schedule "sometimes" is invalid`)

	// The test cannot advance the clock, so it uses a yearly schedule whose latest run was due half a year ago. No
	// further run becomes due by itself. 9:00 in Tokyo and Seoul is 0:00 UTC.
	now := time.Now().UTC()
	latest := time.Date(now.Year(), now.Month()-6, 1, 0, 0, 0, 0, time.UTC)
	schedule := fmt.Sprintf("schedule: '0 9 1 %d *', timeZone: Asia/Tokyo", latest.Month())
	applySchedule(schedule + ", suspend: true")
	c.waitSchedule(t, api.ScheduleReasonSuspended, "")
	c.setLastScheduleTime(t, latest.AddDate(-3, 0, 0))
	// Change the spec, so that the test can wait for a status that was written after the runs were missed.
	applySchedule(strings.Replace(schedule, "Tokyo", "Seoul", 1) + ", suspend: true")
	suspended := c.waitSchedule(t, api.ScheduleReasonSuspended, "").Status
	checkEqual(t, "NextScheduleTime while suspended", suspended.NextScheduleTime, nil)
	if suspended.LastScheduleTime.Time.Equal(latest) {
		t.Errorf("LastScheduleTime = %v, want no run while suspended", suspended.LastScheduleTime)
	}

	// When the schedule is resumed, the three missed runs result in one backup.
	c.waitReady(t)
	applySchedule(schedule)
	s := c.waitSchedule(t, api.ScheduleReasonScheduled, "is not finished")
	name := "yearly-" + latest.Format("20060102150405")
	if got := c.waitBackups(t, 1)[0].Name; got != name {
		t.Fatalf("backup for the missed runs = %s, want %s", got, name)
	}
	if next := latest.AddDate(1, 0, 0); !s.Status.NextScheduleTime.Time.Equal(next) {
		t.Errorf("NextScheduleTime = %v, want %v", s.Status.NextScheduleTime, next)
	}
	p := c.waitJob(t, name+"-backup")
	checkArguments(t, p, "--schedule=yearly", "--keep=1")
	c.endJob(t, p, admin.JobResult{Location: "s3://one/a.db", Pruning: "nothing was deleted"})
	s = c.waitSchedule(t, api.ScheduleReasonScheduled, name+" is complete")
	checkEqual(t, "LastSuccessfulBackup", s.Status.LastSuccessfulBackup, name)
	checkEqual(t, "Pruning", s.Status.Pruning, "nothing was deleted")
	if !s.Status.LastScheduleTime.Time.Equal(latest) {
		t.Errorf("LastScheduleTime = %v, want %v", s.Status.LastScheduleTime, latest)
	}

	// Moving the schedule to the next day makes another backup due. That backup fails.
	applySchedule(fmt.Sprintf("schedule: '0 0 2 %d *'", latest.Month())) // due since the day after
	second := c.waitBackups(t, 2)[1].Name
	c.endJob(t, c.waitJob(t, second+"-backup"), admin.JobResult{Error: "access denied"})
	s = c.waitSchedule(t, api.BackupReasonFailed, "access denied")
	checkEqual(t, "LastSuccessfulBackup after a failure", s.Status.LastSuccessfulBackup, name)

	// When a Job prunes a backup from the bucket, the operator deletes its RaftBackup.
	applySchedule(fmt.Sprintf("schedule: '0 0 3 %d *'", latest.Month()))
	third := c.waitBackups(t, 3)[2].Name
	c.endJob(t, c.waitJob(t, third+"-backup"), admin.JobResult{Location: "s3://one/b.db", Pruned: []string{name}})
	if left := c.waitBackups(t, 2); left[0].Name != second || left[1].Name != third {
		t.Errorf("RaftBackups after pruning = %s and %s, want %s and %s", left[0].Name, left[1].Name, second, third)
	}

	// A Job whose pruning fails exits with 2. Its backup is complete, and the failure is reported separately.
	applySchedule(fmt.Sprintf("schedule: '0 0 4 %d *'", latest.Month()))
	fourth := c.waitBackups(t, 3)[2].Name
	c.endJob(t, c.waitJob(t, fourth+"-backup"),
		admin.JobResult{Location: "s3://one/c.db", Pruning: "deletion denied", PruningFailed: true})
	s = c.waitSchedule(t, api.ScheduleReasonScheduled, fourth+" is complete")
	c.waitCondition(t, s.Name, s, &s.Status.Conditions, api.PruningFailed, api.PruningFailed, "deletion denied")
	c.waitEventMessage(t, api.PruningFailed, "deletion denied")
	checkEqual(t, "Location", c.waitBackup(t, fourth, api.BackupReasonSucceeded, "").Status.Location, "s3://one/c.db")

	// The next successful pruning removes the condition.
	applySchedule(fmt.Sprintf("schedule: '0 0 5 %d *'", latest.Month()))
	fifth := c.waitBackups(t, 4)[3].Name
	c.endJob(t, c.waitJob(t, fifth+"-backup"), admin.JobResult{Location: "s3://one/d.db"})
	s = c.waitSchedule(t, api.ScheduleReasonScheduled, fifth+" is complete")
	checkEqual(t, "PruningFailed", meta.IsStatusConditionTrue(s.Status.Conditions, api.PruningFailed), false)
}

// setSchedule applies a yearly schedule that was last due half a year ago, on the given day of the month. fields is
// appended to its backup template. Calling it again with a later day makes another backup due, whose name it returns.
func (c *cluster) setSchedule(t *testing.T, day int, fields string) (due string) {
	t.Helper()
	now := time.Now().UTC()
	at := time.Date(now.Year(), now.Month()-6, day, 0, 0, 0, 0, time.UTC)
	const spec = "{schedule: '0 0 %d %d *', keep: {all: true}, backup: {%s%s}}"
	c.mustApplyKind(t, api.KindBackupSchedule, "yearly", fmt.Sprintf(spec, day, at.Month(), backupSpec, fields))
	return "yearly-" + at.Format("20060102150405")
}

// A schedule reports that its cluster cannot be backed up, even while no backup is due.
func TestScheduleReportsUnavailableCluster(t *testing.T) {
	c := newCluster(t, "")
	c.runOperator(t)
	c.setSchedule(t, 1, "")
	c.waitSchedule(t, api.ScheduleReasonClusterUnavailable, "RaftCluster demo does not exist")

	c.setSpec(t, "replicas: 1")
	c.waitSchedule(t, api.ScheduleReasonScheduled, "")

	c.suite.sim.disconnect(c.namespace, "demo-0")
	c.waitSchedule(t, api.ScheduleReasonClusterUnavailable, "RaftCluster demo is not available")

	c.setSpec(t, "replicas: 0")
	c.waitSchedule(t, api.ScheduleReasonClusterUnavailable, "RaftCluster demo is hibernated")
}

// A backup whose Pod is rejected by a quota is replaced when the next backup is due, and when the spec is corrected. A
// running backup is not replaced.
func TestScheduleReplacesBlockedBackup(t *testing.T) {
	const tooLarge = ", resources: {requests: {memory: 2Gi}}"
	c := newCluster(t, "replicas: 1")
	c.runOperator(t)
	c.waitReady(t)
	c.setQuota(t, corev1.ResourceRequestsMemory, "1Gi")

	// The first backup is due, but the quota rejects its Pod.
	c.setSchedule(t, 1, tooLarge)
	c.setLastScheduleTime(t, time.Now().AddDate(-1, 0, 0))
	first := c.waitBackups(t, 1)[0].Name
	c.waitSchedule(t, api.ScheduleReasonBlocked, "exceeded quota")

	// The second backup replaces the first, and is blocked too.
	second := c.setSchedule(t, 2, tooLarge)
	c.waitBackup(t, first, api.BackupReasonFailed, "replaced by RaftBackup "+second)
	c.waitGone(t, first+"-backup", &batchv1.Job{})
	c.waitSchedule(t, api.ScheduleReasonBlocked, second+" is pending: Job "+second+"-backup cannot run")

	// Correcting the spec replaces the second backup at once.
	c.setSchedule(t, 2, "") // the default resources satisfy the quota
	third := c.waitBackups(t, 3)[2].Name
	p := c.waitJob(t, third+"-backup")
	c.waitBackup(t, third, api.BackupReasonRunning, "")

	// The fourth backup waits for the running third. In the end, only the two replaced backups count as failed.
	fourth := c.setSchedule(t, 3, "")
	c.waitSchedule(t, api.ScheduleReasonOverdue, "is waiting for RaftBackup "+third+" to finish")
	c.endJob(t, p, admin.JobResult{Location: "s3://one/a.db"})
	c.waitBackup(t, third, api.BackupReasonSucceeded, "")
	c.waitJob(t, fourth+"-backup")
	checkEqual(t, "FailedBackups", c.waitSchedule(t, api.ScheduleReasonScheduled, "").Status.FailedBackups, 2)
}

// setQuota creates a ResourceQuota of which nothing is used yet.
func (c *cluster) setQuota(t *testing.T, name corev1.ResourceName, limit string) {
	t.Helper()
	hard := corev1.ResourceList{name: resource.MustParse(limit)}
	quota := &corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: "small"},
		Spec:       corev1.ResourceQuotaSpec{Hard: hard},
	}
	c.create(t, quota)

	// The quota controller does not run in these tests, so set the status by hand.
	quota.Status = corev1.ResourceQuotaStatus{Hard: hard, Used: corev1.ResourceList{name: resource.MustParse("0")}}
	if err := c.suite.api.Status().Update(t.Context(), quota); err != nil {
		t.Fatal(err)
	}
}

// The leader can report only that it has no credentials, so the operator adds which Secret is missing.
func TestArchiveReportsMissingAzureSecret(t *testing.T) {
	c := newCluster(t, "{replicas: 1, bootstrap: {empty: {}}, "+
		"backup: {target: {azure: {storageAccount: example, container: backups, credentialsSecretName: azure}}}}")
	c.runOperator(t)
	c.waitReady(t)

	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) {
		g.archive = &admin.Archive{Problem: "no credentials"}
	})
	r := &api.RaftCluster{}
	c.waitCondition(t, c.name, r, &r.Status.Conditions, api.ConditionArchiving, api.ReasonArchiveFailing,
		"the Secret azure does not exist")
}

// The leader's archive state is reflected in the Archiving condition, in status.archive and in events.
func TestArchiveStateIsReported(t *testing.T) {
	c := newCluster(t, "{replicas: 1, bootstrap: {empty: {}}, backup: {target: {s3: {bucket: one, caSecretName: ca}}}}")
	c.runOperator(t)
	c.waitReady(t)

	// reportAndWait sets the archive state of the simulated leader, and waits for the resulting condition.
	reportAndWait := func(a *admin.Archive, reason, quote string) *api.RaftCluster {
		c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) { g.archive = a })
		r := &api.RaftCluster{}
		c.waitCondition(t, c.name, r, &r.Status.Conditions, api.ConditionArchiving, reason, quote)
		return r
	}

	// The archive is not working yet. The Secret "ca" from the spec does not exist, and the operator adds that to the
	// leader's problem.
	reportAndWait(nil, api.ReasonWaitingForArchive, "")
	reportAndWait(&admin.Archive{Problem: "access denied", NeedsBackup: true}, api.ReasonArchiveFailing,
		"demo-0 cannot archive changes: access denied")
	reportAndWait(&admin.Archive{Problem: "access denied"}, api.ReasonArchiveFailing, "the Secret ca does not exist")
	c.waitEventMessage(t, api.EventArchiveFailing, "access denied; runbook: ArchiveFailing")
	checkContains(t, "kubectl get raft", c.kubectl(t, "get", "raft"), api.ReasonArchiveFailing)
	reportAndWait(&admin.Archive{NeedsBackup: true}, api.ReasonBackupNeeded, "demo-0 is taking the base backup")

	// The archive works.
	complete := &admin.Archive{Revision: 7, Until: time.Now(), RestorableTime: time.Now().Add(-time.Minute)}
	r := reportAndWait(complete, api.ReasonChangesArchived, "")
	a := r.Status.Archive
	checkEqual(t, "status.archive.revision", a.Revision, 7)
	if time.Since(a.LatestRestorableTime.Time) < time.Minute {
		t.Errorf("LatestRestorableTime = %v, want at least a minute ago", a.LatestRestorableTime)
	}
	checkCondition(t, r, api.ConditionArchiving, metav1.ConditionTrue)
	checkNoCondition(t, r, api.PruningFailed)

	// A pruning failure has its own condition, because the archive can still be restored.
	c.suite.sim.withGroup(c.namespace, func(g *group, _ map[string]*process) {
		g.archive = &admin.Archive{Revision: 7, Until: time.Now(), PruneProblem: "deletion denied"}
	})
	c.waitCondition(t, c.name, r, &r.Status.Conditions, api.PruningFailed, api.PruningFailed, "deletion denied")
	c.waitEventMessage(t, api.PruningFailed, "deletion denied; runbook: PruningFailed")
	checkCondition(t, r, api.ConditionArchiving, metav1.ConditionTrue)

	// A notice from the leader appears in the status and in an event.
	const notice = "began a new branch"
	r = reportAndWait(&admin.Archive{Branch: "b-2", Notice: notice},
		api.ReasonWaitingForArchive, "a restorable state yet")
	checkEqual(t, "status.archive", *r.Status.Archive, api.ArchiveStatus{Branch: "b-2", Notice: notice})
	c.waitEventMessage(t, api.EventArchiveNotice, notice)
	checkNoCondition(t, r, api.PruningFailed)

	// Without spec.backup, the archive's status disappears.
	c.setSpec(t, "replicas: 1")
	r = c.waitReady(t)
	checkEqual(t, "status.archive without spec.backup", r.Status.Archive, nil)
	checkNoCondition(t, r, api.ConditionArchiving)

	// The leader takes the archive's base backup itself, so the operator must not have created a RaftBackup.
	c.waitBackups(t, 0)
}
