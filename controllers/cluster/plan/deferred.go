package plan

import (
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

func isDeferred(seen Observation, action model.Action) bool {
	_, found := seen.FindDeferred(action)
	return found
}

// awaitStatefulSet is the rule that waits for a StatefulSet that has been applied but does not exist yet. All later
// rules rely on seen.StatefulSet being non-nil.
func awaitStatefulSet(_ Spec, seen Observation) (Step, bool) {
	if seen.StatefulSet != nil {
		return Step{}, false
	}
	s := Step{
		Action:  model.Wait{},
		Reason:  api.ReasonApplyingObjects,
		Message: "waiting for the StatefulSet to be created",
	}
	if len(seen.Deferred) > 0 {
		s = seen.Deferred[len(seen.Deferred)-1].AwaitRetry()
	}
	return s, true
}
