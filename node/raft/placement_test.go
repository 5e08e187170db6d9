package raft

import "testing"

// These tests check when a slow leader hands over leadership, or "yields" (see placement.go). A member's delay is the
// number of ticks by which it would hold up a write as the leader. At every tick, a follower gains an advantage of
//
//	min(the leader's delay - 3 × the follower's delay - 1, 10)
//
// and the leader yields once the sum reaches 150, provided that the clearly faster followers form a quorum. These
// numbers follow from the election timeout of 10 ticks. The member under test is member 1, which leads term 2.

// silent is a value for slowLeader.followers that stands for a follower that does not reply.
const silent = -1

// slowLeader describes a leader with two followers under a steady write load. All times are in ticks.
type slowLeader struct {
	write int // duration of each log write
	// reported is the leader's network delay, as passed to ReportDelay.
	reported  int
	followers [2]int // the delays that members 2 and 3 report
}

// run simulates up to the given number of ticks. It returns the tick at which the leader starts a transfer, or 0 if it
// does not.
func (s slowLeader) run(h *harness, ticks int) int {
	h.holdWrites = true
	h.ReportDelay(s.reported)
	for tick := 1; tick <= ticks; tick++ {
		h.propose("write")
		if h.BasicStatus().WriteTicks >= s.write {
			h.flush()
		}
		for i, delay := range s.followers {
			if delay != silent {
				h.ack(MemberID(2 + i))
				h.step(MemberID(2+i), 2, HeartbeatReply{Delay: delay})
			}
		}

		h.tick(1)
		if h.transferTarget != 0 {
			return tick
		}
	}
	return 0
}

// leaderOfThree returns member 1 as the newly elected leader of three voters.
func leaderOfThree(t *testing.T) *harness {
	h := newHarness(t, 1, voters(3))
	h.winElection()
	return h
}

// frozen is a write duration that is longer than any test.
const frozen = 1 << 10

// TestLeaderYieldsOnlyToBetterMember checks whether, when and to whom a leader yields, for various delays.
func TestLeaderYieldsOnlyToBetterMember(t *testing.T) {
	for name, c := range map[string]struct {
		slowLeader
		// The expected tick and target of the transfer, or 0 if there must be none.
		at int
		to MemberID
	}{
		// The delay grows by one with each tick, so the gains are 0, 1, ..., 10, 10, ... and exceed 150 at tick 21.
		"frozen disk": {slowLeader{write: frozen}, 21, 2},
		// A follower without a delay gains 4 - 1 = 3 at each tick, and reaches 150 at tick 50.
		"far from both followers": {slowLeader{reported: 4}, 50, 2},
		"one follower is better":  {slowLeader{reported: 4, followers: [2]int{2, 0}}, 50, 3},
		// No follower gains anything.
		"a little slower":    {slowLeader{reported: 1}, 0, 0},
		"all are far apart":  {slowLeader{reported: 4, followers: [2]int{2, 2}}, 0, 0},
		"all disks are slow": {slowLeader{write: 32, followers: [2]int{16, 16}}, 0, 0},
		// Member 2 gains enough, but is no quorum without member 3.
		"every quorum has a slow disk":  {slowLeader{write: 16, followers: [2]int{0, 16}}, 0, 0},
		"every quorum needs the leader": {slowLeader{write: frozen, followers: [2]int{0, silent}}, 0, 0},
	} {
		h := leaderOfThree(t)
		checkEqual(t, name+": tick of the transfer", c.run(h, 400), c.at)
		checkEqual(t, name+": transfer target", h.transferTarget, c.to)
		checkEqual(t, name+": role", h.role, RoleLeader)
	}
}

// TestOccasionalSlowWritesKeepLeader checks that isolated slow writes do not add up to a transfer.
func TestOccasionalSlowWritesKeepLeader(t *testing.T) {
	h := leaderOfThree(t)
	for range 10 {
		requireEqual(t, "tick of a transfer during a slow write", slowLeader{write: 10}.run(h, 10), 0)
		requireEqual(t, "tick of a transfer during fast writes", slowLeader{}.run(h, 50), 0)
	}
}

// TestFailedYieldTriesOtherMember checks that proposals are rejected during a transfer, and that the leader tries the
// other follower after the first transfer has timed out.
func TestFailedYieldTriesOtherMember(t *testing.T) {
	h := leaderOfThree(t)
	s := slowLeader{write: frozen}
	// Run until the first transfer starts.
	s.run(h, 100)

	h.propose("more")
	h.wantRefused(RefusedTransferring)

	// Neither follower reacts to TimeoutNow, so the first transfer times out.
	for range h.cfg.ElectionTicks {
		s.run(h, 1)
	}
	for _, id := range []MemberID{2, 3} {
		if len(sentTo[TimeoutNow](h, id)) == 0 {
			t.Errorf("the leader sent no TimeoutNow to member %d, want at least one", id)
		}
	}
}

