package health

import (
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
)

// These tests feed observations to an assessor with a period of 1 s, so each call to assess stands for a quarter of a
// second. A member's "wait" is the age of its oldest unfinished probe read, and peers report their own waits. The rules
// are:
//
//   - At a wait of 3 s, the member is unhealthy.
//   - If most other voters wait less than 1 s, or are silent and may form a quorum, the member also becomes unready.
//   - If that lasts for another 4 s, the member sends its clients away, which makes them fail over.
//
// The zero transport.Contact is a silent peer, whose state is unknown. A stopped peer is known to serve no clients.
//
// An observation has the ages of three unfinished operations: read is the probe read, confirmation is a probe that
// needs only an answer from the leader, and logWrite is a write to the member's own log.

// reportsWait returns a recent report from a peer whose requests wait for d.
func reportsWait(d time.Duration) transport.Contact { return transport.Contact{Recent: true, Wait: d} }

// follower returns an observation for member 1, whose probe read has been waiting for the given time. Member 2 is the
// leader. contacts holds the reports from members 2, 3 and so on.
func follower(read time.Duration, contacts ...transport.Contact) observation {
	o := observation{
		status:   &runner.Status{Self: 1, BasicStatus: raft.BasicStatus{Leader: 2}},
		peers:    map[raft.MemberID]transport.PeerStatus{},
		caughtUp: true,
		read:     read,
		elapsed:  time.Second / checksPerPeriod,
	}

	members := []raft.Member{{ID: 1, Suffrage: raft.SuffrageVoter}}
	for i, c := range contacts {
		id := raft.MemberID(2 + i)
		members = append(members, raft.Member{ID: id, Suffrage: raft.SuffrageVoter})
		o.peers[id] = transport.PeerStatus{Connected: c.Recent, Inbound: c.Recent, Contact: c}
	}
	o.status.Membership.Members = members
	return o
}

// assessUntilStable repeats an observation for longer than unreadyPeriods, and returns the final verdict.
func (a *assessor) assessUntilStable(o observation) Verdict {
	for range unreadyPeriods * checksPerPeriod {
		a.assess(o)
	}
	return a.assess(o)
}

// TestClientsStayWhenQuorumReturns checks that a member keeps its clients when a quorum returns, even though the
// returning members complete their reads slightly earlier.
func TestClientsStayWhenQuorumReturns(t *testing.T) {
	stopped := transport.Contact{Stopped: true}
	a := assessor{period: time.Second}
	a.assessUntilStable(follower(time.Minute, stopped, stopped))

	// The peers are back and already fast. This member's read completes two checks later.
	for i, read := range []time.Duration{time.Minute, time.Minute, 0, 0, 0, 0, 0} {
		if v := a.assess(follower(read, reportsWait(0), reportsWait(0))); v.SendsClientsAway() {
			t.Errorf("check %d: SendsClientsAway = true, want false", i)
		}
	}
}

// TestClientsLeaveOnlyForBetterMember checks, for a lasting situation, whether the member is unhealthy and whether it
// sends its clients away.
func TestClientsLeaveOnlyForBetterMember(t *testing.T) {
	const long = 4 * time.Second
	fast := reportsWait(0)
	slow := reportsWait(2 * time.Second)
	silent := transport.Contact{}
	stopped := transport.Contact{Stopped: true}
	// These peers wait as long as this member, and are 1 s away from it. The first kind is close to its own quorum, so
	// the slow link is this member's. The second kind is far from every member.
	farFromThis := transport.Contact{Recent: true, Wait: long, RoundTrip: time.Second}
	farFromAll := farFromThis
	farFromAll.QuorumRoundTrip = time.Second

	type result struct{ unhealthy, away bool }
	healthy := result{}
	keepsClients := result{unhealthy: true}
	sendsAway := result{unhealthy: true, away: true}

	for name, c := range map[string]struct {
		observation
		result
	}{
		"an election":             {follower(2*time.Second, silent, fast), healthy},
		"others serve":            {follower(long, fast, fast), sendsAway},
		"cut from the leader":     {follower(long, silent, fast), sendsAway},
		"cut from all":            {follower(long, silent, silent), sendsAway},
		"two of five are cut off": {follower(long, silent, silent, silent, slow), sendsAway},
		"only the leader is fast": {follower(long, fast, slow), keepsClients},
		"one has recovered first": {follower(time.Minute, fast, reportsWait(long)), keepsClients},
		"its own link is slow":    {follower(long, farFromThis, farFromThis), sendsAway},
		"all links are slow":      {follower(long, farFromAll, farFromAll), keepsClients},
		"all are slow":            {follower(long, slow, slow), keepsClients},
		"all are unhealthy":       {follower(time.Minute, reportsWait(long), reportsWait(long)), keepsClients},
		// Nobody is better off if the other members cannot form a quorum without this member.
		"the others have stopped":  {follower(long, stopped, stopped), keepsClients},
		"one is silent, one down":  {follower(long, silent, stopped), keepsClients},
		"another member restarted": {follower(long, stopped, reportsWait(transport.MaxWait)), keepsClients},
		"the only member":          {follower(long), keepsClients},
	} {
		a := assessor{period: time.Second}
		v := a.assessUntilStable(c.observation)
		if got := v.Unhealthy != nil; got != c.unhealthy {
			t.Errorf("%s: unhealthy = %v (%+v), want %v", name, got, v.Unhealthy, c.unhealthy)
		}
		if got := v.SendsClientsAway(); got != c.away {
			t.Errorf("%s: SendsClientsAway = %v, want %v", name, got, c.away)
		}
	}
}

