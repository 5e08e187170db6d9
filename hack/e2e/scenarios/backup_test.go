package scenarios

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/node/backup/format"
)

// s3Target is the target of the examples in docs/guides/backup.md.
const s3Target = "{s3: {" + s3Bucket + "}}"

// s3Bucket are the fields with which the examples reach their bucket.
const s3Bucket = `bucket: backups, endpoint: "` + s3URL + `", pathStyle: true, credentialsSecretName: s3`

// s3Directory returns the directory of a cluster in s3Target.
func s3Directory(c cluster) string {
	return fmt.Sprintf("{s3: {%s, prefix: %s/%s}}", s3Bucket, c.namespace, c.name)
}

// exampleTime is the time in the example of a restore.
const exampleTime = "2026-12-24T14:05:00Z"

// backedUp follows docs/guides/backup.md under load, deletes the namespace, and restores a second between two writes.
func (s *suite) backedUp(t *testing.T) {
	s.objectStore(t)
	c := s.newDeployment(t, "backed-up", name).withoutBackups(t)
	c.install(t)
	r := c.load(t)
	c.runDocs(t, docArchive)

	point := c.backUpAndPrune(t, r)
	c.listAndDeleteByDocs(t)
	c.undoFromHistory(t)
	c.failNightlyBackup(t)
	c.deleteAndRestore(t, point, docCredentials, docRestore)
}

// listAndDeleteByDocs follows docs/guides/backup.md to delete the on-demand backup, and to find the earliest restorable
// time, which the status and the list of backups must agree on.
func (c cluster) listAndDeleteByDocs(t *testing.T) {
	t.Helper()
	c.say("%s", c.runDocs(t, docDeleteBackup))

	c.until(t, "the status has the earliest time of the list", func(context.Context) error {
		out := c.runDocs(t, docRestorable)
		if strings.Contains(out, "before-upgrade") {
			t.Fatalf("the deleted backup is still listed:\n%s", out)
		}

		earliest := c.get(t).Status.Archive.EarliestRestorableTime
		if earliest == nil || !strings.Contains(out, "("+earliest.UTC().Format(time.RFC3339)+" to ") {
			return fmt.Errorf("the status has %v, and the commands print:\n%s", earliest, out)
		}
		c.say("%s", out)
		return nil
	})
}

// restorePoint is a second between the writes of the keys "before" and "after".
type restorePoint struct {
	second time.Time
	load   load.Result
}

// backUpAndPrune takes backups of a cluster that archives, until the schedule has pruned one. Then it writes around a
// second, waits until that is archived, and stops the load.
func (d *deployment) backUpAndPrune(t *testing.T, r runningLoad) restorePoint {
	t.Helper()
	d.runDocs(t, docBackup)
	d.runDocs(t, docSchedule, "30 2 * * *", "@every 15s", "count: 14", "count: 2")
	d.awaitPruned(t, "nightly")
	d.kubectl(t, "patch", "-n", d.namespace, "raftbackupschedule/nightly", "--type=merge", "-p",
		`{"spec":{"suspend":true}}`)

	for _, key := range undoneKeys {
		d.put(t, key, "1")
	}
	d.put(t, "before", "1")
	second := time.Now().Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(second.Add(format.MarkTolerance)))
	d.put(t, "after", "1")
	d.archivedUntil(t, time.Now())
	return restorePoint{second: second, load: r.stopAndCheckHistory()}
}

// deleteAndRestore deletes the namespace, and restores a point into another one by two sections of a guide. replace has
// further replacements for the section restore.
func (d *deployment) deleteAndRestore(t *testing.T, p restorePoint, credentials, restore section, replace ...string) {
	t.Helper()
	key := d.runDocs(t, docPublicKey)
	second := p.second.UTC().Format(time.RFC3339)
	d.say("  deleting namespace %s, and restoring %s", d.namespace, second)
	d.kubectl(t, "delete", "namespace", d.namespace, "--timeout=3m")

	restored := d.inNamespace(t, "restored", "restored")
	restored.runDocs(t, credentials)
	replace = append(replace, exampleTime, second, "PUBLIC-KEY", key, "default/demo", d.namespace+"/"+d.name)
	d.say("  %s", restored.runDocs(t, restore, replace...))
	restored.awaitReady(t, 3)
	keys := restored.keys(t, "")
	if !keys["before"] || keys["after"] {
		t.Errorf("the write before the second is there: %v; the write after it: %v", keys["before"], keys["after"])
	}
	checkRestoredTo(t, p.load, keys, p.second.Sub(p.load.Began))

	status := restored.verifiedRestore(t)
	if status.NewRevision < status.Revision+1_000_000_000 {
		t.Errorf("the revision was not raised: %+v", status)
	}
	if status.Time == nil || status.Time.After(p.second.Add(time.Second)) || len(status.Unused) == 0 {
		t.Errorf("the status lacks the time of the state, or the newer data: %+v", status)
	}
}

