package plan

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// These tests cover the creation of a cluster from a backup, which a Job restores onto the first member's volume (see
// restore.go). The planner recognizes its Job by a key of the form CLUSTERID-DIGEST, where the digest is a hash of the
// spec. If volumes grow automatically, the key ends in -SIZE. The cluster ID is "c" in all tests, so "c-" is the key
// for an empty digest.

// TestRestoreJobs checks the next step of a running restore for each state of its Job. The Job for the current cluster
// ID and spec has the key "c-new". want is a prefix of the step's String.
func TestRestoreJobs(t *testing.T) {
	for _, r := range []struct {
		name, want string
		job        *model.Job
	}{
		{"none", "RunJob", nil},
		{"running", "Wait", &model.Job{Key: "c-new"}},
		{"blocked", "Wait operation=Restore (PodBlocked", &model.Job{Key: "c-new", Blocked: "exceeded quota"}},
		{"failed", "None", &model.Job{Key: "c-new", Failed: true}},
		{"unreachable", "Wait operation=Restore (BackupsUnreachable", &model.Job{Key: "c-new", Unreachable: true}},
		{"failed while unreachable", "DeleteJob", &model.Job{Key: "c-new", Unreachable: true, Failed: true}},
		{
			"reachable again", "PatchStatus restore=Starting",
			&model.Job{Key: "c-new", Unreachable: true, Succeeded: true},
		},
		{"succeeded", "PatchStatus restore=Starting", &model.Job{Key: "c-new", Succeeded: true}},
		{"running for another spec", "DeleteJob", &model.Job{Key: "c-old"}},
		{"failed for another spec", "DeleteJob", &model.Job{Key: "c-old", Failed: true}},
		{"succeeded for another spec", "DeleteJob", &model.Job{Key: "c-old", Succeeded: true}},
		{"succeeded for another cluster", "DeleteJob", &model.Job{Key: "b-new", Succeeded: true}},
	} {
		seen := Observation{
			Persisted: model.PersistedState{
				ClusterID:       "c",
				BootstrapMember: "m",
				Restore:         &api.RestoreStatus{Phase: api.PhaseRunning},
			},
			StatefulSet: &model.StatefulSet{Revision: "r"},
			Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
			Job:         r.job,
		}
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &model.Restore{Digest: "new"}}, seen, time.Time{}).String()
		if !strings.HasPrefix(s, r.want) {
			t.Errorf("%s: step = %q, want the prefix %q", r.name, s, r.want)
		}
	}
}

// While another cluster writes to the backup directory, the restore is retried without end, and its reason does not
// flap between two Jobs. Each row is one reconcile, which sees the status that the previous row has left.
func TestRestoreWaitsForAnotherWriter(t *testing.T) {
	const inUse, restoring = api.ReasonBackupTargetInUse, api.ReasonRestoring
	found := model.Job{Key: "c-new", InUse: true, Problem: "a new object"}
	failed := found
	failed.Failed = true

	status := &api.RestoreStatus{Phase: api.PhaseRunning}
	for _, r := range []struct {
		name         string
		job          *model.Job
		step, reason string
	}{
		{"the first attempt", &model.Job{Key: "c-new", Running: true}, "Wait", restoring},
		{"it finds a writer", &found, "Wait", inUse},
		{"the Job gives up", &failed, "DeleteJob", inUse},
		{
			"its Pods are deleted first",
			&model.Job{Key: "c-new", Terminating: true, Problem: "backoff limit"},
			"Wait", inUse,
		},
		{"between two Jobs", nil, "RunJob", inUse},
		{"the next Job has no result", &model.Job{Key: "c-new", Running: true}, "Wait", inUse},
		{"it fails for another reason", &model.Job{Key: "c-new", Problem: "no key"}, "Wait", restoring},
		{"it finds a writer again", &found, "Wait", inUse},
		{"the user changes the prefix", &model.Job{Key: "c-old", InUse: true, Problem: "new"}, "DeleteJob", restoring},
		{"the Job for the new prefix", nil, "RunJob", restoring},
		{"the writer is gone", &model.Job{Key: "c-new", InUse: true, Succeeded: true}, "PatchStatus", restoring},
	} {
		want := Spec{Name: "db", Replicas: 3, Restore: &model.Restore{Digest: "new"}}
		seen := Observation{
			Persisted:   model.PersistedState{ClusterID: "c", BootstrapMember: "m", Restore: status},
			StatefulSet: &model.StatefulSet{Revision: "r"},
			Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
			Job:         r.job,
		}
		step := Next(want, seen, time.Time{})
		Describe(&api.RaftClusterStatus{Restore: status}, 1, want, seen, step, time.Time{})

		if step.Kind() != r.step || step.Reason != r.reason {
			t.Errorf("%s: step = %s, want %s with the reason %s", r.name, step, r.step, r.reason)
		}
		if status.Phase != api.PhaseRunning {
			t.Errorf("%s: phase = %s, want Running", r.name, status.Phase)
		}
		for _, wayOut := range []string{"stop it", "set a different prefix"} {
			if got := strings.Contains(status.Message, wayOut); got != (r.reason == inUse) {
				t.Errorf("%s: message = %q, contains %q = %t", r.name, status.Message, wayOut, got)
			}
		}
	}
}