// TestSlowLeaderSendsRenewalsAway checks that a slow leader stops serving lease renewals, while an equally slow
// follower keeps serving them. A member serves renewals while ReachesLeader is true.
func TestSlowLeaderSendsRenewalsAway(t *testing.T) {
	o := follower(4*time.Second, reportsWait(0), reportsWait(0))
	a := assessor{period: time.Second}
	if !a.assessUntilStable(o).ReachesLeader {
		t.Error("slow follower: ReachesLeader = false, want true")
	}

	o.status.Leader = o.status.Self
	o.status.Role = raft.RoleLeader
	if a.assessUntilStable(o).ReachesLeader {
		t.Error("slow leader: ReachesLeader = true, want false")
	}
}

// TestRenewalsMoveWhileAllLinksAreSlow checks when renewals fail over if every link has a round trip of 0.7 s. The
// leader then normally waits 0.7 s, and a follower 1.4 s. Renewals must move only if both other members wait less than
// half as long as this member, and less than 2 s.
func TestRenewalsMoveWhileAllLinksAreSlow(t *testing.T) {
	const roundTrip = 700 * time.Millisecond

	for name, c := range map[string]struct {
		own, otherFollower time.Duration
		want               bool
	}{
		"this member is a little slower": {3 * roundTrip, 2 * roundTrip, false},
		"this member gets no answer":     {5 * roundTrip, 2 * roundTrip, true},
		"the other follower is late too": {time.Minute, 5 * roundTrip, false},
	} {
		o := follower(c.own, reportsWait(roundTrip), reportsWait(c.otherFollower))
		o.confirmation = c.own

		a := assessor{period: time.Second}
		if got := a.assess(o).RenewElsewhere; got != c.want {
			t.Errorf("%s: RenewElsewhere = %v, want %v", name, got, c.want)
		}
	}
}

// TestClosedLinkShowsNoBetterMember checks that disconnected peers do not count as better, although their last reports
// are still recent and show short round trips.
func TestClosedLinkShowsNoBetterMember(t *testing.T) {
	stuck := reportsWait(4 * time.Second)
	o := follower(4*time.Second, stuck, stuck)
	for id := range o.peers {
		o.peers[id] = transport.PeerStatus{Contact: stuck}
	}

	a := assessor{period: time.Second}
	if a.assessUntilStable(o).OthersServe {
		t.Error("OthersServe = true although the peers wait just as long, want false")
	}
}

// TestShortStallsKeepClients checks that a member is unready once a stall reaches 3 s, but keeps its clients unless the
// stall reaches 7 s.
func TestShortStallsKeepClients(t *testing.T) {
	for _, others := range []transport.Contact{reportsWait(0), {}} {
		a := assessor{period: time.Second}
		// The stalls follow each other directly, and the short ones must not add up.
		for _, stall := range []time.Duration{6 * time.Second, 6 * time.Second, 8 * time.Second} {
			for age := time.Duration(0); age <= stall; age += time.Second / checksPerPeriod {
				v := a.assess(follower(age, others, others))
				if age >= 3*time.Second && v.unready == "" {
					t.Fatalf("%v into a stall of %v: the member is ready, want unready", age, stall)
				}
				if got, want := v.SendsClientsAway(), age >= 7*time.Second; got != want {
					t.Fatalf("%v into a stall of %v: SendsClientsAway = %v, want %v", age, stall, got, want)
				}
			}
		}
	}
}

