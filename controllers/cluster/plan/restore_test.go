package plan

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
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
		job        *Job
	}{
		{"none", "RunJob", nil},
		{"running", "Wait", &Job{Key: "c-new"}},
		{"blocked", "Wait operation=Restore (PodBlocked", &Job{Key: "c-new", Blocked: "exceeded quota"}},
		{"failed", "None", &Job{Key: "c-new", Failed: true}},
		{"unreachable", "Wait operation=Restore (BackupsUnreachable", &Job{Key: "c-new", Unreachable: true}},
		{"failed while unreachable", "DeleteJob", &Job{Key: "c-new", Unreachable: true, Failed: true}},
		{"reachable again", "PatchStatus restore=Starting", &Job{Key: "c-new", Unreachable: true, Succeeded: true}},
		{"succeeded", "PatchStatus restore=Starting", &Job{Key: "c-new", Succeeded: true}},
		{"running for another spec", "DeleteJob", &Job{Key: "c-old"}},
		{"failed for another spec", "DeleteJob", &Job{Key: "c-old", Failed: true}},
		{"succeeded for another spec", "DeleteJob", &Job{Key: "c-old", Succeeded: true}},
		{"succeeded for another cluster", "DeleteJob", &Job{Key: "b-new", Succeeded: true}},
	} {
		seen := Observation{
			Persisted: PersistedState{
				ClusterID:       "c",
				BootstrapMember: "m",
				Restore:         &api.RestoreStatus{Phase: api.PhaseRunning},
			},
			StatefulSet: &StatefulSet{Revision: "r"},
			Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
			Job:         r.job,
		}
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &Restore{Digest: "new"}}, seen, time.Time{}).String()
		if !strings.HasPrefix(s, r.want) {
			t.Errorf("%s: step = %q, want the prefix %q", r.name, s, r.want)
		}
	}
}

// A restore has run out of space on a 1Gi volume. The operator expands the volume and starts a new Job, or reports a
// failure if the volume cannot grow.
func TestRestoreOnFullVolume(t *testing.T) {
	small, large := resource.MustParse("1Gi"), resource.MustParse("2Gi")
	// The Job has failed on the 1Gi volume. Its key has an empty digest, and ends in the size.
	full := &Job{Key: "c--1Gi", Failed: true, FullVolumeBytes: small.Value()}

	for _, r := range []struct {
		want    string
		maxSize resource.Quantity
		claim   Claim
		job     *Job
	}{
		// The normal sequence: expand the claim, delete the failed Job, wait for the volume, and run a new Job.
		{"ExpandClaim", large, Claim{Size: small}, full},
		{"DeleteJob", large, Claim{Size: large}, full},
		{"waiting for the expansion", large, Claim{Size: large}, nil},
		{"RunJob", large, Claim{Size: large, FileSystemResizePending: true}, nil},

		// The volume cannot grow, because the API server rejects that or storage.maxSize is reached.
		{"cannot be expanded (forbidden)", large, Claim{Size: small, Refusal: "forbidden"}, full},
		{"stalled=RestoreFailed", small, Claim{Size: small}, full},
	} {
		r.claim.Pod = "db-0"
		r.claim.Bound = true
		r.claim.Capacity = small
		seen := Observation{
			Persisted:   PersistedState{ClusterID: "c", Restore: &api.RestoreStatus{Phase: api.PhaseRunning}},
			StatefulSet: &StatefulSet{Revision: "r"},
			Claims:      []Claim{r.claim},
			Job:         r.job,
		}

		want := Spec{
			Name:       "db",
			Replicas:   1,
			Restore:    &Restore{},
			Storage:    small,
			MaxStorage: r.maxSize,
		}
		want.Storage = seen.NeededStorage(want)
		if s := Next(want, seen, time.Time{}).String(); !strings.Contains(s, r.want) {
			t.Errorf("step = %q, want it to contain %q", s, r.want)
		}
	}
}

