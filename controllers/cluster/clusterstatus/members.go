package clusterstatus

import (
	"slices"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// members computes status.members: one entry for each Pod, and one for each member without a Pod, sorted by ordinal.
// before is the previous list.
func members(want model.Spec, seen model.Observation, before []api.MemberStatus) []api.MemberStatus {
	var list []api.MemberStatus
	m := seen.Membership()
	for _, p := range seen.Pods {
		s := api.MemberStatus{Name: p.Name, Role: api.RoleUnknown, Ready: p.Ready && !p.Terminating}
		s.NodeName, s.Zone = p.Node, p.Zone
		if r := p.Report; r != nil {
			s.ID = r.MemberID
			s.Version = r.Version
			s.Role = roleOutsideCluster(r.State)
			if seen.IsMember(p) {
				s.Role, s.Lag = role(seen, m, r.MemberID), lag(seen, r.MemberID)
			}
			if r.Disk != nil {
				s.Disk = diskState(r.Disk, previousStatus(before, &s).Disk)
			}
		}
		list = append(list, s)
	}

	if m != nil {
		list = addSilentMembers(list, m)
	}
	slices.SortStableFunc(list, func(a, b api.MemberStatus) int { return want.Compare(a.Name, b.Name) })
	return list
}

// addSilentMembers adds the members of m whose ID no Pod reports to list. If a Pod has such a member's name and has not
// answered, the Pod's entry is completed. If the Pod reports another ID, as during a replacement, the name appears
// twice.
func addSilentMembers(list []api.MemberStatus, m *model.Membership) []api.MemberStatus {
	for _, e := range m.Members {
		if slices.ContainsFunc(list, func(s api.MemberStatus) bool { return s.ID == e.ID }) {
			continue
		}
		unanswered := func(s api.MemberStatus) bool { return s.Name == e.Name && s.ID == "" }
		s := model.FindOrAdd(&list, api.MemberStatus{Name: e.Name}, unanswered)
		s.ID, s.Role = e.ID, api.RoleUnknown
	}
	return list
}

// roleOutsideCluster returns the role to show for a member in the given state that is not part of this cluster.
func roleOutsideCluster(state admin.State) api.MemberRole {
	switch state {
	case admin.StateUnjoined:
		return api.RoleUnjoined
	case admin.StateRemoved:
		return api.RoleRemoved
	case admin.StateCorrupt:
		return api.RoleCorrupt
	case admin.StateCopied:
		return api.RoleCopied
	}
	return api.RoleForeign
}

// role returns the role to show for the member of this cluster with the given ID.
func role(seen model.Observation, m *model.Membership, id string) api.MemberRole {
	if m == nil {
		return api.RoleUnknown
	}

	e, ok := m.Find(id)
	leader, hasLeader := seen.Leader()
	switch {
	case hasLeader && leader.Report.MemberID == id:
		return api.RoleLeader
	case !ok:
		return api.RoleRemoved
	case e.Suffrage == admin.SuffrageLearner:
		return api.RoleLearner
	}

	return api.RoleVoter
}

// lag classifies how far the member is behind the leader. It returns a category instead of a number of entries, because
// a number would change under any load, and every poll would then write the status.
func lag(seen model.Observation, id string) api.MemberLag {
	leader, ok := seen.Leader()
	if !ok {
		return ""
	}

	p := model.Progress(leader, id)
	switch {
	case model.KeepsUp(leader, id):
		return api.LagNone
	case p.Mode == "snapshot" || !p.Active:
		return api.LagFarBehind
	}

	return api.LagBehind
}