// TestRepeatedPartitionsKeepClients partitions all members repeatedly. Between the partitions the members have contact,
// but too briefly to elect a leader.
func TestRepeatedPartitionsKeepClients(t *testing.T) {
	a := assessor{period: time.Second}
	for check := range 20 * checksPerPeriod {
		// The peers are silent, except for one check every 4 s. That contact must restart the 4 s timer.
		others := transport.Contact{}
		if check%(4*checksPerPeriod) == 0 {
			others = reportsWait(time.Minute)
		}

		o := follower(time.Minute, others, others)
		o.status.Leader = 0
		if v := a.assess(o); v.SendsClientsAway() {
			t.Fatalf("check %d: SendsClientsAway = true, want false", check)
		}
	}
}

// TestSlowMemberKeepsClients covers a member behind a lossy link. After one long wait, its reads stay slow but within
// the limit.
func TestSlowMemberKeepsClients(t *testing.T) {
	a := assessor{period: time.Second}
	a.assess(follower(3*time.Second, reportsWait(0), reportsWait(0)))

	if v := a.assessUntilStable(follower(2*time.Second, reportsWait(0), reportsWait(0))); v.SendsClientsAway() {
		t.Error("SendsClientsAway = true although the member still serves reads, want false")
	}
}

// TestLastToRecoverKeepsClients checks that the time during which all members were slow does not count against the
// member that recovers last.
func TestLastToRecoverKeepsClients(t *testing.T) {
	a := assessor{period: time.Second}
	a.assessUntilStable(follower(time.Minute, reportsWait(time.Minute), reportsWait(time.Minute)))

	for i := range unreadyPeriods * checksPerPeriod {
		if v := a.assess(follower(time.Minute, reportsWait(0), reportsWait(0))); v.SendsClientsAway() {
			t.Fatalf("check %d: SendsClientsAway = true, want false", i)
		}
	}
}

// TestPausedMemberKeepsClients checks that a member whose process is repeatedly paused does not mistake its peers for
// silent just because it has not read their reports yet.
func TestPausedMemberKeepsClients(t *testing.T) {
	unread := transport.Contact{Wait: 4 * time.Second}
	o := follower(4*time.Second, unread, unread)
	o.elapsed = 2 * time.Second
	for id := range o.peers {
		o.peers[id] = transport.PeerStatus{Connected: true, Contact: unread}
	}

	a := assessor{period: time.Second}
	if v := a.assessUntilStable(o); v.SendsClientsAway() {
		t.Error("SendsClientsAway = true although the peers are just as slow, want false")
	}
}

// TestSlowCommitCountsOnlyWithSlowReads checks that an entry that stays uncommitted does not make the member unhealthy
// by itself, because it may just be large. Once reads are slow too, the entry's age counts as the member's wait.
func TestSlowCommitCountsOnlyWithSlowReads(t *testing.T) {
	a := assessor{period: time.Second}
	o := follower(0, reportsWait(0), reportsWait(0))
	// Entry 1 is in the log, but is never committed.
	o.status.Last = 1
	for range 5 {
		if v := a.assessUntilStable(o); v.Unhealthy != nil {
			t.Fatalf("with a slow commit but fast reads: Unhealthy = %+v, want nil", v.Unhealthy)
		}
	}

	o.confirmation, o.read = time.Second, time.Second
	if a.assess(o).Unhealthy == nil {
		t.Error("with a slow commit and slow reads: Unhealthy = nil, want unhealthy")
	}
}

// TestOutdatedReportDoesNotRecallClients checks that a report from slow peers does not bring clients back to a stuck
// member. They return only once one of the member's own reads has completed.
func TestOutdatedReportDoesNotRecallClients(t *testing.T) {
	silent, slow := transport.Contact{}, reportsWait(time.Minute)
	a := assessor{period: time.Second}
	a.assessUntilStable(follower(time.Minute, silent, silent))

	stuck := a.assessUntilStable(follower(time.Minute, slow, slow))
	if !stuck.SendsClientsAway() {
		t.Error("while the member is stuck: SendsClientsAway = false, want true")
	}
	if stuck.OthersServe {
		t.Error("while the peers are slow: OthersServe = true, want false")
	}
	if v := a.assess(follower(0, slow, slow)); v.SendsClientsAway() {
		t.Error("after a read has completed: SendsClientsAway = true, want false")
	}
}

