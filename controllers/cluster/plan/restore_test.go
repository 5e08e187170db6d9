package plan

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1alpha1"
)

// TestRestoreJobs checks what a running restore does with a Job. The key of the current spec is c-new.
func TestRestoreJobs(t *testing.T) {
	for _, r := range []struct {
		name, want string
		job        *Job
	}{
		{"none", "RunJob", nil},
		{"running", "Wait", &Job{Key: "c-new"}},
		{"failed", "None", &Job{Key: "c-new", Failed: true}},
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
			Job:         r.job,
		}
		s := Next(Spec{Name: "db", Replicas: 3, Restore: &Restore{Digest: "new"}}, seen, time.Time{}).String()
		if !strings.HasPrefix(s, r.want) {
			t.Errorf("%s: the step is %q, want %q", r.name, s, r.want)
		}
	}
}
