package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// These tests cover RaftBackups that are recreated without their status, as Velero does when it restores a namespace.
// The record, an annotation with the backup's identity and final status, must keep them from running again.

// fixture is a Controller with a fake API server. The namespaces "n" and "copy" each have an available RaftCluster, and
// "n" also has a daily schedule.
type fixture struct {
	*Controller
	t        *testing.T
	schedule *api.RaftBackupSchedule
	created  int
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t}
	scheme := runtime.NewScheme()
	f.must(errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme)))

	f.schedule = &api.RaftBackupSchedule{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "daily", UID: "schedule"}}
	f.schedule.Spec.Keep.Count = 2
	f.schedule.Spec.Backup = api.RaftBackupSpec{
		ClusterName: "demo",
		Target:      &api.Location{S3: &api.S3Location{Bucket: "one"}},
		Timeout:     "1h",
	}

	builder := fake.NewClientBuilder().WithScheme(scheme).WithObjects(f.schedule)
	for _, namespace := range []string{"n", "copy"} {
		c := &api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "demo"}}
		c.Status.Signing.PublicKey = "key"
		c.Status.Conditions = []metav1.Condition{
			{Type: api.ConditionInitialized, Status: metav1.ConditionTrue},
			{Type: api.ConditionAvailable, Status: metav1.ConditionTrue},
		}
		builder.WithObjects(c)
	}

	objects := builder.WithStatusSubresource(&api.RaftBackup{}).Build()
	f.Controller = &Controller{Objects: objects, Live: objects, Events: &events.FakeRecorder{}}
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// scheduled returns the RaftBackup that the schedule would create on the given day of January 2026.
func (f *fixture) scheduled(day int) *api.RaftBackup {
	b := &api.RaftBackup{Spec: f.schedule.Spec.Backup}
	b.Namespace = "n"
	b.Name = backupName(f.schedule, time.Date(2026, 1, day, 0, 0, 0, 0, time.UTC))
	b.Labels = map[string]string{api.LabelSchedule: "daily"}
	b.OwnerReferences = []metav1.OwnerReference{resource.Controller(f.schedule, api.KindBackupSchedule)}
	return b
}

// create creates a RaftBackup with a new UID and without status, and reconciles it.
func (f *fixture) create(b *api.RaftBackup) {
	f.t.Helper()
	f.created++
	b.UID = types.UID(fmt.Sprint("uid-", f.created))
	b.CreationTimestamp = metav1.NewTime(time.Now().Add(time.Duration(f.created) * time.Minute))
	b.ResourceVersion = ""
	b.Status = api.RaftBackupStatus{}

	f.must(f.Objects.Create(f.t.Context(), b))
	f.reconcile(b)
}

// reconcile reconciles b often enough to reach a stable state, and then rereads b.
func (f *fixture) reconcile(b *api.RaftBackup) {
	f.t.Helper()
	for range 3 {
		_, err := f.reconcileBackup(f.t.Context(), client.ObjectKeyFromObject(b))
		f.must(err)
	}
	f.must(f.Objects.Get(f.t.Context(), client.ObjectKeyFromObject(b), b))
}

// job returns b's Job, or nil if it has none.
func (f *fixture) job(b *api.RaftBackup) *batchv1.Job {
	job := &batchv1.Job{}
	key := client.ObjectKey{Namespace: b.Namespace, Name: resource.BackupJobName(b)}
	if err := f.Objects.Get(f.t.Context(), key, job); err != nil {
		f.must(client.IgnoreNotFound(err))
		return nil
	}
	return job
}

// finishJob finishes b's Job with the given condition, and reconciles b.
func (f *fixture) finishJob(b *api.RaftBackup, outcome batchv1.JobConditionType) {
	f.t.Helper()
	job := f.job(b)
	job.Status.Conditions = []batchv1.JobCondition{{Type: outcome, Status: corev1.ConditionTrue, Message: "denied"}}
	f.must(f.Objects.Status().Update(f.t.Context(), job))
	f.reconcile(b)
}

// delete deletes b and its Job.
func (f *fixture) delete(b *api.RaftBackup) {
	f.t.Helper()
	if job := f.job(b); job != nil {
		f.must(f.Objects.Delete(f.t.Context(), job))
	}
	f.must(f.Objects.Delete(f.t.Context(), b))
}

// The backup's Job ends with the outcome, and the RaftBackup is then recreated in the namespace. It must get the
// expected state and message from its record, without a new Job.
func TestRecreatedBackupDoesNotRunAgain(t *testing.T) {
	for _, c := range []struct {
		name, namespace string
		outcome         batchv1.JobConditionType
		state, message  string
	}{
		{"complete", "n", batchv1.JobComplete, "complete", "the backup is complete"},
		{"failed", "n", batchv1.JobFailed, "failed", "denied"},
		{"running", "n", "", "failed", "had not finished"},
		{"in another namespace", "copy", batchv1.JobComplete, "failed", "in namespace n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			b := f.scheduled(1)
			f.create(b)

			// An empty outcome leaves the Job running.
			f.finishJob(b, c.outcome)

			for range 2 { // the restored copy may itself be restored later
				f.delete(b)
				b.Namespace = c.namespace
				f.create(b)

				if f.job(b) != nil {
					t.Error("the recreated backup has a Job, want none")
				}
				if got := state(b); got != c.state {
					t.Errorf("state = %s, want %s", got, c.state)
				}
				if got := message(b); !strings.Contains(got, c.message) {
					t.Errorf("message = %q, want it to contain %q", got, c.message)
				}
			}
		})
	}
}

