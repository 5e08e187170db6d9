package plan

import (
	"time"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/clusterstatus"
)

// Describe updates status from the observation and the step that was planned from it. generation is the generation of
// the observed spec.
func Describe(status *api.RaftClusterStatus, generation int64, want Spec, seen Observation, step Step, now time.Time) {
	clusterstatus.Update(status, generation, want, seen, decisions(want, seen, step, now), now)
}

// decisions adds to step the other results of the rules that the status shows.
func decisions(want Spec, seen Observation, step Step, now time.Time) clusterstatus.Decisions {
	decided := clusterstatus.Decisions{Step: step}
	if !seen.Persisted.InPlace.InProgress() {
		decided.RequestedRestore = requestedRestore(want, seen)
	}
	if want.Paused && !want.Deleting {
		want.Paused = false
		decided.Unpaused = new(Next(want, seen, now))
	}
	return decided
}
