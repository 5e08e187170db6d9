package plan

import (
	"testing"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// The restored claim is deleted and recreated between two reconciles. The operator must notice that from the claim
// itself, because if the new claim never gets a volume, no member can report that it is empty.
func TestRestoreRunsAgainIfItsClaimWasReplaced(t *testing.T) {
	want := Spec{Name: "db", Replicas: 1}
	seen := Observation{
		StatefulSet: &model.StatefulSet{},
		Claims:      []Claim{{Pod: want.Pod(0), Empty: true}},
	}
	seen.Persisted.InPlace = &api.RestoreInPlaceStatus{Plan: "plan"}
	seen.Persisted.InPlace.Phase = api.PhaseStarting

	step, _ := continueRestoreInPlace(want, seen)
	if patch, ok := step.Action.(model.PatchStatus); !ok || patch.InPlace.Phase != api.PhaseRunning {
		t.Errorf("step = %s, want a return to the phase Running", step)
	}
}

// An in-place restore does not discard the volume of an unresponsive member (here db-3), unless the user requests an
// earlier state, accepts the data loss, or has marked the node as out of service.
func TestRestoreOfLatestStateProtectsSilentMembers(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*api.RestoreInPlaceSpec, *recoveryCase)
		want   api.Phase
	}{
		{
			name:   "the latest state is rejected",
			change: func(*api.RestoreInPlaceSpec, *recoveryCase) {},
			want:   api.PhaseRefused,
		},
		{
			name:   "the latest state is rejected if no member responds",
			change: func(_ *api.RestoreInPlaceSpec, c *recoveryCase) { c.seen.Pods = nil },
			want:   api.PhaseRefused,
		},
		{
			name:   "the user accepts the data loss",
			change: func(r *api.RestoreInPlaceSpec, _ *recoveryCase) { r.AcceptDataLoss = true },
			want:   api.PhasePlanned,
		},
		{
			name:   "the user requests a specific revision",
			change: func(r *api.RestoreInPlaceSpec, _ *recoveryCase) { r.Revision = 7 },
			want:   api.PhasePlanned,
		},
		{
			name:   "the user undoes a restore by requesting the branch of an earlier cluster",
			change: func(r *api.RestoreInPlaceSpec, _ *recoveryCase) { r.Branch = "older-1" },
			want:   api.PhasePlanned,
		},
		{
			name: "the node of db-3 is out of service",
			change: func(_ *api.RestoreInPlaceSpec, c *recoveryCase) {
				c.seen.VolumeNodes.Stranded["db-3"] = model.UnusableNode{Problem: model.NodeOutOfService}
			},
			want: api.PhasePlanned,
		},
	} {
		// Start with five members, of which db-2 to db-4 do not respond because their nodes are out of service. Take
		// that explanation away for db-3, so that it may still return with newer writes. Then request the latest state
		// of the cluster's own backup history, whose branch name starts with the cluster ID.
		c := newRecoveryCase()
		delete(c.seen.VolumeNodes.Stranded, "db-3")
		request := &c.want.InPlace.Request
		request.ClusterID = "old"
		request.Branch = "old-1"
		tc.change(request, c)

		if got := requestedRestore(c.want, c.seen); got.Phase != tc.want {
			t.Errorf("%s: phase = %s (%s), want %s", tc.name, got.Phase, got.Message, tc.want)
		}
	}
}
