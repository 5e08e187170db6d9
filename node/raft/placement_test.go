package raft

import "testing"

// silent stands for the delay of a follower that does not answer.
const silent = -1

// slowLeader describes a leader of three under a steady load. All times are in ticks.
type slowLeader struct {
	write     int // each write to its log takes this long
	reported  int
	followers [2]int // the delays that members 2 and 3 report
}

// run returns the tick at which the leader begins a transfer, or 0 if it does not within some ticks.
func (s slowLeader) run(l *harness, ticks int) int {
	l.slow = true
	l.ReportDelay(s.reported)
	for tick := 1; tick <= ticks; tick++ {
		l.propose("write")
		if l.BasicStatus().WriteTicks >= s.write {
			l.flush()
		}
		for i, delay := range s.followers {
			if delay != silent {
				l.ack(MemberID(2 + i))
				l.step(MemberID(2+i), 2, HeartbeatReply{Delay: delay})
			}
		}

		l.tick(1)
		if l.transferTarget != 0 {
			return tick
		}
	}
	return 0
}

func leaderOfThree(t *testing.T) *harness {
	l := newHarness(t, 1, voters(3))
	l.lead()
	return l
}

const frozen = 1 << 10

func TestLeaderYieldsOnlyToBetterMember(t *testing.T) {
	for name, c := range map[string]struct {
		slowLeader
		at int
		to MemberID
	}{
		"frozen disk":                   {slowLeader{write: frozen}, 21, 2},
		"far from both followers":       {slowLeader{reported: 4}, 50, 2},
		"one follower is better":        {slowLeader{reported: 4, followers: [2]int{2, 0}}, 50, 3},
		"a little slower":               {slowLeader{reported: 1}, 0, 0},
		"all are far apart":             {slowLeader{reported: 4, followers: [2]int{2, 2}}, 0, 0},
		"all disks are slow":            {slowLeader{write: 32, followers: [2]int{16, 16}}, 0, 0},
		"every quorum has a slow disk":  {slowLeader{write: 16, followers: [2]int{0, 16}}, 0, 0},
		"every quorum needs the leader": {slowLeader{write: frozen, followers: [2]int{0, silent}}, 0, 0},
	} {
		l := leaderOfThree(t)
		if at := c.run(l, 400); at != c.at || l.transferTarget != c.to || l.role != RoleLeader {
			t.Errorf("%s: the %v transfers at tick %d to %v, want tick %d and %v",
				name, l.role, at, l.transferTarget, c.at, c.to)
		}
	}
}

// TestOccasionalSlowWritesKeepLeader: they do not add up.
func TestOccasionalSlowWritesKeepLeader(t *testing.T) {
	l := leaderOfThree(t)
	for range 10 {
		if (slowLeader{write: 10}).run(l, 10)+(slowLeader{}).run(l, 50) != 0 {
			t.Fatal("transfers leadership")
		}
	}
}

// TestFailedYieldTriesOtherMember: proposals are refused only during a transfer, which ends after a timeout.
func TestFailedYieldTriesOtherMember(t *testing.T) {
	l := leaderOfThree(t)
	s := slowLeader{write: frozen}
	s.run(l, 100)

	l.propose("more")
	if len(l.refused) != 1 || l.refused[0].Reason != RefusedTransferring {
		t.Fatalf("refused %v, want a proposal refused as transferring", l.refused)
	}

	for range l.cfg.ElectionTicks {
		s.run(l, 1)
	}
	if len(sentTo[TimeoutNow](l, 2)) == 0 || len(sentTo[TimeoutNow](l, 3)) == 0 {
		t.Fatal("has not asked both members to campaign")
	}
}

// TestYieldDoesNotWaitForSlowLink: unlike a requested transfer, it ends with an election even if the last entries
// never arrive.
func TestYieldDoesNotWaitForSlowLink(t *testing.T) {
	for _, requested := range []bool{false, true} {
		l := leaderOfThree(t)
		l.ack(2, 3)
		l.propose("on its way")
		if requested {
			l.input(func(c *Core) { c.Transfer(1, 2) })
		} else {
			l.ReportDelay(20)
		}

		for range 3 * l.cfg.ElectionTicks {
			l.step(2, 2, HeartbeatReply{})
			l.step(3, 2, HeartbeatReply{})
			l.tick(1)
		}
		if asked := len(sentTo[TimeoutNow](l, 2)) > 0; asked == requested {
			t.Errorf("requested: %v; member 2 is asked to campaign: %v", requested, asked)
		}
	}
}

