package plan

import (
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file keeps the members' users, permissions and authentication setting in line with spec.access. The operator
// sends the whole desired state to one member in a SetAccess request. The state is "in force" once that member reports
// the same digest of the users. In all functions, want is derived from the spec, and seen is the observed state.

// updateAccess is the rule that sets the members' users and enables or disables authentication. It precedes the rules
// that may wait, because it may revoke access. It is a housekeeping step (see Step.Housekeeping), so its failure does
// not block the later rules.
func updateAccess(want Spec, seen Observation) (Step, bool) {
	if !seen.Persisted.Initialized {
		return Step{}, false
	}

	action, known := model.WantedAccess(want, seen)
	if !known || isDeferred(seen, model.SetAccess{}) || action.InForce() {
		return Step{}, false
	}

	s := Step{Action: action, Reason: api.ReasonUpdatingAccess, Operation: seen.Persisted.Operation.Name()}
	enabled := action.Access.Enabled
	switch {
	case enabled == action.Pod.Report.Access.Enabled:
		s.Message = "updating the users and permissions of spec.access"
	case enabled:
		s.Message = "enabling authentication"
	default:
		s.Message = "disabling authentication, because spec.anonymousAccess is true"
	}

	return s, true
}

// needsAuthentication reports whether permissions must be enforced before the cluster serves clients. That is assumed
// while the setting is unknown.
func needsAuthentication(want Spec, seen Observation) bool {
	return want.HasPasswords || seen.TLS.Authentication != model.AuthenticationOff
}

// exceedsAccess reports whether opening the cluster to clients could give a client more access than the spec allows.
// That is the case if authentication is still disabled, or if a restore has brought back the users of an earlier spec.
func exceedsAccess(want Spec, seen Observation, leader Pod) bool {
	enabled := leader.Report.Access != nil && leader.Report.Access.Enabled
	if !enabled {
		return needsAuthentication(want, seen)
	}
	action, known := model.WantedAccess(want, seen)
	return !known || !action.InForce()
}
