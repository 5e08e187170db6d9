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
//
// The Job of a scheduled backup also prunes, that is, it deletes the stored backups beyond the schedule's retention.
// A RaftBackup that merely looks scheduled must not prune, because its Job would push real backups out of the bucket.

// fixture is a Controller with a fake API server. The namespaces "n" and "copy" each have an available RaftCluster, and
// "n" also has the schedule "daily", which keeps two backups.
type fixture struct {
	*Controller
	t        *testing.T
	schedule *api.RaftBackupSchedule
	created  int // counts the created RaftBackups, to give each a new UID and a later creation time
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

// finishJob finishes b's Job with the given condition and the message "denied", and reconciles b.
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

// A RaftBackup that is deleted and recreated gets its state and message from its record, without a new Job.
func TestRecreatedBackupDoesNotRunAgain(t *testing.T) {
	for _, c := range []struct {
		name        string
		outcome     batchv1.JobConditionType // how the original's Job ends; empty if it is still running
		namespace   string                   // where the RaftBackup is recreated; the original is in "n"
		wantState   string
		wantMessage string
	}{
		{
			name:        "a complete backup stays complete",
			outcome:     batchv1.JobComplete,
			namespace:   "n",
			wantState:   "complete",
			wantMessage: "the backup is complete",
		},
		{
			name:        "a failed backup stays failed",
			outcome:     batchv1.JobFailed,
			namespace:   "n",
			wantState:   "failed",
			wantMessage: "denied",
		},
		{
			name:        "an unfinished backup fails",
			namespace:   "n",
			wantState:   "failed",
			wantMessage: "had not finished",
		},
		{
			name:        "a copy in another namespace fails",
			outcome:     batchv1.JobComplete,
			namespace:   "copy",
			wantState:   "failed",
			wantMessage: "in namespace n",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			b := f.scheduled(1)
			f.create(b)
			f.finishJob(b, c.outcome)

			for range 2 { // the restored copy may itself be restored later
				f.delete(b)
				b.Namespace = c.namespace
				f.create(b)

				if f.job(b) != nil {
					t.Error("the recreated backup has a Job, want none")
				}
				if got := state(b); got != c.wantState {
					t.Errorf("state = %s, want %s", got, c.wantState)
				}
				if got := message(b); !strings.Contains(got, c.wantMessage) {
					t.Errorf("message = %q, want it to contain %q", got, c.wantMessage)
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

// Anyone can copy a schedule's label, so the label alone must not make a Job prune. Each case starts with a RaftBackup
// as the schedule would create it, which has the label, and changes that RaftBackup before creating it.
func TestOnlyScheduledBackupsPrune(t *testing.T) {
	for _, c := range []struct {
		name      string
		change    func(b *api.RaftBackup)
		wantPrune bool
	}{
		{
			name:      "the schedule has created the backup",
			change:    func(*api.RaftBackup) {},
			wantPrune: true,
		},
		{
			name:   "the backup has no owner",
			change: func(b *api.RaftBackup) { b.OwnerReferences = nil },
		},
		{
			name:   "the owner is a deleted schedule of the same name",
			change: func(b *api.RaftBackup) { b.OwnerReferences[0].UID = "old" },
		},
		{
			// The user has copied a RaftBackup to request a new backup. The copy has the original's owner and record,
			// but its name is not one that the schedule generates.
			name: "the backup is a copy with another name",
			change: func(b *api.RaftBackup) {
				b.Annotations = map[string]string{api.AnnotationRecord: fmt.Sprintf(`{"name":%q}`, b.Name)}
				b.Name = "daily-again"
			},
		},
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

			// These flags tell the Job which stored backups to prune, and how many to keep.
			args := job.Spec.Template.Spec.Containers[0].Args
			for _, flag := range []string{"--schedule=daily", "--keep=2"} {
				if got := slices.Contains(args, flag); got != c.wantPrune {
					t.Errorf("the Job has %s = %t, want %t; arguments: %q", flag, got, c.wantPrune, args)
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

// Without a record, a recreated RaftBackup looks like a new request, and gets a Job. That Job fails if a backup with
// its name is already stored. It must neither prune nor make the schedule report a failure, unless the RaftBackup
// really is the schedule's next run: the schedule owns it, and it is newer than the last successful backup.
func TestBackupWithoutRecord(t *testing.T) {
	const lastSuccessDay = 2

	for _, c := range []struct {
		name          string
		day           int
		hasOwner      bool
		wantScheduled bool // whether the backup counts as a run of the schedule
	}{
		{name: "an older backup", day: lastSuccessDay - 1, hasOwner: true},
		{name: "an older backup without an owner", day: lastSuccessDay - 1},
		{name: "the last successful backup", day: lastSuccessDay, hasOwner: true},
		{name: "the last successful backup without an owner", day: lastSuccessDay},
		{name: "the next backup", day: lastSuccessDay + 1, hasOwner: true, wantScheduled: true},
		{name: "the next backup without an owner", day: lastSuccessDay + 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.schedule.Status.LastSuccessfulBackup = f.scheduled(lastSuccessDay).Name
			f.schedule.Status.LastScheduleTime = new(metav1.Date(2026, 1, lastSuccessDay, 0, 0, 0, 0, time.UTC))
			f.must(f.Objects.Update(t.Context(), f.schedule))

			b := f.scheduled(c.day)
			if !c.hasOwner {
				b.OwnerReferences = nil
			}
			f.create(b)

			args := f.job(b).Spec.Template.Spec.Containers[0].Args
			if prunes := slices.Contains(args, "--keep=2"); prunes != c.wantScheduled {
				t.Errorf("the Job prunes = %t, want %t; arguments: %q", prunes, c.wantScheduled, args)
			}

			f.finishJob(b, batchv1.JobFailed)
			kept, err := f.history(t.Context(), f.schedule)
			f.must(err)
			if fails := outcome(kept).Reason == api.BackupReasonFailed; fails != c.wantScheduled {
				t.Errorf("the schedule reports a failure = %t, want %t", fails, c.wantScheduled)
			}
		})
	}
}