// A cluster may start empty without the permission to look for deleted backups. Its event says so.
func TestEmptyStartReportsWarnings(t *testing.T) {
	const warning = "backups behind delete markers would not have been noticed"
	status := restoredStatus(admin.JobResult{Empty: true, Warnings: []string{warning}})
	if got := restoredMessage(*status); !strings.Contains(got, warning) {
		t.Errorf("message = %q, want it to contain %q", got, warning)
	}
}

// A restore has run out of space on a 1Gi volume. The operator expands the volume and starts a new Job, or reports a
// failure if the volume cannot grow.
func TestRestoreOnFullVolume(t *testing.T) {
	small, large := resource.MustParse("1Gi"), resource.MustParse("2Gi")
	// The Job has failed on the 1Gi volume. Its key has an empty digest, and ends in the size.
	full := &model.Job{Key: "c--1Gi", Failed: true, FullVolumeBytes: small.Value()}

	for _, r := range []struct {
		name    string
		maxSize resource.Quantity // storage.maxSize
		claim   Claim             // Size is the requested size; the volume itself still has 1Gi in every case
		job     *model.Job
		want    string // a part of the step's String
	}{
		{
			name:    "first the claim is expanded",
			maxSize: large,
			claim:   Claim{Size: small},
			job:     full,
			want:    "ExpandClaim",
		},
		{
			name:    "then the failed Job is deleted",
			maxSize: large,
			claim:   Claim{Size: large},
			job:     full,
			want:    "DeleteJob",
		},
		{
			name:    "then the planner waits for the volume",
			maxSize: large,
			claim:   Claim{Size: large},
			want:    "waiting for the expansion",
		},
		{
			name:    "a new Job runs once only the file system is left to resize",
			maxSize: large,
			claim:   Claim{Size: large, FileSystemResizePending: true},
			want:    "RunJob",
		},
		{
			name:    "the API server rejects the expansion",
			maxSize: large,
			claim:   Claim{Size: small, Refusal: "forbidden"},
			job:     full,
			want:    "cannot be expanded (forbidden)",
		},
		{
			name:    "the volume has reached storage.maxSize",
			maxSize: small,
			claim:   Claim{Size: small},
			job:     full,
			want:    "stalled=RestoreFailed",
		},
	} {
		r.claim.Pod = "db-0"
		r.claim.Bound = true
		r.claim.Capacity = small
		seen := Observation{
			Persisted:   model.PersistedState{ClusterID: "c", Restore: &api.RestoreStatus{Phase: api.PhaseRunning}},
			StatefulSet: &model.StatefulSet{Revision: "r"},
			Claims:      []Claim{r.claim},
			Job:         r.job,
		}

		want := Spec{
			Name:       "db",
			Replicas:   1,
			Restore:    &model.Restore{},
			Storage:    small,
			MaxStorage: r.maxSize,
		}
		want.Storage = seen.NeededStorage(want)
		if s := Next(want, seen, time.Time{}).String(); !strings.Contains(s, r.want) {
			t.Errorf("%s: step = %q, want it to contain %q", r.name, s, r.want)
		}
	}
}

// The restore Job runs before the Pods only if its source may be a volume and no member has a claim.
func TestRestoreGoesFirst(t *testing.T) {
	var volume, bucket model.Restore
	volume.Spec.From = &api.Location{Volume: &api.VolumeLocation{}}
	bucket.Spec.From = &api.Location{S3: &api.S3Location{}}
	for _, r := range []struct {
		name    string
		restore model.Restore
		claims  []Claim
		want    string
	}{
		{"a volume", volume, nil, "PatchStatus newCluster restore=Running"},
		{
			"an unknown source", model.Restore{Problem: "no RaftBackup"}, nil,
			"None operation=Restore stalled=RestoreFailed",
		},
		{"a bucket", bucket, nil, "ScaleStatefulSet replicas=3"},
		{"an existing claim", volume, []Claim{{Name: "data-db-2", Pod: "db-2"}}, "ScaleStatefulSet replicas=3"},
	} {
		seen := Observation{StatefulSet: &model.StatefulSet{Revision: "r"}, Claims: r.claims}
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &r.restore}, seen, time.Time{}).String()
		if !strings.HasPrefix(s, r.want) {
			t.Errorf("%s: step = %q, want the prefix %q", r.name, s, r.want)
		}
	}
}

