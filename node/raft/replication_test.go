package raft

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// These tests check how entries get from the leader to its followers. They drive a single core through a harness (see
// harness_test.go) and play the role of its peers: h.step(from, term, body) delivers a message. Positions are written
// as Position{index, term}. A "fetch" is the core's request to read entries from disk, and a Span is its result.

// TestTakeFillsInflightWindow checks that one Take sends as many appends as MaxInflightMessages allows.
func TestTakeFillsInflightWindow(t *testing.T) {
	// With MaxAppendBytes 1, each of the five proposals needs an append of its own.
	h := harnessOf(t, Config{ID: 1, MaxAppendBytes: 1, MaxInflightMessages: 3}, Restored{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: []Entry{sealed(1, 1, EntryMembership, voters(2).AppendTo(nil))},
	})
	h.winElection()
	h.ack(2)
	var ps []Proposal
	for i := range 5 {
		ps = append(ps, Proposal{Ref: uint64(i), Payload: []byte("x")})
	}

	h.Propose(ps)
	sent := 0
	for _, m := range h.Take().Messages {
		if _, ok := m.Body.(Append); ok {
			sent++
		}
	}

	if sent != 3 {
		t.Errorf("%d appends are sent by one Take, want 3", sent)
	}
}

// TestProposalsAtTheBounds checks that a payload of MaxPayload is accepted and a larger one is rejected.
func TestProposalsAtTheBounds(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()

	h.propose(strings.Repeat("x", MaxPayload+1))
	h.wantRefused(RefusedInvalid)

	h.refused = nil
	h.propose(strings.Repeat("x", MaxPayload))
	h.wantRefused()
}

// TestUncommittedBytesAreLimited checks that the leader rejects proposals once its uncommitted entries have reached
// MaxUncommittedBytes. A payload above that limit is accepted if nothing else is uncommitted.
func TestUncommittedBytesAreLimited(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.ack(2, 3)
	h.cfg.MaxUncommittedBytes = 10
	h.propose("01234567890") // over the limit, but the only uncommitted entry
	h.wantRefused()

	h.propose("a")
	h.wantRefused(RefusedBusy)

	// The commit makes room again. wantRefused lists all rejections so far, so the second one is for "b".
	h.ack(2)
	h.propose("0123456789") // exactly the limit
	h.propose("b")
	h.wantRefused(RefusedBusy, RefusedBusy)
}

// leaderWithTrimmedLog returns a leader that has started to read entries 2 to 5 from disk, because member 3 lacks them
// and they are no longer in memory.
func leaderWithTrimmedLog(t *testing.T) *harness {
	h := newHarness(t, 1, voters(3), 1, 1, 1, 1)
	h.cfg.TailBytes = 1
	h.winElection()
	h.ack(2)
	// The log ends with the no-op at index 6. Applying it drops the entries from memory, and member 3 then reports that
	// its log ends at 1@1.
	h.input(func(core *Core) { core.Applied(6, nil, false) })
	h.step(3, 2, AppendReply{Match: 5, Rejected: true, Hint: Position{1, 1}})
	if len(h.fetches) != 1 || h.fetches[0].To != 3 || h.fetches[0].From != 2 {
		t.Fatalf("fetches %v, want one from 2 on", h.fetches)
	}
	h.takeSent()
	return h
}

// TestFetchedEntriesAreSent checks that entries read from disk are sent once, and only if the peer still needs them.
func TestFetchedEntriesAreSent(t *testing.T) {
	entries := commands(1, 1, 1, 1, 1)
	for name, c := range map[string]struct {
		span Span
		sent int // number of appends that the result causes
	}{
		"one entry":        {Span{Prev: Position{1, 1}, Entries: entries[:1]}, 1},
		"all of them":      {Span{Prev: Position{1, 1}, Entries: entries}, 1},
		"wrong Prev index": {Span{Prev: Position{2, 1}, Entries: entries[1:]}, 0},
		"wrong Prev term":  {Span{Prev: Position{1, 7}, Entries: entries}, 0},
		"wrong entry term": {Span{Prev: Position{1, 1}, Entries: commands(1, 7)}, 0},
		"past the end of the log": {
			Span{Prev: Position{1, 1}, Entries: commands(1, slices.Repeat([]Term{1}, 9)...)},
			0,
		},
		"for an unknown member":      {Span{}, 0},
		"while an answer is awaited": {Span{Prev: Position{1, 1}, Entries: entries}, 0},
	} {
		h := leaderWithTrimmedLog(t)
		f := Fetch{To: 3}
		switch name {
		case "for an unknown member":
			f.To = 9
		case "while an answer is awaited":
			h.peer(3).probeSent = true
		}

		h.input(func(core *Core) { core.Fetched(f, c.span) })
		if n := len(sentTo[Append](h, 3)); n != c.sent {
			t.Errorf("%s: sent %d appends, want %d", name, n, c.sent)
		}

		h.takeSent()
		h.input(func(core *Core) { core.Fetched(f, c.span) }) // deliver the same result again
		if n := len(sentTo[Append](h, 3)); n != 0 {
			t.Errorf("%s: sent %d appends for a duplicate result, want 0", name, n)
		}
	}
}

