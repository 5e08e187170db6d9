package backup

import (
	"os"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// The collector must count the backups by state, and report the time, duration and size of the newest complete backup,
// which is b2. It must export nothing for a cluster that another operator manages.
func TestMetrics(t *testing.T) {
	// backup returns a RaftBackup in the state that reason selects. A complete backup began at the Unix time started,
	// took a minute, and has 10*started bytes.
	backup := func(name, schedule, reason string, started int64) api.RaftBackup {
		b := &api.RaftBackup{
			ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: name},
			Spec:       api.RaftBackupSpec{ClusterName: "demo"},
		}
		b.Labels = map[string]string{api.LabelSchedule: schedule}
		setState(b, reason, "")
		if isComplete(b) {
			at := time.Unix(started, 0)
			end := at.Add(time.Minute)
			setResult(b, admin.JobResult{Location: name, Bytes: 10 * started, Started: at, Finished: end})
		}
		return *b
	}

	schedule := &api.RaftBackupSchedule{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "daily"}}
	schedule.Spec.Backup.ClusterName = "demo"
	schedule.Status.Conditions = []metav1.Condition{notBackingUp(api.ScheduleReasonBlocked, "")}
	schedule.Status.FailedBackups = 5

	backups := []api.RaftBackup{
		backup("b1", "daily", api.BackupReasonSucceeded, 100),
		backup("b2", "daily", api.BackupReasonSucceeded, 300),
		backup("b3", "daily", api.BackupReasonSucceeded, 200),
		backup("b4", "daily", api.BackupReasonFailed, 0),
		backup("b5", "daily", api.BackupReasonPending, 0),
		backup("by-hand", "", api.BackupReasonRunning, 0),
	}

	want, err := os.Open("testdata/metrics.txt")
	if err != nil {
		t.Fatal(err)
	}
	defer want.Close()

	cluster := api.RaftCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "demo"}}
	cluster.Status.OperatorNamespace = "own"
	cluster.Spec.Backup = &api.BackupSpec{}
	cluster.Status.Conditions = []metav1.Condition{{Type: api.PruningFailed, Status: metav1.ConditionTrue}}
	collector := NewCollector("own", func(into client.ObjectList) error {
		switch list := into.(type) {
		case *api.RaftClusterList:
			list.Items = []api.RaftCluster{cluster}
		case *api.RaftBackupList:
			list.Items = backups
		case *api.RaftBackupScheduleList:
			list.Items = []api.RaftBackupSchedule{*schedule}
		}
		return nil
	})
	if err := testutil.CollectAndCompare(collector, want); err != nil {
		t.Errorf("the metrics differ from testdata/metrics.txt: %v", err)
	}

	cluster.Status.OperatorNamespace = "other"
	if n := testutil.CollectAndCount(collector); n != 0 {
		t.Errorf("exported %d metrics for another operator's cluster, want 0", n)
	}
}
