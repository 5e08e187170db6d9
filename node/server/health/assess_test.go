package health

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
)

func waits(d time.Duration) transport.Contact { return transport.Contact{Recent: true, Wait: d} }

// follower returns the observation of member 1, which follows member 2, and has these contacts to 2, 3 and so on.
func follower(read time.Duration, contacts ...transport.Contact) observation {
	o := observation{
		status:   &runner.Status{Self: 1, BasicStatus: raft.BasicStatus{Leader: 2}},
		peers:    map[raft.MemberID]transport.PeerStatus{},
		caughtUp: true,
		read:     read,
	}

	members := []raft.Member{{ID: 1, Suffrage: raft.SuffrageVoter}}
	for i, c := range contacts {
		id := raft.MemberID(2 + i)
		members = append(members, raft.Member{ID: id, Suffrage: raft.SuffrageVoter})
		o.peers[id] = transport.PeerStatus{Connected: c.Recent, Contact: c}
	}
	o.status.Membership.Members = members
	return o
}

// settle returns the verdict once an observation has lasted for more than a period.
func (a *assessor) settle(o observation) Verdict {
	for range checksPerPeriod {
		a.assess(o)
	}
	return a.assess(o)
}

// TestClientsStayWhenQuorumReturns: the members that have returned complete their reads first.
func TestClientsStayWhenQuorumReturns(t *testing.T) {
	stopped := transport.Contact{Stopped: true}
	a := assessor{period: time.Second}
	a.settle(follower(time.Minute, stopped, stopped))

	for i, read := range []time.Duration{time.Minute, time.Minute, 0, 0, 0, 0, 0} {
		if v := a.assess(follower(read, waits(0), waits(0))); v.SendsClientsAway() {
			t.Errorf("check %d sends the clients away", i)
		}
	}
}

func TestClientsLeaveOnlyForBetterMember(t *testing.T) {
	const long = 4 * time.Second
	well := waits(0)
	slow := waits(2 * time.Second)
	silent := transport.Contact{}
	stopped := transport.Contact{Stopped: true}
	farFromThis := transport.Contact{Recent: true, Wait: long, RoundTrip: time.Second}
	farFromAll := farFromThis
	farFromAll.QuorumRoundTrip = time.Second

	for name, c := range map[string]struct {
		observation
		unhealthy, away bool
	}{
		"an election":               {follower(2*time.Second, silent, well), false, false},
		"others serve":              {follower(long, well, well), true, true},
		"cut from the leader":       {follower(long, silent, well), true, true},
		"cut from all":              {follower(long, silent, silent), true, true},
		"two of five are cut off":   {follower(long, silent, silent, silent, slow), true, true},
		"only the leader is fast":   {follower(long, well, slow), true, false},
		"only the leader serves":    {follower(time.Minute, well, waits(long)), true, true},
		"its own link is slow":      {follower(long, farFromThis, farFromThis), true, true},
		"all links are slow":        {follower(long, farFromAll, farFromAll), true, false},
		"all are slow":              {follower(long, slow, slow), true, false},
		"all are unhealthy":         {follower(time.Minute, waits(long), waits(long)), true, false},
		"the others have stopped":   {follower(long, stopped, stopped), true, false},
		"one is silent, one down":   {follower(long, silent, stopped), true, false},
		"another member has booted": {follower(long, stopped, waits(transport.MaxWait)), true, false},
		"the only member":           {follower(long), true, false},
	} {
		a := assessor{period: time.Second}
		v := a.settle(c.observation)
		if (v.Unhealthy != nil) != c.unhealthy || v.SendsClientsAway() != c.away {
			t.Errorf("%s: %+v, want unhealthy %v and clients sent away %v", name, v.Unhealthy, c.unhealthy, c.away)
		}
	}
}

// TestClosedLinkShowsNoBetterMember: the last reports of stuck peers are still recent, and have short round trips.
func TestClosedLinkShowsNoBetterMember(t *testing.T) {
	stuck := waits(4 * time.Second)
	o := follower(4*time.Second, stuck, stuck)
	for id := range o.peers {
		o.peers[id] = transport.PeerStatus{Contact: stuck}
	}

	a := assessor{period: time.Second}
	if a.settle(o).OthersServe {
		t.Error("others serve, although they wait as long")
	}
}

// inBursts returns the observation of a leader whose process runs once a second. Its reads still complete.
func inBursts(contacts ...transport.Contact) observation {
	o := follower(time.Second, contacts...)
	o.status.Leader = 1
	o.status.Role = raft.RoleLeader
	o.missedChecks = checksPerPeriod - 1
	for id, p := range o.peers {
		p.Connected = true
		o.peers[id] = p
	}
	return o
}

