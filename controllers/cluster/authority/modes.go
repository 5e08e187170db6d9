package authority

import (
	"cmp"
	"slices"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/plan"
)

// clientModes are the modes of the client port, from the most open to the strictest. Only neighbours may be in use at
// the same time. The peer and admin ports have no mode: they always require TLS.
var clientModes = []pki.Mode{pki.ModeDisable, pki.ModeAllow, pki.ModeRequire}

// wantedMode returns the client mode that the cluster moves to.
func wantedMode(c *api.RaftCluster) pki.Mode {
	return cmp.Or(pki.Mode(c.Spec.TLS.Clients), pki.ModeRequire)
}

// firstMode returns the client mode of a cluster without a State. The strictest record of an earlier mode counts, so
// that a lost or edited object opens no port.
func firstMode(in Input) pki.Mode {
	inSecret := slices.Index(clientModes, pki.Mode(in.Directory[pki.FileClientMode]))
	inStatus := slices.Index(clientModes, pki.Mode(in.Cluster.Status.TLS.Clients))
	if strictest := max(inSecret, inStatus); strictest >= 0 {
		return clientModes[strictest]
	}
	return wantedMode(in.Cluster)
}

// advanceMode moves the client mode by at most one step.
func (s *State) advanceMode(in Input) {
	want := wantedMode(in.Cluster)

	// The mode stays at Require until a client without a certificate can succeed, and while the NetworkPolicy may still
	// admit all sources. This step does not wait for all members: Require may have locked clients out.
	if s.Mode == pki.ModeRequire {
		needsNoCertificate := len(in.Cluster.Passwords()) > 0 || authDisabled(in.Seen)
		if want != pki.ModeRequire && needsNoCertificate && !in.Seen.PolicyOutdated() {
			s.Mode = pki.ModeAllow
		}
		return
	}

	// So some members may still use Require when the step to Disable is due.
	next := nextMode(s.ConfirmedMode, s.Mode, want)
	if next != pki.ModeDisable || s.delivered(in) {
		s.Mode = next
	}
}

// nextMode returns the neighbour of the current mode that is closer to the wanted one, if all members use the current
// mode. An incomplete step away from Require can be reverted at any time.
func nextMode(confirmed, current, want pki.Mode) pki.Mode {
	reverts := confirmed == pki.ModeRequire && want == pki.ModeRequire
	if confirmed != current && !reverts {
		return current
	}
	i := slices.Index(clientModes, current)
	return clientModes[i+cmp.Compare(slices.Index(clientModes, want), i)]
}

// authDisabled reports whether the leader and all other members that answer have authentication disabled.
func authDisabled(seen plan.Observation) bool {
	_, hasLeader := seen.Leader()
	return hasLeader && !slices.ContainsFunc(seen.Pods, func(p plan.Pod) bool {
		return p.Report != nil && p.Report.Access != nil && p.Report.Access.Enabled
	})
}
