package authority

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/ptr"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

// This file decides what clients without credentials may do. Only spec.anonymousAccess gives them the keys, and only
// spec.anonymousMetrics gives them the metrics.
//
// In release 0.2.0 the modes Allow and Disable implied both. A cluster that was opened in this way has clients that
// depend on it, so it stays open until its spec closes it. Once it is closed, it behaves like any other cluster. The
// State tells the two kinds apart by fields that 0.2.0 did not write:
//
//	           open since 0.2.0, if the mode is not Require    otherwise, without the spec field
//	keys       State.Authenticates is false                    closed
//	metrics    Grants.AnonymousMetrics is nil                  closed

// authentication returns the authentication setting that the members should have.
func (s *State) authentication(in Input) plan.Authentication {
	anonymous := in.Cluster.Spec.AnonymousAccess
	switch {
	case anonymous != nil && *anonymous:
		return plan.AuthenticationOff
	case anonymous != nil, s.Authenticates, s.Mode == pki.ModeRequire, len(in.Cluster.Passwords()) > 0:
		return plan.AuthenticationOn
	}
	return plan.AuthenticationInherited
}

// settleAnonymous records who may read the metrics, and ends what the cluster has inherited from release 0.2.0 as soon
// as the spec or the members contradict it. previous is the client mode before this reconcile.
func (s *State) settleAnonymous(in Input, previous pki.Mode) {
	s.Authenticates = s.Authenticates || previous == pki.ModeRequire || anyAuthEnabled(in.Seen) ||
		s.authentication(in) != plan.AuthenticationInherited

	// Under Require, nil already means closed. Keeping it there leaves the members' Secret unchanged by an upgrade.
	before := s.Grants.AnonymousMetrics
	isInherited := before == nil && previous != pki.ModeRequire
	wanted := in.Cluster.Spec.AnonymousMetrics
	switch {
	case wanted != nil:
		s.Grants.AnonymousMetrics = new(*wanted)
	case isInherited, s.Mode == pki.ModeRequire:
		s.Grants.AnonymousMetrics = nil
	default:
		s.Grants.AnonymousMetrics = new(false)
	}
	s.ChangingMetrics = s.ChangingMetrics || !ptr.Equal(before, s.Grants.AnonymousMetrics)
}

// initAnonymous is settleAnonymous for a cluster without a stored State. Only a cluster that has lost its State, and
// whose members' Secret or status shows that it is open, can have inherited anything.
func (s *State) initAnonymous(in Input) {
	if in.Directory == nil {
		s.Grants.AnonymousMetrics = new(false)
		if in.Cluster.Status.TLS.AnonymousMetrics {
			s.Grants.AnonymousMetrics = nil
		}
	}

	access := meta.FindStatusCondition(in.Cluster.Status.Conditions, api.ConditionAccessControlled)
	if access != nil && access.Reason == api.ReasonNotEnforced {
		s.Authenticates = false
	} else {
		s.Authenticates = s.Grants.AnonymousMetrics != nil
	}

	s.settleAnonymous(in, s.Mode)
}

// describeAnonymous adds to t the wanted authentication setting, and whether the metrics need a certificate.
func (s *State) describeAnonymous(in Input, t *plan.TLS) {
	t.Authentication = s.authentication(in)
	if s.ChangingMetrics && t.Pending == "" {
		t.Pending = "changing who may read the metrics: " + s.waitingFor(in)
	}

	byMode := s.Mode != pki.ModeRequire
	published := s.Grants.AnonymousMetrics
	if published == nil {
		t.Status.AnonymousMetrics = byMode
		return
	}
	t.Status.AnonymousMetrics = *published

	wanted := in.Cluster.Spec.AnonymousMetrics
	if name := in.firstReleaseMember(); name != "" && *published != byMode {
		t.Status.AnonymousMetrics = byMode
		if wanted != nil {
			t.Warn(fmt.Sprintf("%s runs release 0.2, which ignores spec.anonymousMetrics: upgrade the members", name))
		}
	}
}

// firstReleaseMember returns the name of a Pod whose member ignores pki.Grants.Source and AnonymousMetrics, or "".
func (in Input) firstReleaseMember() string {
	for _, p := range in.Seen.Pods {
		if p.RunsFirstRelease() {
			return p.Name
		}
	}
	return ""
}

// anyAuthEnabled reports whether a responding member has authentication enabled.
func anyAuthEnabled(seen plan.Observation) bool {
	return slices.ContainsFunc(seen.Pods, func(p plan.Pod) bool {
		return p.Report != nil && p.Report.Access != nil && p.Report.Access.Enabled
	})
}