// reportedDelay returns the delay that a follower of member 2 reports.
func (l *harness) reportedDelay() int {
	l.takeSent()
	l.step(2, 3, Heartbeat{})
	return onlySent[HeartbeatReply](l, 2).Delay
}

// TestLeadershipDoesNotReturnAtOnce: a delay that came with the role is still reported without it.
func TestLeadershipDoesNotReturnAtOnce(t *testing.T) {
	l := leaderOfThree(t)
	slowLeader{reported: 4}.run(l, 100)
	l.ReportDelay(0)
	l.slow = false

	for range resignedElections * l.cfg.ElectionTicks {
		if got := l.reportedDelay(); got != 4 {
			t.Fatalf("reports a delay of %d at tick %d, want 4", got, l.now)
		}
		l.tick(1)
	}
	if got := l.reportedDelay(); got != 0 {
		t.Errorf("still reports a delay of %d", got)
	}
}

// TestSlowDiskCountsBetweenWrites: a follower reports a slow write until a fast one has followed.
func TestSlowDiskCountsBetweenWrites(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	l.slow = true
	l.reportedDelay() // writes the term
	l.tick(7)
	during := l.reportedDelay()
	l.flush()
	after := l.reportedDelay()

	l.step(2, 3, Append{Prev: Position{1, 1}, Entries: commands(1, 3)})
	l.flush()
	if recovered := l.reportedDelay(); during != 7 || after != 7 || recovered != 0 {
		t.Errorf("reports the delays %d, %d and %d, want 7, 7 and 0", during, after, recovered)
	}
}

// TestElectionOnSlowDisks: every write takes longer than the longest election timeout.
func TestElectionOnSlowDisks(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	write := 5 * l.cfg.ElectionTicks / 2
	l.slow = true
	l.step(2, 1, TimeoutNow{})
	l.tick(write)
	l.flush()

	l.tick(write) // the voters write their votes
	l.step(2, 2, VoteReply{Granted: true, Campaign: l.Core.campaign})
	l.wantRole(RoleLeader, 2)
}

// TestElectionOnSlowLinks: a round trip takes longer than the longest election timeout.
func TestElectionOnSlowLinks(t *testing.T) {
	l := newHarness(t, 1, voters(3))
	roundTrip := 5 * l.cfg.ElectionTicks / 2
	l.ReportDelay(roundTrip)
	l.step(2, 1, TimeoutNow{})

	l.tick(roundTrip)
	l.step(2, 2, VoteReply{Granted: true, Campaign: l.Core.campaign})
	l.wantRole(RoleLeader, 2)
}

// TestLateAnswersDeposeOnlyForFasterMember: answers stop for two election timeouts, and then for ever.
func TestLateAnswersDeposeOnlyForFasterMember(t *testing.T) {
	for delay, want := range map[int]Role{0: RoleFollower, 10: RoleLeader} {
		l := leaderOfThree(t)
		l.step(2, 2, HeartbeatReply{Delay: maxDelay})
		l.step(3, 2, HeartbeatReply{Delay: delay})
		l.tick(2 * l.cfg.ElectionTicks)
		l.wantRole(want, 2)

		l.tick(2 * maxWaitElections * l.cfg.ElectionTicks)
		if l.role == RoleLeader {
			t.Errorf("with a delay of %d it leads without a quorum", delay)
		}
	}
}

// TestOnlyHeartbeatsPreventElection: the appends of a former leader may go on arriving from the queue of a slow link.
func TestOnlyHeartbeatsPreventElection(t *testing.T) {
	for campaigns, body := range map[bool]Body{false: Heartbeat{}, true: Append{Prev: Position{1, 1}}} {
		l := newHarness(t, 1, voters(3))
		for range 2 * l.cfg.ElectionTicks {
			l.step(2, 1, body)
			l.tick(1)
		}
		if got := len(sentTo[VoteRequest](l, 3)) > 0; got != campaigns {
			t.Errorf("with a %T at every tick it campaigns: %v", body, got)
		}
	}
}

// TestSilentLearnerHasNotCaughtUp: in an idle cluster its log stays complete, but a quorum could not count on it.
func TestSilentLearnerHasNotCaughtUp(t *testing.T) {
	l := newHarness(t, 1, membershipOf(SuffrageVoter, SuffrageVoter, SuffrageLearner))
	l.lead()
	l.ack(2, 3)
	before := l.caughtUp(l.peer(3))

	for range 2 * l.cfg.ElectionTicks {
		l.ack(2)
		l.tick(1)
	}
	if after := l.caughtUp(l.peer(3)); !before || after {
		t.Errorf("caught up while it answers: %v, and after a silence: %v", before, after)
	}
}