// TestDiagnosisFindsCause starts from a read that has waited 3 s, and adds the symptom of each cause. Only the two
// causes that concern the leader may stop lease renewals.
func TestDiagnosisFindsCause(t *testing.T) {
	for want, change := range map[admin.Cause]func(*observation){
		admin.CauseLagging:  func(*observation) {},
		admin.CauseDisk:     func(o *observation) { o.logWrite, o.read = o.read, 0 },
		admin.CauseDiskFull: func(o *observation) { o.diskFull = true },
		admin.CauseNetwork:  func(o *observation) { o.confirmation = o.read },
		admin.CauseNoLeader: func(o *observation) { o.status.Leader, o.confirmation = 0, o.read },
		admin.CauseStore:    func(o *observation) { o.status.Rebuilding = true },
		admin.CauseStarting: func(o *observation) { o.caughtUp, o.read = false, 0 },
	} {
		o := follower(3*time.Second, reportsWait(0), reportsWait(0))
		change(&o)

		a := assessor{period: time.Second}
		v := a.assess(o)
		cutOff := want == admin.CauseNetwork || want == admin.CauseNoLeader
		if v.Unhealthy == nil || v.Unhealthy.Cause != want {
			t.Errorf("Unhealthy = %+v, want cause %s", v.Unhealthy, want)
		}
		if v.ReachesLeader == cutOff {
			t.Errorf("cause %s: ReachesLeader = %v, want %v", want, v.ReachesLeader, !cutOff)
		}
	}
}

// TestFullDiskThatBlocksTheLog checks that a full disk that blocks log writes has the cause Disk, not DiskFull. Such a
// member acknowledges nothing, and admin.Status.DiskFails must report that.
func TestFullDiskThatBlocksTheLog(t *testing.T) {
	o := follower(3*time.Second, reportsWait(0), reportsWait(0))
	o.logWrite = o.read
	o.diskFull = true
	if u := diagnose(o); u.Cause != admin.CauseDisk || !strings.Contains(u.Message, "full") {
		t.Errorf("diagnose = %+v, want cause Disk and a message that mentions the full disk", u)
	}
}

// TestMessageNamesObstacles checks that the message lists the voters b and c if they cannot be dialed, grouped by the
// reason (the obstacle).
func TestMessageNamesObstacles(t *testing.T) {
	const memberB, memberC = 2, 3

	for name, c := range map[string]struct {
		leader raft.MemberID // 0 if no leader is known
		toB    transport.Obstacle
		toC    transport.Obstacle
		want   string
	}{
		"no obstacles": {
			toB:  transport.ObstacleNone,
			toC:  transport.ObstacleNone,
			want: "no leader is known",
		},
		"the same obstacle for both peers": {
			toB:  transport.ObstacleDNS,
			toC:  transport.ObstacleDNS,
			want: "no leader is known, and it cannot connect to b, c (DNS lookups fail)",
		},
		"two different obstacles": {
			toB:  transport.ObstacleDNS,
			toC:  transport.ObstacleRefused,
			want: "no leader is known, and it cannot connect to c (connection refused) or to b (DNS lookups fail)",
		},
		"only the leader is unreachable": {
			leader: memberB,
			toB:    transport.ObstacleDNS,
			toC:    transport.ObstacleNone,
			want:   "the leader b does not answer it in time, and it cannot connect to b (DNS lookups fail)",
		},
	} {
		o := follower(3*time.Second, transport.Contact{}, transport.Contact{})
		o.confirmation = o.read
		o.status.Leader = c.leader
		o.status.Membership.Members[1].Name = "b"
		o.status.Membership.Members[2].Name = "c"
		o.peers[memberB] = transport.PeerStatus{Obstacle: c.toB}
		o.peers[memberC] = transport.PeerStatus{Obstacle: c.toC}

		if got := diagnose(o).Message; got != c.want {
			t.Errorf("%s: message = %q, want %q", name, got, c.want)
		}
	}
}