// The progress deadline applies to a restore Job that cannot run, but not to a Job that is running.
func TestBlockedRestoreStalls(t *testing.T) {
	for blocked, want := range map[string]string{"": "", "Unschedulable": api.ReasonDeadlineExceeded} {
		seen := Observation{
			Persisted: model.PersistedState{
				ClusterID: "c",
				Operation: &api.Operation{Type: api.OperationRestore},
				Restore:   &api.RestoreStatus{Phase: api.PhaseRunning},
			},
			StatefulSet: &model.StatefulSet{Revision: "r"},
			Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
			Job:         &model.Job{Key: "c-", Blocked: blocked},
		}
		late := time.Time{}.Add(2 * model.DefaultDeadline)
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &model.Restore{}}, seen, late)
		if s.Stalled != want {
			t.Errorf("Blocked = %q: Stalled = %q, want %q", blocked, s.Stalled, want)
		}
	}
}

// The phase of a restore or a recovery is Failed from the failure of its Job until the next attempt, even during a
// pause. The rows are consecutive reconciles.
func TestPhaseFollowsTheJob(t *testing.T) {
	// A recovery's Job has the new cluster ID as its key. With the ID "c-", the same Jobs serve both operations.
	restore := &api.RestoreStatus{Phase: api.PhaseRunning}
	recovery := &api.RecoveryStatus{Phase: api.PhaseRunning, Survivor: "db-0", NewClusterID: "c-"}
	failed := &model.Job{Key: "c-", Failed: true}

	for _, operation := range []struct {
		name   string
		status *api.RaftClusterStatus
		phase  *api.Phase // the field in status that Describe updates
	}{
		{"restore", &api.RaftClusterStatus{Restore: restore}, &restore.Phase},
		{"recovery", &api.RaftClusterStatus{Recovery: recovery}, &recovery.Phase},
	} {
		status := operation.status
		for _, r := range []struct {
			name      string
			job       *model.Job
			paused    bool
			wantStep  string
			wantPhase api.Phase
		}{
			{name: "the Job runs", job: &model.Job{Key: "c-"}, wantStep: "Wait", wantPhase: api.PhaseRunning},
			{name: "the Job fails", job: failed, wantStep: "None", wantPhase: api.PhaseFailed},
			{name: "the failed Job remains", job: failed, wantStep: "None", wantPhase: api.PhaseFailed},
			{
				name:      "the user pauses",
				job:       failed,
				paused:    true,
				wantStep:  "None",
				wantPhase: api.PhaseFailed,
			},
			{name: "the user deletes the Job", wantStep: "RunJob", wantPhase: api.PhaseRunning},
		} {
			want := Spec{Name: "db", Replicas: 3, Restore: &model.Restore{}, Paused: r.paused}
			seen := Observation{
				Persisted:   model.PersistedState{ClusterID: "c", Restore: status.Restore, Recovery: status.Recovery},
				StatefulSet: &model.StatefulSet{Revision: "r"},
				Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
				Job:         r.job,
			}

			step := Next(want, seen, time.Time{})
			Describe(status, 1, want, seen, step, time.Time{})
			if step.Kind() != r.wantStep {
				t.Errorf("%s, %s: step = %s, want %s", operation.name, r.name, step, r.wantStep)
			}
			if got := *operation.phase; got != r.wantPhase {
				t.Errorf("%s, %s: phase = %s, want %s", operation.name, r.name, got, r.wantPhase)
			}
		}
	}
}

// The message for an unfinished Job shows whether it is running, and whether an attempt has failed. Only a failure also
// appears in status.restore.
func TestUnfinishedRestoreJobIsDescribed(t *testing.T) {
	for text, job := range map[string]*model.Job{
		"has no running Pod":   {},
		"has no result yet":    {Running: true},
		"is retrying: no key":  {Problem: "no key"},
		"is retrying: no file": {Problem: "no file", Running: true},

		"is running: importing: 25%":                       {Running: true, Progress: "importing: 25%"},
		"no file; the new attempt reports: importing: 25%": {Problem: "no file", Progress: "importing: 25%"},
	} {
		seen := Observation{StatefulSet: &model.StatefulSet{}, Job: job}
		step := advanceJob(Spec{}, seen, Step{Reason: api.ReasonRestoring}, model.RunJob{})
		status := &api.RestoreStatus{Phase: api.PhaseRunning}
		Describe(&api.RaftClusterStatus{Restore: status}, 1, Spec{}, seen, step, time.Time{})

		if !strings.Contains(step.Message, text) {
			t.Errorf("message = %q, want it to contain %q", step.Message, text)
		}
		if want := job.Problem != ""; (status.Message != "") != want {
			t.Errorf("%s: status.restore.message = %q, want non-empty = %t", text, status.Message, want)
		}
	}
}

// After restoring a backup that was salvaged from a damaged disk, the status and the event report what the backup
// lacks.
func TestRestoreOfASalvagedBackup(t *testing.T) {
	const salvage = "backup b was salvaged"
	status := restoredStatus(admin.JobResult{Location: "s3://one/b.db", Salvage: salvage})

	if status.Salvage != salvage {
		t.Errorf("Salvage = %q, want %q", status.Salvage, salvage)
	}
	if message := restoredMessage(*status); !strings.HasPrefix(message, salvage) {
		t.Errorf("restoredMessage = %q, want the prefix %q", message, salvage)
	}
}
