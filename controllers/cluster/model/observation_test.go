package model

import (
	"testing"

	"raftsman.dev/api/admin"
)

// The current leader's membership is used even if another member reports a higher index. A partitioned leader from an
// earlier term may have an uncommitted membership with a higher index.
func TestMembershipPrefersTheLeader(t *testing.T) {
	membership := func(index uint64, ids ...string) *admin.Membership {
		m := &admin.Membership{Index: index, Committed: true}
		for _, id := range ids {
			m.Members = append(m.Members, admin.Member{ID: id, Name: "db-" + id, Suffrage: admin.SuffrageVoter})
		}
		return m
	}

	pod := func(id string, term uint64, role admin.Role, quorate bool, m *admin.Membership) Pod {
		return Pod{
			Name: "db-" + id,
			Report: &admin.Status{
				MemberID:   id,
				ClusterID:  "c",
				State:      admin.StateJoined,
				Term:       term,
				Role:       role,
				Quorate:    quorate,
				Membership: m,
			},
		}
	}

	seen := Observation{
		Persisted: PersistedState{ClusterID: "c"},
		Pods: []Pod{
			pod("0", 4, admin.RoleLeader, false, membership(9, "0", "1", "2", "3")),
			pod("1", 5, admin.RoleLeader, true, membership(7, "0", "1", "2")),
			pod("2", 5, admin.RoleFollower, false, membership(6, "0", "1")),
		},
	}

	if m := seen.Membership(); m.Index != 7 {
		t.Errorf("with a leader: Index = %d, want the leader's index 7", m.Index)
	}

	seen.Pods[1].Report.Quorate = false
	if m := seen.Membership(); m.Index != 9 {
		t.Errorf("without a leader: Index = %d, want the highest index 9", m.Index)
	}

	seen.Pods = seen.Pods[:0]
	if m := seen.Membership(); m != nil {
		t.Errorf("without reports: Membership = %+v, want nil", m)
	}
}

// HasProgressed compares the current numbers of updated Pods, voters and learners with those in the previous status. A
// member that merely stops or starts answering changes the observed number of voters, but that is not progress.
//
// In every case the cluster now has one voter with an updated Pod. The cases differ in the previous counts, and in
// whether the member responds.
func TestProgressCountsOnlyRealChanges(t *testing.T) {
	membership := &admin.Membership{Members: []admin.Member{{ID: "m", Suffrage: admin.SuffrageVoter}}}
	report := &admin.Status{State: admin.StateJoined, ClusterID: "c", Membership: membership}

	for _, r := range []struct {
		name   string
		before Counts
		report *admin.Status
		want   bool
	}{
		{"nothing has changed", Counts{Voters: 1}, report, false},
		{"a Pod was updated", Counts{OutdatedPods: 1, Voters: 1}, report, true},
		{"a learner was removed", Counts{Voters: 1, Learners: 1}, report, true},
		{"the member stops answering", Counts{Voters: 1}, nil, false},
		{"the member answers again", Counts{}, report, false},
	} {
		seen := Observation{
			Persisted:   PersistedState{ClusterID: "c", Initialized: true, Counts: r.before},
			StatefulSet: &StatefulSet{Revision: "r"},
			Pods:        []Pod{{Revision: "r", Report: r.report}},
		}
		if got := seen.HasProgressed(); got != r.want {
			t.Errorf("%s: hasProgressed = %t, want %t", r.name, got, r.want)
		}
	}
}
