package authority

import (
	"cmp"
	"slices"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1alpha1"
	"raftsman.dev/controllers/cluster/plan"
)

// modes are the mode of the peer and admin ports, and that of the client port.
type modes struct {
	Members pki.Mode `json:"members,omitempty"`
	Clients pki.Mode `json:"clients,omitempty"`
}

// The modes from the most open to the strictest. Only neighbours may be in use at the same time.
var (
	memberModes = []pki.Mode{pki.ModeAllow, pki.ModePrefer, pki.ModeRequire}
	clientModes = []pki.Mode{pki.ModeDisable, pki.ModeAllow, pki.ModeRequire}
)

func (m modes) valid() bool {
	return slices.Contains(memberModes, m.Members) && slices.Contains(clientModes, m.Clients)
}

// PlainTextAllowed reports whether the operator may run members without TLS and connect to them in plain text. s may be nil.
func PlainTextAllowed(s *State, c *api.RaftCluster) bool {
	if s != nil {
		return s.Modes.Members == pki.ModeAllow
	}
	return c.Status.TLS.Members == "" || c.Status.TLS.Members == string(pki.ModeAllow)
}

// firstModes returns the modes of a cluster without a State. The strictest record of earlier modes counts, so that a lost or
// edited object opens no port. Without any record, only a cluster that runs without TLS begins with Allow.
func firstModes(in Input) modes {
	first := modes{Members: pki.ModeRequire, Clients: cmp.Or(pki.Mode(in.Cluster.Spec.TLS.Clients), pki.ModeRequire)}
	if in.Seen.RunsWithoutTLS() {
		first = modes{Members: pki.ModeAllow, Clients: pki.ModeAllow}
	}
	strictest := func(order []pki.Mode, file, status string, otherwise pki.Mode) pki.Mode {
		if i := max(slices.Index(order, pki.Mode(in.Directory[file])), slices.Index(order, pki.Mode(status))); i >= 0 {
			return order[i]
		}
		return otherwise
	}
	status := in.Cluster.Status.TLS
	return modes{
		Members: strictest(memberModes, pki.FileMemberMode, status.Members, first.Members),
		Clients: strictest(clientModes, pki.FileClientMode, string(status.Clients), first.Clients),
	}
}

// wantedModes returns the modes that the cluster moves to.
func (s *State) wantedModes(c *api.RaftCluster) modes {
	byDefault := pki.ModeRequire
	if s.PlainByDefault {
		byDefault = pki.ModeAllow
	}
	return modes{Members: pki.ModeRequire, Clients: cmp.Or(pki.Mode(c.Spec.TLS.Clients), byDefault)}
}

// advanceModes moves each mode by at most one step. Clients stay at Require while authentication is enabled, because requests
// without a certificate would fail, and while the NetworkPolicy may still admit all sources. They do not wait for all members:
// the change may have locked clients out. So some members may still use Require when the step to Disable is due.
func (s *State) advanceModes(in Input) {
	want := s.wantedModes(in.Cluster)
	switch next := nextMode(clientModes, s.Confirmed.Clients, s.Modes.Clients, want.Clients); {
	case s.Modes.Clients == pki.ModeRequire:
		if want.Clients != pki.ModeRequire && authDisabled(in.Seen) && !in.Seen.PolicyOutdated() {
			s.Modes.Clients = pki.ModeAllow
		}
	case next != pki.ModeDisable || s.delivered(in):
		s.Modes.Clients = next
	}
	s.Modes.Members = nextMode(memberModes, s.Confirmed.Members, s.Modes.Members, want.Members)
	s.PlainByDefault = s.PlainByDefault && s.Modes.Clients != pki.ModeRequire
}

// nextMode returns the neighbour of the current mode that is closer to the wanted one, if all members use the current mode. An
// incomplete step away from Require can be reverted at any time.
func nextMode(order []pki.Mode, confirmed, current, want pki.Mode) pki.Mode {
	if confirmed != current && (confirmed != pki.ModeRequire || want != pki.ModeRequire) {
		return current
	}
	i := slices.Index(order, current)
	return order[i+cmp.Compare(slices.Index(order, want), i)]
}

// authDisabled reports whether the leader and all other members that answer have authentication disabled.
func authDisabled(seen plan.Observation) bool {
	_, hasLeader := seen.Leader()
	return hasLeader && !slices.ContainsFunc(seen.Pods, func(p plan.Pod) bool {
		return p.Report != nil && p.Report.Access != nil && p.Report.Access.Enabled
	})
}