// TestFullFollowerAcknowledgesWhatItHas checks that a follower with a full disk ignores new commands, but still
// acknowledges a repeated append, because the first ack may have been lost.
func TestFullFollowerAcknowledgesWhatItHas(t *testing.T) {
	h := newHarness(t, 1, voters(3), 1)
	h.ReportSpace(Space{Out: true})

	// The member already has entry 2, but not entry 3. Only the first append is answered.
	h.step(2, 1, Append{Prev: Position{1, 1}, Entries: commands(1, 1)})
	h.step(2, 1, Append{Prev: Position{2, 1}, Entries: commands(2, 1)})
	if got := onlySent[AppendReply](h, 2); got.Match != 2 {
		t.Errorf("acknowledges up to %d, want 2", got.Match)
	}
}

// TestEmptyFetchStartsSnapshot checks that a peer gets a snapshot if the entries that it needs were compacted.
func TestEmptyFetchStartsSnapshot(t *testing.T) {
	h := leaderWithTrimmedLog(t)
	h.input(func(core *Core) { core.Fetched(Fetch{To: 3}, Span{}) })
	requireSlice(t, "snapshot receivers", h.streams, 3)
	requireEqual(t, "replication mode", h.peer(3).mode, ModeSnapshot)
}

// TestFetchIsAskedOnce checks that no second disk read starts while entries are being read for a peer.
func TestFetchIsAskedOnce(t *testing.T) {
	h := leaderWithTrimmedLog(t)
	h.step(3, 2, HeartbeatReply{})
	h.tick(3)
	if len(h.fetches) != 1 {
		t.Fatalf("%d fetches, want one", len(h.fetches))
	}
}

// TestMembershipIsReadToItsEnd checks that an encoded membership with trailing bytes is rejected.
func TestMembershipIsReadToItsEnd(t *testing.T) {
	if _, err := DecodeMembership(append(sampleMembership().AppendTo(nil), 0)); !errors.Is(err, ErrMalformed) {
		t.Errorf("a byte too many: error %v, want %v", err, ErrMalformed)
	}
}

// TestTransferOutlivesTheEndOfAJointMembership checks that a leadership transfer continues when a joint membership
// ends, provided that the target is in the final membership.
func TestTransferOutlivesTheEndOfAJointMembership(t *testing.T) {
	h := newHarness(t, 1, voters(4))
	h.winElection()
	h.ack(2, 3, 4)
	h.input(func(core *Core) { core.ChangeMembership(5, Change{Remove: []MemberID{4}}) })
	h.input(func(core *Core) { core.Transfer(6, 2) })
	h.ack(3, 4) // commits the joint membership and appends the final one
	requireEqual(t, "membership is joint", h.Membership().Joint(), false)
	requireEqual(t, "transfer target", h.transferTarget, 2)

	h.takeSent()
	h.ack(2)
	onlySent[TimeoutNow](h, 2)
}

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

