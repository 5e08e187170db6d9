package kube

import (
	"slices"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// A restore prints its phases, and the operator's message only while a phase takes long.
func TestRestorePrintsPhases(t *testing.T) {
	c := Cluster{RaftCluster: &api.RaftCluster{}}
	c.Status.RestoreInPlace = &api.RestoreInPlaceStatus{}

	var got []string
	log := phaseLog{print: func(line string) { got = append(got, line) }, phase: c.restorePhase}
	began := time.Now()
	for _, step := range []struct {
		second  time.Duration
		phase   api.Phase
		pods    int32
		message string
	}{
		{0, api.PhaseRunning, 3, "updating objects"},
		{1, api.PhaseRunning, 1, "waiting until Pod demo-2 is gone"},
		{2, api.PhaseRunning, 0, "the Job has no running Pod yet"},
		{9, api.PhaseStarting, 0, "waiting for the restored member"},
		{10, api.PhaseCleaningUp, 1, "the restored member has started"},
		{11, api.PhaseComplete, 3, "adding learners"},
		{12, api.PhaseComplete, 3, "Pod demo-2 cannot run"},
		{30, api.PhaseComplete, 3, "Pod demo-2 cannot run"},
		{90, api.PhaseComplete, 3, "Pod demo-2 cannot run"},
	} {
		c.Status.RestoreInPlace.Phase = step.phase
		c.Status.Replicas = step.pods
		log.report(step.message, began.Add(step.second*time.Second))
	}

	want := []string{"stopping the members", "restoring the data", "starting the members", "Pod demo-2 cannot run"}
	if !slices.Equal(got, want) {
		t.Errorf("printed %q, want %q", got, want)
	}
}