// The restore Job runs before the Pods only if its source may be a volume and no member has a claim.
func TestRestoreGoesFirst(t *testing.T) {
	var volume, bucket Restore
	volume.Spec.From = &api.Location{Volume: &api.VolumeLocation{}}
	bucket.Spec.From = &api.Location{S3: &api.S3Location{}}
	for _, r := range []struct {
		name    string
		restore Restore
		claims  []Claim
		want    string
	}{
		{"a volume", volume, nil, "PatchStatus newCluster restore=Running"},
		{"an unknown source", Restore{Problem: "no RaftBackup"}, nil, "None operation=Restore stalled=RestoreFailed"},
		{"a bucket", bucket, nil, "ScaleStatefulSet replicas=3"},
		{"an existing claim", volume, []Claim{{Name: "data-db-2", Pod: "db-2"}}, "ScaleStatefulSet replicas=3"},
	} {
		seen := Observation{StatefulSet: &StatefulSet{Revision: "r"}, Claims: r.claims}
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
			Persisted: PersistedState{
				ClusterID: "c",
				Operation: &api.Operation{Type: api.OperationRestore},
				Restore:   &api.RestoreStatus{Phase: api.PhaseRunning},
			},
			StatefulSet: &StatefulSet{Revision: "r"},
			Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
			Job:         &Job{Key: "c-", Blocked: blocked},
		}
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &Restore{}}, seen, time.Time{}.Add(2*DefaultDeadline))
		if s.Stalled != want {
			t.Errorf("Blocked = %q: Stalled = %q, want %q", blocked, s.Stalled, want)
		}
	}
}

// The phase of a restore or a recovery is Failed from the failure of its Job until the next attempt, even during a
// pause. The rows are consecutive reconciles.
func TestPhaseFollowsTheJob(t *testing.T) {
	restore := &api.RestoreStatus{Phase: api.PhaseRunning}
	recovery := &api.RecoveryStatus{Phase: api.PhaseRunning, Survivor: "db-0", NewClusterID: "c-"}
	failed := &Job{Key: "c-", Failed: true}

	// Run the same rows for a restore and for a recovery. phase points to the field in status that Describe updates.
	for phase, status := range map[*api.Phase]*api.RaftClusterStatus{
		&restore.Phase:  {Restore: restore},
		&recovery.Phase: {Recovery: recovery},
	} {
		for i, r := range []struct {
			job    *Job
			paused bool
			step   string
			phase  api.Phase
		}{
			{&Job{Key: "c-"}, false, "Wait", api.PhaseRunning},
			{failed, false, "None", api.PhaseFailed},
			{failed, false, "None", api.PhaseFailed},
			{failed, true, "None", api.PhaseFailed},
			{nil, false, "RunJob", api.PhaseRunning},
		} {
			want := Spec{Name: "db", Replicas: 3, Restore: &Restore{}, Paused: r.paused}
			seen := Observation{
				Persisted:   PersistedState{ClusterID: "c", Restore: status.Restore, Recovery: status.Recovery},
				StatefulSet: &StatefulSet{Revision: "r"},
				Claims:      []Claim{{Name: "data-db-0", Pod: "db-0"}},
				Job:         r.job,
			}

			step := Next(want, seen, time.Time{})
			Describe(status, 1, want, seen, step, time.Time{})
			if step.Kind() != r.step {
				t.Errorf("row %d: step = %s, want %s", i, step, r.step)
			}
			if *phase != r.phase {
				t.Errorf("row %d: phase = %s, want %s", i, *phase, r.phase)
			}
		}
	}
}

// The message for an unfinished Job shows whether it is running, and whether an attempt has failed. Only a failure also
// appears in status.restore.
func TestUnfinishedRestoreJobIsDescribed(t *testing.T) {
	for text, job := range map[string]*Job{
		"has no running Pod":   {},
		"has no result yet":    {Running: true},
		"is retrying: no key":  {Problem: "no key"},
		"is retrying: no file": {Problem: "no file", Running: true},
	} {
		seen := Observation{StatefulSet: &StatefulSet{}, Job: job}
		step := advanceJob(Spec{}, seen, Step{Reason: api.ReasonRestoring}, RunJob{})
		status := &api.RestoreStatus{Phase: api.PhaseRunning}
		describeRestore(Spec{}, status, job, step)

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