// TestTransferEndsWhenItsTargetExits checks that a new transfer can start as soon as the target's process exits,
// without waiting for the election timeout.
func TestTransferEndsWhenItsTargetExits(t *testing.T) {
	h := newHarness(t, 1, voters(5))
	h.winElection()
	h.ack(2, 3, 4, 5)
	// With member 2 unreachable, the core chooses member 3. The exit of another member does not affect the transfer.
	h.Unreachable(2)

	h.Transfer(1, 0)
	h.PeerStopped(5)
	if h.transferTarget != 3 {
		t.Fatalf("the first target is %v, want 3", h.transferTarget)
	}

	// When the target exits, only member 4 is left.
	h.PeerStopped(3)
	h.Transfer(2, 0)
	if h.transferTarget != 4 {
		t.Errorf("the second target is %v, want 4", h.transferTarget)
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

// TestEncodingRoundTrip checks that entries and memberships survive encoding and decoding, up to the format's size
// limits.
func TestEncodingRoundTrip(t *testing.T) {
	wide := Membership{}
	for i := range maxMembers {
		wide.Members = append(wide.Members, Member{ID: MemberID(i + 1), Suffrage: SuffrageLearner})
	}

	long := strings.Repeat("x", maxString)
	full := Membership{Members: []Member{{
		ID:          1,
		Name:        long,
		PeerAddress: long,
		ClientURLs:  slices.Repeat([]string{long}, maxClientURLs),
		Suffrage:    SuffrageVoter,
	}}}

	for name, m := range map[string]Membership{
		"sample":         sampleMembership(),
		"empty":          {},
		"most members":   wide,
		"longest fields": full,
	} {
		got, err := DecodeMembership(m.AppendTo(nil))
		checkEqual(t, name+": DecodeMembership error", err, nil)
		checkEqual(t, name+": Check error", m.Check(), nil)
		if !reflect.DeepEqual(got, m) {
			t.Errorf("%s: the decoded membership differs from the original", name)
		}
	}

	for name, e := range map[string]Entry{
		"empty":   sealed(1, 1, EntryNoop, nil),
		"largest": sealed(9, 2, EntryCommand, make([]byte, MaxPayload)),
	} {
		got, rest, err := DecodeEntry(e.AppendTo(nil))
		checkEqual(t, name+": DecodeEntry error", err, nil)
		checkEqual(t, name+": bytes left over", len(rest), 0)
		checkEqual(t, name+": Check error", e.Check(), nil)
		if !reflect.DeepEqual(got, e) {
			t.Errorf("%s: the decoded entry differs from the original", name)
		}
	}
}

// TestBatchesHaveNoSpareCapacity checks that appending to a batch's entries cannot overwrite later entries in the log.
func TestBatchesHaveNoSpareCapacity(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	h.holdWrites = true
	for range 5 {
		h.propose("a")
	}
	for _, b := range h.batches {
		if cap(b.Entries) != len(b.Entries) {
			t.Fatalf("capacity of a batch = %d, want its length %d", cap(b.Entries), len(b.Entries))
		}
	}
}

// TestDiskTimeoutToTheTick checks that a member stops campaigning exactly when a write has been pending for
// maxWaitElections election timeouts.
func TestDiskTimeoutToTheTick(t *testing.T) {
	// The limit is 3 election timeouts of 10 ticks.
	for _, c := range []struct {
		age  int
		want Role
	}{{29, RolePreCandidate}, {30, RoleFollower}} {
		h := newHarness(t, 1, voters(3))
		h.holdWrites = true
		h.step(2, 1, Append{Prev: Position{1, 1}, Entries: commands(1, 1)})
		// Arrange that the election timer fires at the next tick, and that the pending write is then c.age ticks old.
		h.elapsed, h.timeout = h.cfg.ElectionTicks-1, h.cfg.ElectionTicks
		h.writer.pending[0].at = h.now + 1 - uint64(c.age)
		h.tick(1)
		if h.role != c.want {
			t.Errorf("write pending for %d ticks (limit %d): role = %v, want %v",
				c.age, maxWaitElections*h.cfg.ElectionTicks, h.role, c.want)
		}
	}
}

// TestIgnoredAppendsAreRequestedAgain checks that a follower that ignored appends during an apply backlog requests them
// once when the backlog ends, and that the leader resends them without waiting for a tick.
func TestIgnoredAppendsAreRequestedAgain(t *testing.T) {
	// Replicate the leader's no-op, so that the leader streams to the follower.
	leader := newHarness(t, 1, voters(3))
	leader.winElection()
	follower := newHarness(t, 2, voters(3))
	term := leader.hard.Term
	follower.step(1, term, Append{Prev: Position{1, 1}, Entries: leader.log.between(2, 2)})
	leader.ack(2)
	follower.takeSent()

	follower.Backlogged(true)
	leader.propose("ignored")
	follower.step(1, term, onlySent[Append](leader, 2))
	leader.takeSent()
	if sent := follower.takeSent(); len(sent) > 0 {
		t.Fatalf("a backlogged follower sent %v, want nothing", sent)
	}

	// The end of the backlog is reported twice, but must cause only one rejection, which makes the leader resend.
	for range 2 {
		follower.input(func(core *Core) { core.Backlogged(false) })
	}
	leader.step(2, term, onlySent[AppendReply](follower, 1))
	follower.step(1, term, onlySent[Append](leader, 2))
	if follower.log.last != leader.log.last {
		t.Errorf("the follower's log ends at %v, want %v", follower.log.last, leader.log.last)
	}
}