// The record must be rewritten from the status if the annotations are lost, as with kubectl replace. The status must
// then be restored from the record if it is lost too.
func TestRecordAndStatusRestoreEachOther(t *testing.T) {
	f := newFixture(t)
	b := f.scheduled(1)
	f.create(b)
	f.finishJob(b, batchv1.JobComplete)

	b.Annotations = nil
	f.must(f.Objects.Update(t.Context(), b))
	f.reconcile(b)

	b.Status = api.RaftBackupStatus{}
	f.must(f.Objects.Status().Update(t.Context(), b))
	f.reconcile(b)

	if f.job(b) != nil {
		t.Error("the backup has a Job again, want none")
	}
	if !isComplete(b) {
		t.Errorf("state = %s, want complete", state(b))
	}
	if b.Status.Target == nil {
		t.Error("status.target = nil, want it restored from the record")
	}
}

func TestOnlyScheduledBackupsPrune(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(b *api.RaftBackup)
		prunes bool
	}{
		{"created by the schedule", func(*api.RaftBackup) {}, true},
		{"only the label", func(b *api.RaftBackup) { b.OwnerReferences = nil }, false},
		{"of an earlier schedule of that name", func(b *api.RaftBackup) { b.OwnerReferences[0].UID = "old" }, false},
		{"copied under another name", func(b *api.RaftBackup) {
			b.Annotations = map[string]string{api.AnnotationRecord: fmt.Sprintf(`{"name":%q}`, b.Name)}
			b.Name = "daily-again"
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			b := f.scheduled(1)
			c.change(b)
			f.create(b)

			job := f.job(b)
			if job == nil {
				t.Fatalf("the backup has no Job, want one: %s", message(b))
			}
			args := job.Spec.Template.Spec.Containers[0].Args
			for _, flag := range []string{"--schedule=daily", "--keep=2"} {
				if got := slices.Contains(args, flag); got != c.prunes {
					t.Errorf("the Job has %s = %t, want %t; arguments: %q", flag, got, c.prunes, args)
				}
			}
		})
	}
}

// A schedule's RaftBackups are restored without owner references and in reverse order. They must still be part of its
// history, in their original order.
func TestRestoredHistory(t *testing.T) {
	f := newFixture(t)
	older, newer := f.scheduled(1), f.scheduled(2)
	for _, b := range []*api.RaftBackup{older, newer} {
		f.create(b)
		f.finishJob(b, batchv1.JobComplete)
		f.delete(b)
	}
	for _, b := range []*api.RaftBackup{newer, older} {
		b.OwnerReferences = nil
		f.create(b)
	}

	kept, err := f.history(t.Context(), f.schedule)
	f.must(err)
	if len(kept) != 2 {
		t.Fatalf("history returned %d backups, want 2", len(kept))
	}
	if got := kept[0].Name; got != newer.Name {
		t.Errorf("first backup in the history = %s, want %s", got, newer.Name)
	}
}

// RaftBackups without a record are applied after the schedule has completed the backup of day 2. Their Jobs fail, as
// they do if the backup name is already in use. Only the schedule's own next backup, on day 3, may prune and count as a
// failure of the schedule.
func TestBackupWithoutRecord(t *testing.T) {
	for day := 1; day <= 3; day++ {
		for _, hasOwner := range []bool{true, false} {
			f := newFixture(t)
			f.schedule.Status.LastSuccessfulBackup = f.scheduled(2).Name
			f.schedule.Status.LastScheduleTime = new(metav1.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC))
			f.must(f.Objects.Update(t.Context(), f.schedule))

			b := f.scheduled(day)
			if !hasOwner {
				b.OwnerReferences = nil
			}
			f.create(b)
			prunes := slices.Contains(f.job(b).Spec.Template.Spec.Containers[0].Args, "--keep=2")
			f.finishJob(b, batchv1.JobFailed)

			kept, err := f.history(t.Context(), f.schedule)
			f.must(err)
			fails := outcome(kept).Reason == api.BackupReasonFailed
			want := hasOwner && day == 3
			if fails != want {
				t.Errorf("day %d, owner %t: the schedule reports a failure = %t, want %t", day, hasOwner, fails, want)
			}
			if prunes != want {
				t.Errorf("day %d, owner %t: the Job prunes = %t, want %t", day, hasOwner, prunes, want)
			}
		}
	}
}
