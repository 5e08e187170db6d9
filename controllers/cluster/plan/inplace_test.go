package plan

import (
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// TestRestoredClaimIsReplacedUnnoticed covers a claim that is deleted and created again between two reconciles. If the
// new claim never gets a volume, no member can report that it is empty.
func TestRestoredClaimIsReplacedUnnoticed(t *testing.T) {
	want := Spec{Name: "db", Replicas: 1}
	seen := Observation{
		StatefulSet: &StatefulSet{},
		Claims:      []Claim{{Pod: want.Pod(0), Empty: true}},
	}
	seen.Persisted.InPlace = &api.RestoreInPlaceStatus{Plan: "plan"}
	seen.Persisted.InPlace.Phase = api.PhaseStarting

	step, _ := continueRestoreInPlace(want, seen)
	if patch, ok := step.Action.(PatchStatus); !ok || patch.InPlace.Phase != api.PhaseRunning {
		t.Errorf("got the step %v, want that the Job runs again", step)
	}
}
