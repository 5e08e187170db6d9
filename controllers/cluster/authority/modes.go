package authority

import (
	"cmp"
	"slices"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// clientModes are the TLS modes of the client port, from the most open to the strictest: Disable accepts only plain
// text, Allow accepts both, and Require accepts only TLS. The peer and admin ports have no mode: they always require
// TLS.
//
// The operator publishes the mode in a Secret, which the members load at different times. No client could talk to all
// members if some used Disable and others Require. The mode therefore changes by one step at a time.
var clientModes = []pki.Mode{pki.ModeDisable, pki.ModeAllow, pki.ModeRequire}

// wantedMode returns the client mode that the spec asks for.
func wantedMode(c *api.RaftCluster) pki.Mode {
	return cmp.Or(pki.Mode(c.Spec.TLS.Clients), pki.ModeRequire)
}

// firstMode returns the client mode for a cluster without a stored State. If the members' Secret or the status records
// an earlier mode, the stricter of the two wins, so that a lost or edited object never opens the port to plain text.
func firstMode(in Input) pki.Mode {
	inSecret := slices.Index(clientModes, pki.Mode(in.Directory[pki.FileClientMode]))
	inStatus := slices.Index(clientModes, pki.Mode(in.Cluster.Status.TLS.Clients))
	if strictest := max(inSecret, inStatus); strictest >= 0 {
		return clientModes[strictest]
	}
	return wantedMode(in.Cluster)
}

// advanceMode moves the client mode at most one step toward the wanted mode. s.Mode is the mode that the operator
// publishes, and s.ConfirmedMode is the newest mode that all members have loaded. The steps and their conditions are:
//
//	Disable -> Allow     all members have confirmed Disable
//	Allow -> Require     all members have confirmed Allow, or Require is still the confirmed mode
//	Require -> Allow     see mayLeaveRequire
//	Allow -> Disable     all members have confirmed Allow, and have loaded the current Secret
func (s *State) advanceMode(in Input) {
	want := wantedMode(in.Cluster)

	if s.Mode == pki.ModeRequire {
		if want != pki.ModeRequire && s.mayLeaveRequire(in) {
			s.Mode = pki.ModeAllow
		}
		return
	}

	// ConfirmedMode alone is not enough for the step to Disable. After a quick Allow -> Require -> Allow, it is still
	// Allow, although some members may have loaded Require.
	next := nextMode(s.ConfirmedMode, s.Mode, want)
	if next != pki.ModeDisable || s.delivered(in) {
		s.Mode = next
	}
}

// mayLeaveRequire reports whether the port may be opened to plain text. Unlike other steps, this step does not wait
// until all members have confirmed the current mode, because Require may have locked clients out.
func (s *State) mayLeaveRequire(in Input) bool {
	// Without authentication, a plain-text client has full access. The spec must have asked for that.
	authIsAsWanted := authDisabled(in.Seen) == (in.authentication() == model.AuthenticationOff)
	// The NetworkPolicy for Require may admit all sources, so it must be replaced first.
	return authIsAsWanted && !in.Seen.PolicyOutdated()
}

// nextMode returns the mode next to current in the direction of want. It returns current until all members have
// confirmed that mode, with one exception: an incomplete step away from Require can be reverted at any time.
func nextMode(confirmed, current, want pki.Mode) pki.Mode {
	reverts := confirmed == pki.ModeRequire && want == pki.ModeRequire
	if confirmed != current && !reverts {
		return current
	}
	i := slices.Index(clientModes, current)
	direction := cmp.Compare(slices.Index(clientModes, want), i) // -1, 0 or 1
	return clientModes[i+direction]
}

// authDisabled reports whether there is a leader and no responding member has authentication enabled.
func authDisabled(seen model.Observation) bool {
	_, hasLeader := seen.Leader()
	return hasLeader && !anyAuthEnabled(seen)
}