// TestStarvedMember: it sends its clients away at the third late check, unless the others are starved too.
func TestStarvedMember(t *testing.T) {
	waitsForLeader := waits(2 * time.Second)
	starved := transport.Contact{Recent: true, Wait: 3 * time.Second, QuorumRoundTrip: 3 * time.Second}
	unread := func(c transport.Contact) transport.Contact {
		c.Recent = false
		return c
	}

	for name, c := range map[string]struct {
		peer transport.Contact
		away bool
	}{
		"others serve":                   {waits(0), true},
		"others wait for this member":    {waitsForLeader, true},
		"their new reports are unread":   {unread(waits(0)), true},
		"all are starved":                {starved, false},
		"all are starved, and read late": {unread(starved), false},
	} {
		a := assessor{period: time.Second}
		o := inBursts(c.peer, c.peer)
		for range unhealthyPeriods - 1 {
			if v := a.assess(o); v.Unhealthy != nil {
				t.Errorf("%s: too early: %+v", name, v.Unhealthy)
			}
		}

		v := a.assess(o)
		if v.Unhealthy == nil || v.SendsClientsAway() != c.away || v.Starved != c.away || v.handsOver != c.away {
			t.Errorf("%s: %+v, starved: %v; want clients sent away: %v", name, v.Unhealthy, v.Starved, c.away)
		}
	}
}

// TestPausesAreNoStarvation: a member that runs between long pauses, or that has many short ones, keeps its clients.
func TestPausesAreNoStarvation(t *testing.T) {
	for name, missed := range map[string][]int{
		"long pauses":  {240, 0, 240, 0, 240, 0},
		"short pauses": slices.Repeat([]int{1}, 20),
	} {
		a := assessor{period: time.Second}
		o := follower(0, waits(0), waits(0))
		for i := range missed {
			o.missedChecks = missed[i]
			if v := a.assess(o); v.Unhealthy != nil {
				t.Errorf("%s: check %d: %+v", name, i, v.Unhealthy)
			}
		}
	}
}

// TestLeaderBehindBadLinkHandsOver: but not if its link is only full, or if no follower suffers from it.
func TestLeaderBehindBadLinkHandsOver(t *testing.T) {
	peer := func(roundTripMillis, toQuorumMillis int, wait time.Duration) transport.Contact {
		c := waits(wait)
		c.RoundTrip = time.Duration(roundTripMillis) * time.Millisecond
		c.QuorumRoundTrip = time.Duration(toQuorumMillis) * time.Millisecond
		return c
	}

	const long = 2 * time.Second
	for name, c := range map[string]struct {
		observation
		handsOver bool
	}{
		"its link loses packets":     {follower(0, peer(300, 20, long), peer(300, 20, 0)), true},
		"all links lose packets":     {follower(0, peer(300, 300, long), peer(300, 300, long)), false},
		"it is only far away":        {follower(0, peer(300, 20, 0), peer(300, 20, 0)), false},
		"a follower's disk is slow":  {follower(0, peer(10, 1, long), peer(10, 1, 0)), false},
		"a follower has just booted": {follower(0, peer(300, 20, transport.MaxWait), peer(300, 20, 0)), false},
		"the others are no quorum":   {follower(0, peer(300, 20, long), transport.Contact{}), false},
	} {
		c.status.Leader = 1
		c.status.Role = raft.RoleLeader
		a := assessor{period: time.Second}
		if got := a.assess(c.observation).handsOver; got != c.handsOver {
			t.Errorf("%s: hands over: %v", name, got)
		}
	}
}

func TestHandOversAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := newHandOverLimit(time.Second)
		var seconds []int
		for second := range 400 {
			if limit.allow() {
				seconds = append(seconds, second)
			}
			<-time.After(time.Second)
		}

		if len(seconds) != 5 || !slices.Equal(seconds[:4], []int{0, 2, 4, 6}) || seconds[4] < 300 {
			t.Errorf("transfers after %v s, want four at once and one after five minutes", seconds)
		}
	})
}

// TestStalledRenewals: their connection to the leader may hang while the reads of the member succeed.
func TestStalledRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReadiness(nil, nil, time.Second)
		a := assessor{period: time.Second}
		checkFor := func(seconds int, meanwhile func()) (v Verdict) {
			for range seconds * checksPerPeriod {
				meanwhile()
				<-time.After(time.Second / checksPerPeriod)
				o := follower(0, waits(0), waits(0))
				o.renewal = r.renewals.measure()
				v = a.assess(o)
			}
			return v
		}

		ended := r.BeginRenewal()
		busy := checkFor(10, func() {
			ended()
			ended = r.BeginRenewal()
		})
		if busy.Unhealthy != nil {
			t.Errorf("while renewals end: %+v", busy.Unhealthy)
		}

		v := checkFor(unhealthyPeriods, func() {})
		if !v.SendsClientsAway() || v.ReachesLeader || v.Unhealthy.Cause != admin.CauseNetwork {
			t.Errorf("while a renewal hangs: %+v, reaches its leader: %v", v.Unhealthy, v.ReachesLeader)
		}

		ended()
		if v := checkFor(recentPeriods, func() {}); v.Unhealthy != nil {
			t.Errorf("after its client has left: %+v", v.Unhealthy)
		}
	})
}

