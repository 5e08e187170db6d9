package raft

import (
	"slices"
	"testing"
)

// These tests check which membership changes a leader accepts.
//
// They drive a single core through a harness (see harness_test.go) and play the role of its peers. h.ack makes peers
// acknowledge the leader's whole log, and h.step(from, term, body) delivers any other message.
//
// membershipOf lists the suffrages of the members 1, 2, and so on. The harness stores that membership at log index 1. A
// change of the voters first produces a joint membership, in which a promoted learner is Incoming, and a removed voter
// is Outgoing.

// TestPlanMembershipChange checks the membership that each change produces, or the reason for rejecting the change. The
// cluster has voters 1 to 3, learner 4, which has caught up, and learner 5, which has not.
func TestPlanMembershipChange(t *testing.T) {
	newMember := Member{
		ID:          7,
		Name:        "m7",
		PeerAddress: "h:1",
		ClientURLs:  []string{"u"},
		Suffrage:    SuffrageVoter,
	}
	for name, c := range map[string]struct {
		change Change
		want   Membership // empty if the change is rejected
		reason Refusal
	}{
		"add a learner": {
			change: Change{AddLearners: []Member{newMember}},
			want: func() Membership {
				m := membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner)
				learner := newMember
				learner.Suffrage = SuffrageLearner
				m.Members = append(m.Members, learner)
				return m
			}(),
		},
		"two learners, out of order": {
			change: Change{AddLearners: []Member{{ID: 9}, {ID: 8}}},
			want: Membership{Members: append(
				membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner).Members,
				Member{ID: 8, Suffrage: SuffrageLearner}, Member{ID: 9, Suffrage: SuffrageLearner})},
		},
		"a promotion": {
			change: Change{Promote: []MemberID{4}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageIncoming, SuffrageLearner),
		},
		"a voter removed": {
			change: Change{Remove: []MemberID{3}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageOutgoing, SuffrageLearner, SuffrageLearner),
		},
		"a learner removed": {
			change: Change{Remove: []MemberID{5}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner),
		},
		"replace a voter": {
			change: Change{Promote: []MemberID{4}, Remove: []MemberID{1}},
			want:   membershipOf(SuffrageOutgoing, SuffrageVoter, SuffrageVoter, SuffrageIncoming, SuffrageLearner),
		},
		"change a voter's address": {
			change: Change{UpdateAddresses: []AddressUpdate{{ID: 2, PeerAddress: "there:1"}}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner),
		},
		"change an address and remove": {
			change: Change{UpdateAddresses: []AddressUpdate{{ID: 3, PeerAddress: "there:1"}}, Remove: []MemberID{3}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageOutgoing, SuffrageLearner, SuffrageLearner),
		},
		"change an unknown member's address": {
			change: Change{UpdateAddresses: []AddressUpdate{{ID: 9, PeerAddress: "there:1"}}},
			reason: RefusedUnknownMember,
		},
		"address too long": {
			change: Change{UpdateAddresses: []AddressUpdate{{ID: 2, PeerAddress: string(make([]byte, maxString+1))}}},
			reason: RefusedInvalid,
		},
		"other client URLs": {
			change: Change{UpdateAddresses: []AddressUpdate{{ID: 2, ClientURLs: []string{"u", "v"}}}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner),
		},
		// ExpectedConfig is the log index of the membership that the change was planned against.
		"planned against the current membership": {
			change: Change{ExpectedConfig: 1, Remove: []MemberID{3}},
			want:   membershipOf(SuffrageVoter, SuffrageVoter, SuffrageOutgoing, SuffrageLearner, SuffrageLearner),
		},
		"planned against another membership": {
			change: Change{ExpectedConfig: 2, Remove: []MemberID{3}},
			reason: RefusedStaleConfig,
		},
		"nothing":                    {reason: RefusedInvalid},
		"a learner without ID":       {change: Change{AddLearners: []Member{{}}}, reason: RefusedInvalid},
		"an existing member":         {change: Change{AddLearners: []Member{{ID: 2}}}, reason: RefusedExists},
		"the leader itself":          {change: Change{AddLearners: []Member{{ID: 1}}}, reason: RefusedExists},
		"the same twice":             {change: Change{AddLearners: []Member{{ID: 9}, {ID: 9}}}, reason: RefusedExists},
		"an unknown member promoted": {change: Change{Promote: []MemberID{9}}, reason: RefusedUnknownMember},
		"a voter promoted":           {change: Change{Promote: []MemberID{2}}, reason: RefusedUnknownMember},
		"promoted twice":             {change: Change{Promote: []MemberID{4, 4}}, reason: RefusedUnknownMember},
		"a newcomer promoted": {
			change: Change{AddLearners: []Member{{ID: 9}}, Promote: []MemberID{9}},
			reason: RefusedLagging,
		},
		"an unknown member removed": {change: Change{Remove: []MemberID{9}}, reason: RefusedUnknownMember},
		"a voter removed twice":     {change: Change{Remove: []MemberID{3, 3}}, reason: RefusedInvalid},
		"promoted and removed": {
			change: Change{Promote: []MemberID{4}, Remove: []MemberID{4}},
			reason: RefusedInvalid,
		},
		"all voters removed": {change: Change{Remove: []MemberID{1, 2, 3}}, reason: RefusedInvalid},
		"a name over the bound": {
			change: Change{AddLearners: []Member{{ID: 9, Name: string(make([]byte, maxString+1))}}},
			reason: RefusedInvalid,
		},
		"promote a lagging learner": {change: Change{Promote: []MemberID{5}}, reason: RefusedLagging},
		"promote both learners":     {change: Change{Promote: []MemberID{4, 5}}, reason: RefusedLagging},
		"remove both learners":      {change: Change{Remove: []MemberID{5, 4}}, want: voters(3)},
	} {
		h := newHarness(t,
			1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner, SuffrageLearner))
		h.winElection()
		h.ack(2, 3, 4) // 5 has not answered
		got, reason := h.planChange(c.change)
		if reason != c.reason || got.String() != c.want.String() {
			t.Errorf("%s: planChange = %v, %q; want %v, %q", name, got, refusals[reason], c.want, refusals[c.reason])
		}
		// The comparison above covers only IDs and suffrages. Check the name and addresses of newMember too.
		if x, ok := got.Find(7); ok && (x.Name != "m7" || x.PeerAddress != "h:1" || len(x.ClientURLs) != 1) {
			t.Errorf("%s: new member = %+v, want the name and addresses of %+v", name, x, newMember)
		}

		// An address update must appear in the planned membership, and must not modify the current one.
		for _, move := range c.change.UpdateAddresses {
			x, ok := got.Find(move.ID)
			if ok && (x.PeerAddress != move.PeerAddress || !slices.Equal(x.ClientURLs, move.ClientURLs)) {
				t.Errorf("%s: updated member = %+v, want the addresses of %+v", name, x, move)
			}
			if x, _ := h.log.config().membership.Find(move.ID); x.PeerAddress != "" || x.ClientURLs != nil {
				t.Errorf("%s: planChange modified the current membership: member = %+v, want no addresses", name, x)
			}
		}
	}
}