// failNightlyBackup adds a schedule to the release, whose backup fails because its key for the bucket is wrong. That
// is an alarm, and must block no deployment.
func (d *deployment) failNightlyBackup(t *testing.T) {
	t.Helper()
	d.addSecret("wrong-key", "AWS_ACCESS_KEY_ID: wrong, AWS_SECRET_ACCESS_KEY: wrong")
	d.set(t, fmt.Sprintf("{spec: {bootstrap: {empty: {}}}, "+
		"schedules: {offsite: {schedule: '@every 15s', keep: {all: true}, backup: {timeout: 10s, target: %s}}}}",
		strings.Replace(s3Target, "SecretName: s3", "SecretName: wrong-key", 1)))
	d.upgrade(t)
	d.kubectl(t, "wait", "-n", d.namespace, "raftbackupschedule/"+d.name+"-offsite",
		"--for=jsonpath={.status.lastFailedBackup}", "--timeout=3m")

	d.set(t, "schedules: {offsite: {schedule: '@yearly'}}")
	d.upgrade(t, "--wait") // the rollback below returns to this revision
	d.checkAfterGuide(t)
	d.scheduleReports(t, d.name+"-offsite", api.BackupReasonFailed, "has failed")
	d.helm(t, "rollback", d.name, "--wait")

	// The runbook ends the alarm with the right key and a backup by hand.
	d.apply(t, fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: wrong-key}, "+
		"stringData: {AWS_ACCESS_KEY_ID: %s, AWS_SECRET_ACCESS_KEY: %s}}", s3User, s3Password), "-n", d.namespace)
	raft := d.plugin(t)
	raft.expect(t, raft.command(t.Context(), "backup", "--schedule", d.name+"-offsite"), 0)
	d.scheduleReports(t, d.name+"-offsite", api.ScheduleReasonScheduled, "is complete")
}

// verifiedRestore returns the status of a restore, which must have verified its signatures.
func (c cluster) verifiedRestore(t *testing.T) *api.RestoreStatus {
	t.Helper()
	status := c.get(t).Status.Restore
	if status.SignaturesVerified == nil || !*status.SignaturesVerified {
		t.Errorf("the restore has not verified signatures: %+v", status)
	}
	return status
}

// checkRestoredTo checks the keys that were written once: all that were acknowledged before a moment exist, and none
// that began later.
func checkRestoredTo(t *testing.T, result load.Result, keys map[string]bool, at time.Duration) {
	t.Helper()
	var before, after int
	var latest time.Duration
	began := map[string]time.Duration{} // the first attempt

	for _, o := range result.History {
		if first, ok := began[o.Key]; o.Kind == history.Put && (!ok || o.Start < first) {
			began[o.Key] = o.Start
		}
	}

	for _, o := range result.History {
		start := began[o.Key]
		switch {
		case o.Kind != history.Put || !strings.Contains(o.Key, "/own/"):
		case o.Outcome == history.OK && o.End < at:
			before++
			if !keys[o.Key] {
				t.Errorf("%s was acknowledged %v before the second, and is missing", o.Key, at-o.End)
			}
		case start > at && keys[o.Key]:
			latest = max(latest, start-at)
		case start > at:
			after++
		}
	}

	t.Logf("%d writes before the second are there, %d after it are not; the latest restored write began %v after it",
		before, after, latest)
	if before < 100 || after < 100 || latest > format.MarkTolerance {
		t.Error("too few writes were checked, or a later one was restored")
	}
}

// keys returns the keys with a prefix.
func (c cluster) keys(t *testing.T, prefix string) map[string]bool {
	t.Helper()
	out, err := c.etcdctl(t.Context(), c.service(), "get", "--prefix", prefix, "--keys-only")
	if err != nil {
		t.Fatal(err)
	}
	keys := map[string]bool{}
	for _, key := range strings.Fields(out) {
		keys[key] = true
	}
	return keys
}