// TestRenewalsAreServedDuringATransfer covers a slow leader that transfers its leadership when it sends its clients
// away, and then briefly knows no leader. If it closed the keep-alive streams at that moment, a short lease could
// expire before its client has reconnected.
func TestRenewalsAreServedDuringATransfer(t *testing.T) {
	o := follower(8*time.Second, reportsWait(0), reportsWait(0))
	o.status.Leader = 0

	a := assessor{period: time.Second}
	if v := a.assess(o); !v.ReachesLeader {
		t.Error("ReachesLeader = false although no request is waiting for a leader yet, want true")
	}
}

// TestVerdictDoesNotFlap lets reads take between 2 and 4 s for a while, and then makes them fast again. The verdict
// must change only at the end.
func TestVerdictDoesNotFlap(t *testing.T) {
	for _, others := range []time.Duration{0, 2 * time.Second} {
		a := assessor{period: time.Second}
		check := func(read time.Duration) Verdict {
			return a.assess(follower(read, reportsWait(others), reportsWait(others)))
		}
		a.assessUntilStable(follower(3*time.Second, reportsWait(others), reportsWait(others)))

		// Each read ages from 0 to its duration. The member must stay unhealthy, and keep its decision about clients.
		for _, seconds := range []int{4, 2, 2, 3, 2} {
			for i := range seconds*checksPerPeriod + 1 {
				v := check(time.Duration(i) * time.Second / checksPerPeriod)
				if v.Unhealthy == nil {
					t.Fatalf("peers wait %v: the member became healthy between slow reads", others)
				}
				othersAreFast := others == 0
				if got := v.SendsClientsAway(); got != othersAreFast {
					t.Fatalf("peers wait %v: SendsClientsAway = %v, want %v", others, got, othersAreFast)
				}
				if got := v.unready != ""; got != othersAreFast {
					t.Fatalf("peers wait %v: unready = %v, want %v", others, got, othersAreFast)
				}
			}
		}

		for range recentPeriods * checksPerPeriod {
			check(0)
		}
		if a.last.Unhealthy != nil {
			t.Errorf("peers wait %v: Unhealthy after fast reads = %+v, want nil", others, a.last.Unhealthy)
		}
	}
}

// TestHealthyWithFirstRead checks that a member is healthy as soon as its first read completes, however long that took.
func TestHealthyWithFirstRead(t *testing.T) {
	a := assessor{period: time.Second}
	o := follower(time.Minute, reportsWait(0), reportsWait(0))
	o.caughtUp = false
	a.assess(o)

	if v := a.assess(follower(0, reportsWait(0), reportsWait(0))); v.Unhealthy != nil {
		t.Errorf("after the first read: Unhealthy = %+v, want nil", v.Unhealthy)
	}
}

// TestDelayIsRoundTripToNearestQuorum checks the delay by which Raft chooses the best leader. The round trips are in
// nanoseconds.
func TestDelayIsRoundTripToNearestQuorum(t *testing.T) {
	at := func(d time.Duration) transport.Contact { return transport.Contact{Recent: true, RoundTrip: d} }
	down := transport.Contact{}
	for name, c := range map[string]struct {
		observed observation
		want     time.Duration
	}{
		"the only member is its own quorum": {
			observed: follower(0),
			want:     0,
		},
		"with three members, the nearest peer completes a quorum": {
			observed: follower(0, at(200), at(1)),
			want:     1,
		},
		"a disconnected peer does not count": {
			observed: follower(0, at(200), down),
			want:     200,
		},
		"with five members, the second nearest peer completes a quorum": {
			observed: follower(0, at(40), at(10), at(30), at(20)),
			want:     20,
		},
		"a member that sends its clients away reports the wait at which it becomes unhealthy": {
			observed: follower(time.Minute, at(1), at(1)),
			want:     3 * time.Second,
		},
	} {
		a := assessor{period: time.Second}
		a.assessUntilStable(c.observed)
		if got := a.delay(c.observed); got != c.want {
			t.Errorf("%s: delay = %v, want %v", name, got, c.want)
		}
	}
}

// TestSuspensionCountsAsOnePeriod checks that a process that was suspended during a probe does not count the whole
// suspension as its wait, because it can serve its clients again.
func TestSuspensionCountsAsOnePeriod(t *testing.T) {
	p := probe{period: time.Second}
	p.began.Store(new(time.Now().Add(-time.Minute)))
	if got := p.measure(); got != time.Second {
		t.Errorf("wait after a one-minute suspension = %v, want 1s", got)
	}
}