func TestSlowCommitCountsOnlyWithSlowReads(t *testing.T) {
	a := assessor{period: time.Second}
	o := follower(0, waits(0), waits(0))
	o.status.Last = 1
	for range 5 {
		if v := a.settle(o); v.Unhealthy != nil {
			t.Fatalf("while a large entry is on its way: %+v", v.Unhealthy)
		}
	}

	o.confirmation, o.read = time.Second, time.Second
	if a.assess(o).Unhealthy == nil {
		t.Error("healthy, although writes have stopped long ago, and now reads too")
	}
}

// TestOutdatedReportDoesNotRecallClients: they return once a read of the member itself has completed.
func TestOutdatedReportDoesNotRecallClients(t *testing.T) {
	silent, slow := transport.Contact{}, waits(time.Minute)
	a := assessor{period: time.Second}
	a.settle(follower(time.Minute, silent, silent))

	if v := a.settle(follower(time.Minute, slow, slow)); !v.SendsClientsAway() || v.OthersServe {
		t.Errorf("while it is stuck: %+v, others serve: %v", v.Unhealthy, v.OthersServe)
	}
	if v := a.assess(follower(0, slow, slow)); v.SendsClientsAway() {
		t.Error("sends its clients to members that are as slow")
	}
}

func TestCauses(t *testing.T) {
	for want, change := range map[admin.Cause]func(*observation){
		admin.CauseLagging:  func(*observation) {},
		admin.CauseDisk:     func(o *observation) { o.logWrite, o.read = o.read, 0 },
		admin.CauseNetwork:  func(o *observation) { o.confirmation = o.read },
		admin.CauseNoLeader: func(o *observation) { o.status.Leader = 0 },
		admin.CauseStore:    func(o *observation) { o.status.Rebuilding = true },
		admin.CauseStarting: func(o *observation) { o.caughtUp, o.read = false, 0 },
	} {
		o := follower(3*time.Second, waits(0), waits(0))
		change(&o)

		a := assessor{period: time.Second}
		v := a.assess(o)
		cutOff := want == admin.CauseNetwork || want == admin.CauseNoLeader
		if v.Unhealthy == nil || v.Unhealthy.Cause != want || v.ReachesLeader == cutOff {
			t.Errorf("%+v, reaches its leader: %v; want the cause %s", v.Unhealthy, v.ReachesLeader, want)
		}
	}
}

// TestVerdictDoesNotFlap: reads take between 2 and 4 s for a while, and then are fast again.
func TestVerdictDoesNotFlap(t *testing.T) {
	for _, others := range []time.Duration{0, 2 * time.Second} {
		a := assessor{period: time.Second}
		check := func(read time.Duration) Verdict { return a.assess(follower(read, waits(others), waits(others))) }
		a.settle(follower(3*time.Second, waits(others), waits(others)))

		for _, seconds := range []int{4, 2, 2, 3, 2} {
			for i := range seconds*checksPerPeriod + 1 {
				v := check(time.Duration(i) * time.Second / checksPerPeriod)
				if v.Unhealthy == nil || v.SendsClientsAway() != (others == 0) || v.readsFail {
					t.Fatalf("others wait %v: %+v, reads fail: %v", others, v.Unhealthy, v.readsFail)
				}
			}
		}

		for range recentPeriods * checksPerPeriod {
			check(0)
		}
		if a.last.Unhealthy != nil {
			t.Errorf("others wait %v: still %+v", others, a.last.Unhealthy)
		}
	}
}

// TestHealthyWithFirstRead: however long a member has waited for it.
func TestHealthyWithFirstRead(t *testing.T) {
	a := assessor{period: time.Second}
	o := follower(time.Minute, waits(0), waits(0))
	o.caughtUp = false
	a.assess(o)

	if v := a.assess(follower(0, waits(0), waits(0))); v.Unhealthy != nil {
		t.Errorf("%+v", v.Unhealthy)
	}
}

func TestDelayIsRoundTripToNearestQuorum(t *testing.T) {
	at := func(d time.Duration) transport.Contact { return transport.Contact{Recent: true, RoundTrip: d} }
	down := transport.Contact{}
	for want, o := range map[time.Duration]observation{
		0:               follower(0),
		1:               follower(0, at(200), at(1)),
		200:             follower(0, at(200), down),
		20:              follower(0, at(40), at(10), at(30), at(20)),
		3 * time.Second: follower(time.Minute, at(1), at(1)),
	} {
		a := assessor{period: time.Second}
		a.settle(o)
		if got := a.delay(o); got != want {
			t.Errorf("the delay is %v, want %v", got, want)
		}
	}
}

func TestSuspensionCountsAsOnePeriod(t *testing.T) {
	p := probe{period: time.Second}
	p.began.Store(new(time.Now().Add(-time.Minute)))
	if got := p.measure(); got != time.Second {
		t.Errorf("the wait is %v", got)
	}
}