// awaitPruned waits until a schedule has deleted one of its own backups, and then the RaftBackup of that.
func (c cluster) awaitPruned(t *testing.T, schedule string) {
	t.Helper()
	c.until(t, "the schedule prunes", func(ctx context.Context) error {
		list := &api.RaftBackupList{}
		if err := c.k.API.List(ctx, list, client.InNamespace(c.namespace)); err != nil {
			return err
		}

		var names, pruned []string
		for _, b := range list.Items {
			names, pruned = append(names, b.Name), append(pruned, b.Status.Pruned...)
		}

		if !slices.ContainsFunc(pruned, func(name string) bool {
			return strings.HasPrefix(name, schedule) && !slices.Contains(names, name)
		}) {
			return fmt.Errorf("RaftBackups %v, pruned %v", names, pruned)
		}

		return nil
	})
}

// archivedUntil waits until the cluster can be restored to a time.
func (c cluster) archivedUntil(t *testing.T, at time.Time) {
	t.Helper()
	c.awaitState(t, "the archive is up to date", func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionArchiving)
		if is.Status != "True" {
			return fmt.Errorf("%s: %s", is.Reason, is.Message)
		}

		leader, err := c.findLeader(t.Context()) // the time in the status does not advance without writes
		if err != nil {
			return err
		}
		if a := leader.Archive; a == nil || !a.Until.Truncate(time.Second).After(at) {
			return fmt.Errorf("the leader reports %+v", a)
		}
		return nil
	})
}

// beginBackup creates a RaftBackup with further fields of its spec.
func (c cluster) beginBackup(t *testing.T, name, fields string) {
	t.Helper()
	c.apply(
		t, fmt.Sprintf("{apiVersion: raftsman.dev/v1beta1, kind: RaftBackup, metadata: {namespace: %s, name: "+
			"%s}, spec: {clusterName: %s, %s}}", c.namespace, name, c.name, fields))
}

// finishedBackup waits until a RaftBackup is complete, and returns its status.
func (c cluster) finishedBackup(t *testing.T, name string) api.RaftBackupStatus {
	t.Helper()
	c.kubectl(t, "wait", "-n", c.namespace, "--for=condition=Complete", "raftbackup/"+name, "--timeout=4m")
	b := &api.RaftBackup{}
	err := c.k.API.Get(t.Context(), client.ObjectKey{Namespace: c.namespace, Name: name}, b)
	if err != nil || !meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete) {
		t.Fatalf("RaftBackup %s: %v: %+v", name, err, b.Status)
	}
	return b.Status
}

// backupToVolume backs up to a volume, and restores by the name of the RaftBackup.
func (s *suite) backupToVolume(t *testing.T) {
	c := s.newCluster(t, "volume-backup", name, "{replicas: 1}")
	c.awaitReady(t, 1)
	c.client(t)
	c.put(t, "saved", "1")
	c.apply(t, fmt.Sprintf(backupClaim, c.namespace))
	c.beginBackup(t, "first", "verify: true, target: {volume: {claimName: backups, path: a/b}}")
	c.finishedBackup(t, "first")
	c.put(t, "later", "1")
	restored := s.newCluster(t, c.namespace, "copy", "{replicas: 1, bootstrap: {restore: {backupName: first}}}")
	restored.awaitReady(t, 1)
	if keys := restored.keys(t, ""); !keys["saved"] || keys["later"] {
		t.Errorf("the restored cluster has the keys %v", keys)
	}
	restored.verifiedRestore(t)
}

// backupClaim is the claim of a local volume for backups. Its parameter is the namespace.
const backupClaim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {namespace: %s, name: backups}, " +
	"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}"

