package admin

import (
	"slices"
	"testing"
)

// TestVerdictWithSilentMembers checks the verdict for three voters of which only "a" reports its status, while "b" and
// "c" are known only through probes. This includes cases in which "a" is partitioned from the others, which the
// operator's randomized tests do not generate.
func TestVerdictWithSilentMembers(t *testing.T) {
	// In these two states the reads of "a" fail, but it still acknowledges entries, so it can be part of a quorum. With
	// an empty Status, its read has failed for no known reason, and it does not count toward a quorum.
	lagging := Status{Leader: "b", Unhealthy: &Unhealthy{Cause: CauseLagging}}
	full := Status{Leader: "b", Unhealthy: &Unhealthy{Cause: CauseDiskFull}}
	tests := []struct {
		name string
		a    Status
		b, c Probe
		want Quorum
	}{
		{"a reads", Status{Quorate: true}, ProbeUnknown, ProbeUnknown, QuorumPresent},
		{"a may be cut off", Status{}, ProbeUnknown, ProbeUnknown, QuorumUnknown},
		{"c may vote for b", Status{}, ProbeReady, ProbeNotReady, QuorumUnknown},
		{"a may vote for b", lagging, ProbeReady, ProbeStopped, QuorumUnknown},
		{"a may vote with a full disk", full, ProbeReady, ProbeStopped, QuorumUnknown},
		{"b is alone", Status{}, ProbeReady, ProbeStopped, QuorumLost},
		{"no member serves", Status{}, ProbeNotReady, ProbeNotReady, QuorumLost},
	}

	membership := &Membership{}
	for _, name := range []string{"a", "b", "c"} {
		membership.Members = append(membership.Members, Member{ID: name, Name: name, Suffrage: SuffrageVoter})
	}

	for _, test := range tests {
		test.a.MemberID = "a"
		test.a.State = StateJoined
		test.a.Membership = membership
		o := Observation{Complete: true, Members: []ObservedMember{
			{Name: "a", Report: &test.a},
			{Name: "b", Probe: test.b},
			{Name: "c", Probe: test.c},
		}}

		if got := o.Verdict(); got.Quorum != test.want || got.Survives != nil {
			t.Errorf("%s: Verdict = %+v, want Quorum %v and no Survives", test.name, got, test.want)
		}
	}
}

// A member without a quorum may not have applied the end of an alarm, so only the others report restrictions.
func TestVerdictTakesRestrictionsFromTheQuorum(t *testing.T) {
	current := &Status{State: StateJoined, Quorate: true}
	stale := &Status{State: StateJoined, Open: true, NoSpace: true, Alarms: []string{"CORRUPT"}}
	o := Observation{Members: []ObservedMember{{Name: "a", Report: stale}, {Name: "b", Report: current}}}
	if got := o.Verdict(); got.Closed || got.NoSpace || got.Alarms != nil {
		t.Errorf("Verdict = %+v, want no restriction", got)
	}

	stale.Open = false
	current.NoSpace = true
	current.Alarms = []string{"NOSPACE"}
	if got := o.Verdict(); !got.Closed || !got.NoSpace || !slices.Equal(got.Alarms, current.Alarms) {
		t.Errorf("Verdict = %+v, want Closed, NoSpace and the alarm NOSPACE", got)
	}
}
