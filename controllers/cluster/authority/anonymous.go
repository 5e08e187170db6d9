package authority

import (
	"slices"

	"k8s.io/utils/ptr"

	"raftsman.dev/api/pki"
	"raftsman.dev/controllers/cluster/model"
)

// This file decides what clients without credentials may do. Only spec.anonymousAccess gives them the keys, and only
// spec.anonymousMetrics gives them the metrics.

// authentication returns the authentication setting that the members should have.
func (in Input) authentication() model.Authentication {
	if ptr.Deref(in.Cluster.Spec.AnonymousAccess, false) {
		return model.AuthenticationOff
	}
	return model.AuthenticationOn
}

// settleAnonymous records who may read the metrics. Call it after the client mode has been chosen.
func (s *State) settleAnonymous(in Input) {
	s.Authenticates = true

	before := s.Grants.AnonymousMetrics
	wanted := in.Cluster.Spec.AnonymousMetrics
	switch {
	case wanted != nil:
		s.Grants.AnonymousMetrics = new(*wanted)
	case s.Mode == pki.ModeRequire: // nil means closed in this mode, and leaves the members' Secret unchanged
		s.Grants.AnonymousMetrics = nil
	default:
		s.Grants.AnonymousMetrics = new(false)
	}
	s.ChangingMetrics = s.ChangingMetrics || !ptr.Equal(before, s.Grants.AnonymousMetrics)
}

// describeAnonymous adds to t the wanted authentication setting, and whether the metrics need a certificate.
func (s *State) describeAnonymous(in Input, t *model.TLS) {
	t.Authentication = in.authentication()
	t.Status.AnonymousMetrics = ptr.Deref(s.Grants.AnonymousMetrics, s.Mode != pki.ModeRequire)
	if s.ChangingMetrics && t.Pending == "" {
		t.Pending = "changing who may read the metrics: " + s.waitingFor(in)
	}
}

// anyAuthEnabled reports whether a responding member has authentication enabled.
func anyAuthEnabled(seen model.Observation) bool {
	return slices.ContainsFunc(seen.Pods, func(p model.Pod) bool {
		return p.Report != nil && p.Report.Access != nil && p.Report.Access.Enabled
	})
}