// backupLatency measures puts before and during backups with a rate limit. Members and Job have tight memory limits.
// It checks the ratio only against RAFTSMAN_E2E_BACKUP_P99, because that needs an idle machine.
func (s *suite) backupLatency(t *testing.T) {
	const (
		pairs      = 5
		parts      = 4
		keys       = 4000
		valueBytes = 8 << 10
	)
	s.objectStore(t)
	c := s.newCluster(t, "backup-latency", name,
		"{storage: {size: 4Gi}, resources: {requests: {cpu: 500m}, limits: {memory: 256Mi}}}")
	c.awaitReady(t, 3)
	c.client(t)
	c.runDocs(t, docCredentials)

	for part := range parts {
		job := load.Job{
			Endpoints:  []string{c.service()},
			TLS:        c.credentials(t),
			Prefix:     fmt.Sprint("fill-", part),
			Keys:       keys,
			ValueBytes: valueBytes,
		}
		if _, err := c.callClientPod(t.Context(), clientPod(), http.MethodPost, "/fill", job); err != nil {
			t.Fatal(err)
		}
	}

	incarnations, r := c.incarnations(t, 3), c.load(t)
	r.awaitWrites(2000) // until the compactions after the fill have ended
	stolen := r.watchSteal()
	var done []api.RaftBackupStatus
	var idle []history.Gap

	for i := range pairs {
		from := r.now()
		r.awaitWrites(16000) // about as long as a backup
		idle = append(idle, history.Gap{From: from, To: r.now()})
		c.beginBackup(t, fmt.Sprint("b", i),
			"target: "+s3Target+", bytesPerSecond: 2Mi, resources: {limits: {memory: 96Mi}}")
		done = append(done, c.finishedBackup(t, fmt.Sprint("b", i)))
	}

	result := r.stopAndCheckHistory()
	c.sameIncarnations(t, incarnations)
	var busy []history.Gap
	for i, b := range done {
		took, _ := time.ParseDuration(b.Duration)
		from := b.StartTime.Sub(result.Began) // rounded down to a second
		busy = append(busy, history.Gap{From: from, To: from + took + time.Second})
		c.say("  backup of %d MiB in %v: p99 of puts %v before, %v during",
			b.SizeBytes>>20, took, p99(result.History, idle[i]), p99(result.History, busy[i]))
	}

	c.say("  %d MiB of data, no member exceeded 256 MiB of memory and no Job 96 MiB", parts*keys*valueBytes>>20)
	c.compareLatency(t, result.History, idle, busy, stolen())
}

// watchSteal runs load.WatchSteal until the returned function is called.
func (r runningLoad) watchSteal() (stop func() []history.Gap) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var watcher errgroup.Group
	var stolen []history.Gap
	began := time.Now().Add(-r.now())
	watcher.Go(func() (err error) { stolen, err = load.WatchSteal(ctx, began); return err })

	return func() []history.Gap {
		cancel()
		if err := watcher.Wait(); err != nil {
			r.t.Fatal(err)
		}
		return stolen
	}
}

// compareLatency compares the p99 of all busy periods with the p99 of all idle ones. It leaves out the stolen seconds
// of both: a few of them decide the p99, and would let the comparison pass or fail by chance.
func (c cluster) compareLatency(t *testing.T, all history.History, idle, busy, stolen []history.Gap) {
	t.Helper()
	compare := func(what string, h history.History, busy []history.Gap) float64 {
		before, during := p99(h, idle...), p99(h, busy...)
		ratio := float64(during) / float64(before)
		c.say("  p99 of puts, %s: %v before, %v during: %.2f", what, before, during, ratio)
		return ratio
	}

	undisturbed := slices.DeleteFunc(slices.Clone(all), func(o history.Operation) bool { return beganIn(o, stolen) })
	var transfers []history.Gap
	for _, b := range busy {
		transfers = append(transfers, history.Gap{From: b.From + time.Second, To: b.To - time.Second})
	}

	compare("all seconds", all, busy)
	ratio := compare(fmt.Sprintf("without %d stolen seconds", len(stolen)), undisturbed, busy)
	compare("also without the seconds in which a Job's Pod starts and stops", undisturbed, transfers)
	bar, err := strconv.ParseFloat(os.Getenv("RAFTSMAN_E2E_BACKUP_P99"), 64)

	switch {
	case err != nil:
	case len(undisturbed) < len(all)/3:
		t.Errorf("the host disturbed %d of %d operations: repeat the test when it is less busy",
			len(all)-len(undisturbed), len(all))
	case ratio > bar:
		t.Errorf("the p99 of puts during a backup is %.2f times that before, want at most %.2f", ratio, bar)
	}
}

// beganIn reports whether an operation began in one of the periods.
func beganIn(o history.Operation, periods []history.Gap) bool {
	return slices.ContainsFunc(periods, func(p history.Gap) bool { return o.Start >= p.From && o.Start < p.To })
}

// p99 returns the 99th percentile of the latency of the puts that began in one of the periods, or 0 if there are none.
func p99(h history.History, periods ...history.Gap) time.Duration {
	var all []time.Duration
	for _, o := range h {
		if o.Kind == history.Put && beganIn(o, periods) {
			all = append(all, o.End-o.Start)
		}
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)*99/100].Round(10 * time.Microsecond)
}
