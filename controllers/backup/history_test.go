package backup

import (
	"fmt"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// history must delete the oldest finished RaftBackups beyond the limits, and never a backup that the schedule does not
// own.
func TestHistoryDeletesOldestBackups(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	objects := fake.NewClientBuilder().WithScheme(scheme).Build()
	owner := &api.RaftBackupSchedule{ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "daily", UID: "1"}}
	// From oldest to newest: a backup without an owner, a running backup, and then one failed and one complete backup
	// more than the limits allow.
	reasons := slices.Concat(
		[]string{api.BackupReasonSucceeded, api.BackupReasonRunning},
		slices.Repeat([]string{api.BackupReasonFailed}, maxFailed+1),
		slices.Repeat([]string{api.BackupReasonSucceeded}, maxComplete+1),
	)
	const (
		oldestFailed   = 2
		oldestComplete = oldestFailed + maxFailed + 1
	)

	var want []string
	for i, reason := range reasons {
		b := &api.RaftBackup{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: "n",
				Name:      fmt.Sprintf("daily-%03d", i),
				Labels:    map[string]string{api.LabelSchedule: "daily"},
			},
		}
		if i > 0 {
			b.OwnerReferences = []metav1.OwnerReference{resource.Controller(owner, api.KindBackupSchedule)}
		}

		setState(b, reason, "")
		if err := objects.Create(t.Context(), b); err != nil {
			t.Fatal(err)
		}
		if i != oldestFailed && i != oldestComplete {
			want = append(want, b.Name)
		}
	}

	kept, err := (&Controller{Objects: objects, Live: objects}).history(t.Context(), owner)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := len(kept), len(want)-1; got != want { // without the backup that has no owner
		t.Fatalf("history returned %d backups, want %d", got, want)
	}
	if got, newest := kept[0].Name, want[len(want)-1]; got != newest {
		t.Errorf("first backup in the history = %s, want the newest, %s", got, newest)
	}

	list := &api.RaftBackupList{}
	if err := objects.List(t.Context(), list); err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, b := range list.Items {
		got = append(got, b.Name)
	}

	if !slices.Equal(got, want) {
		t.Errorf("remaining RaftBackups = %v, want %v", got, want)
	}
}

// A schedule must not read from the API server unless it has something to write.
func TestIdleScheduleUsesOnlyTheCache(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := api.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}

	s := &api.RaftBackupSchedule{
		ObjectMeta: metav1.ObjectMeta{Namespace: "n", Name: "daily", CreationTimestamp: metav1.Now()},
		Spec:       api.RaftBackupScheduleSpec{Schedule: "@every 24h", Backup: api.RaftBackupSpec{ClusterName: "demo"}},
	}
	objects := fake.NewClientBuilder().WithScheme(scheme).WithObjects(s).WithStatusSubresource(s).Build()
	key := client.ObjectKeyFromObject(s)

	c := &Controller{Objects: objects}
	// Only the first reconcile changes the status. The second one would panic if it used the nil reader.
	for _, live := range []client.Reader{objects, nil} {
		c.Live = live
		if after, err := c.reconcileSchedule(t.Context(), key); err != nil || after != scheduleInterval {
			t.Fatalf("reconcileSchedule = %v, %v, want %v, nil", after, err, scheduleInterval)
		}
	}

	if err := objects.Get(t.Context(), key, s); err != nil {
		t.Fatal(err)
	}
	if c.isIdle(t.Context(), s, s.Status.NextScheduleTime.Time) {
		t.Error("isIdle = true when a backup is due, want false")
	}
}