// TestYieldDoesNotWaitForSlowLink checks that a slow leader asks the target to campaign even if its last entries never
// arrive there. A transfer that was requested by the user must not do that.
func TestYieldDoesNotWaitForSlowLink(t *testing.T) {
	for _, requested := range []bool{false, true} {
		h := leaderOfThree(t)
		h.ack(2, 3)
		// The followers never acknowledge this entry, although they answer heartbeats.
		h.propose("on its way")
		if requested {
			h.input(func(c *Core) { c.Transfer(1, 2) })
		} else {
			// This delay makes the leader yield after 15 ticks, and that transfer times out 10 ticks later.
			h.ReportDelay(20)
		}

		for range 3 * h.cfg.ElectionTicks {
			h.step(2, 2, HeartbeatReply{})
			h.step(3, 2, HeartbeatReply{})
			h.tick(1)
		}
		if asked := len(sentTo[TimeoutNow](h, 2)) > 0; asked == requested {
			t.Errorf("requested transfer = %v: sent TimeoutNow = %v, want %v", requested, asked, !requested)
		}
	}
}

// reportedDelay sends a heartbeat from leader 2 and returns the delay in the member's reply.
func (h *harness) reportedDelay() int {
	h.takeSent()
	h.step(2, 3, Heartbeat{})
	return onlySent[HeartbeatReply](h, 2).Delay
}

// TestLeadershipDoesNotReturnAtOnce checks that a former leader keeps reporting its old delay for resignedElections
// timeouts, even though the delay disappeared when it stepped down. Otherwise leadership could move back and forth.
func TestLeadershipDoesNotReturnAtOnce(t *testing.T) {
	h := leaderOfThree(t)
	slowLeader{reported: 4}.run(h, 100)
	h.ReportDelay(0)
	h.holdWrites = false

	// The first heartbeat from member 2 makes the member a follower.
	for range resignedElections * h.cfg.ElectionTicks {
		if got := h.reportedDelay(); got != 4 {
			t.Fatalf("reports a delay of %d at tick %d, want 4", got, h.now)
		}
		h.tick(1)
	}
	if got := h.reportedDelay(); got != 0 {
		t.Errorf("reported delay after resignedElections = %d, want 0", got)
	}
}

// TestSlowDiskCountsBetweenWrites checks that a follower keeps reporting a slow write until a fast write completes.
func TestSlowDiskCountsBetweenWrites(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	h.holdWrites = true
	h.reportedDelay() // the heartbeat's new term starts a write
	h.tick(7)
	during := h.reportedDelay()
	h.flush()
	after := h.reportedDelay()

	h.step(2, 3, Append{Prev: Position{1, 1}, Entries: commands(1, 3)})
	h.flush()
	checkEqual(t, "delay during the slow write", during, 7)
	checkEqual(t, "delay after the slow write", after, 7)
	checkEqual(t, "delay after a fast write", h.reportedDelay(), 0)
}

// TestElectionOnSlowDisks checks that a candidate can win when every write takes longer than the longest election
// timeout.
func TestElectionOnSlowDisks(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	write := 5 * h.cfg.ElectionTicks / 2
	h.holdWrites = true
	// TimeoutNow starts an election at once. The candidate's own vote then takes 25 ticks to write.
	h.step(2, 1, TimeoutNow{})
	h.tick(write)
	h.flush()

	h.tick(write) // the voters write their votes
	h.step(2, 2, VoteReply{Granted: true, Campaign: h.Core.campaign})
	h.wantRole(RoleLeader, 2)
}

// TestElectionOnSlowLinks checks that a candidate can win when a round trip takes longer than the longest election
// timeout.
func TestElectionOnSlowLinks(t *testing.T) {
	h := newHarness(t, 1, voters(3))
	roundTrip := 5 * h.cfg.ElectionTicks / 2
	h.ReportDelay(roundTrip)
	h.step(2, 1, TimeoutNow{})

	h.tick(roundTrip)
	h.step(2, 2, VoteReply{Granted: true, Campaign: h.Core.campaign})
	h.wantRole(RoleLeader, 2)
}

// TestLateAnswersDeposeOnlyForFasterMember stops all replies to the leader. After two election timeouts, the leader
// must have stepped down only if a fast successor exists. If even the fastest follower has reported a long delay, the
// replies may merely be late, so the leader waits longer. Eventually it must step down in either case.
func TestLateAnswersDeposeOnlyForFasterMember(t *testing.T) {
	// delay is the delay of member 3, which is the faster follower.
	for delay, want := range map[int]Role{0: RoleFollower, 10: RoleLeader} {
		h := leaderOfThree(t)
		h.step(2, 2, HeartbeatReply{Delay: maxDelay})
		h.step(3, 2, HeartbeatReply{Delay: delay})
		h.tick(2 * h.cfg.ElectionTicks)
		h.wantRole(want, 2)

		h.tick(2 * maxWaitElections * h.cfg.ElectionTicks)
		if h.role == RoleLeader {
			t.Errorf("follower delay %d: the leader never stepped down, although it has no quorum", delay)
		}
	}
}

// TestOnlyHeartbeatsPreventElection checks that appends do not reset the election timer, because a former leader's
// appends may keep arriving from the queue of a slow link.
func TestOnlyHeartbeatsPreventElection(t *testing.T) {
	for campaigns, body := range map[bool]Body{false: Heartbeat{}, true: Append{Prev: Position{1, 1}}} {
		h := newHarness(t, 1, voters(3))
		for range 2 * h.cfg.ElectionTicks {
			h.step(2, 1, body)
			h.tick(1)
		}
		if got := len(sentTo[VoteRequest](h, 3)) > 0; got != campaigns {
			t.Errorf("with a %T at every tick: campaigned = %v, want %v", body, got, campaigns)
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