// TestChangeNeedsAnActiveQuorum checks that the leader rejects a change after which the working voters would be no
// quorum. Of the voters 1 to 3, member 3 fails in various ways. In each case it is the only voter that can be removed,
// unless learner 4 is promoted as a replacement.
func TestChangeNeedsAnActiveQuorum(t *testing.T) {
	// report returns a fault in which member 3 still answers heartbeats, with r, but misses a committed entry.
	report := func(r HeartbeatReply) func(*harness) {
		return func(h *harness) {
			h.step(3, h.hard.Term, r)
			h.propose("missed")
			h.ack(2, 4)
		}
	}

	for name, fail := range map[string]func(*harness){
		"unreachable": func(h *harness) { h.Unreachable(3) },
		"exited":      func(h *harness) { h.PeerStopped(3) },
		"disk hangs":  report(HeartbeatReply{Delay: 100}),
		"disk full":   report(HeartbeatReply{Space: Space{Low: true, Out: true}}),
		"silent": func(h *harness) {
			for range 2 * h.cfg.ElectionTicks {
				h.tick(1)
				h.ack(2, 4)
			}
		},
	} {
		h := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageVoter, SuffrageLearner))
		h.winElection()
		h.ack(2, 3, 4)
		fail(h)

		for _, c := range []struct {
			change Change
			want   Refusal
		}{
			// Removing 1 or 2 would leave two voters, of which only one works.
			{Change{Remove: []MemberID{1}}, RefusedNoQuorum},
			{Change{Remove: []MemberID{2}}, RefusedNoQuorum},
			{Change{Remove: []MemberID{3}}, NotRefused},
			{Change{Remove: []MemberID{4}}, NotRefused},
			{Change{Remove: []MemberID{2}, Promote: []MemberID{4}}, NotRefused},
			{Change{AddLearners: []Member{{ID: 5}}}, NotRefused},
		} {
			if _, got := h.planChange(c.change); got != c.want {
				t.Errorf("%s: planChange(%+v) = %q, want %q", name, c.change, refusals[got], refusals[c.want])
			}
		}
	}
}

// TestCaughtUpAtTheBound checks that a learner in stream mode may be promoted if it lacks CaughtUpLag entries, but not
// if it lacks more.
func TestCaughtUpAtTheBound(t *testing.T) {
	h := newHarness(t, 1, voters(3), slices.Repeat([]Term{1}, 19)...)
	h.commit, h.cfg.CaughtUpLag = 20, 5
	for _, c := range []struct {
		mode  Mode
		match Index
		want  bool
	}{
		{ModeStream, 15, true},
		{ModeStream, 14, false},
		{ModeStream, 20, true},
		{ModeStream, 30, true},
		{ModeProbe, 20, false},
		{ModeSnapshot, 20, false},
	} {
		if got := h.caughtUp(&progress{active: true, mode: c.mode, match: c.match}); got != c.want {
			t.Errorf("mode %v, match %d, commit 20: caughtUp = %v, want %v", c.mode, c.match, got, c.want)
		}
	}
}

// TestSilentLearnerHasNotCaughtUp checks that an unresponsive learner cannot be promoted, even though its log stays
// complete in an idle cluster.
func TestSilentLearnerHasNotCaughtUp(t *testing.T) {
	h := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageLearner))
	h.winElection()
	h.ack(2, 3)
	checkEqual(t, "caughtUp while the learner replies", h.caughtUp(h.peer(3)), true)

	for range 2 * h.cfg.ElectionTicks {
		h.ack(2)
		h.tick(1)
	}
	checkEqual(t, "caughtUp after the learner fell silent", h.caughtUp(h.peer(3)), false)
}
