package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/quorum"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/command"
)

// This file turns periodic measurements into a health verdict. A member continuously probes itself in two ways. A probe
// "read" is a linearizable read, which needs an answer from the leader and then a store that has caught up. A
// "confirmation" needs only the leader's answer. The central measurement is the member's "wait": the age of its oldest
// unfinished probe read or log write.
//
// A member whose wait is too long is unhealthy. That alone does not affect its clients. If other voters report much
// shorter waits, two further stages follow. First the member becomes unready, so that it gets no new clients. Later it
// "sends its clients away", which makes its existing clients fail over to those voters.

// These durations are in periods. A period is the election timeout, but at least one second.
const (
	checksPerPeriod = 4
	// unhealthyPeriods is the wait at which a member becomes unhealthy. It exceeds an election, which takes up to two
	// periods.
	unhealthyPeriods = 3
	// recentPeriods is how long the wait must stay short before an unhealthy member is healthy again. It is also how
	// long the leader may take to answer before it counts as unreachable.
	recentPeriods = 2
	// unreadyPeriods is how long an unhealthy member is merely unready before it sends its clients away. This rides out
	// a fault of five periods, with two periods to spare for reconnecting or an election. It also gives a Service time
	// to drop the member, so that the clients are not routed back to it.
	unreadyPeriods = 4
)

// closerFactor distinguishes a fast link from a slow link: a peer's link counts as fast if its round trip to a quorum
// is below a period divided by closerFactor. A large margin is needed. For example, with round trips of 1.1 s here and
// 0.9 s at a peer, both links are slow, and clients would gain nothing by moving.
const closerFactor = 10

// Verdict is the result of one health check. It is immutable.
type Verdict struct {
	// Unhealthy is nil if the member is healthy.
	Unhealthy *admin.Unhealthy
	// OthersServe is true if the member is sending its clients away, and other voters report much shorter waits.
	OthersServe bool
	// ReachesLeader is true if a leader answers this member in time, which is all that lease renewals need. It stays
	// true during a leadership transfer. It is false on a leader for which OthersServe is true.
	ReachesLeader bool
	// RenewElsewhere is true if clients should renew their leases at another member: no leader answers this member in
	// time, and other members do better or might do better.
	RenewElsewhere bool

	unready  string        // why the member should get no new clients; "" if it is ready
	expected time.Duration // the expected wait for a new request, which is reported to the peers
}

// SendsClientsAway reports whether the member's clients should fail over to another member.
func (v *Verdict) SendsClientsAway() bool { return v.Unhealthy != nil && v.Unhealthy.SendsClientsAway }

// observation holds the measurements for one health check.
type observation struct {
	status   *runner.Status
	peers    map[raft.MemberID]transport.PeerStatus
	alarms   []command.Alarm
	caughtUp bool // whether a read has completed since the member started
	diskFull bool // this member's disk only; status.Space covers the whole cluster

	quotaReached bool // this member's quota only

	// The ages of the unfinished probes and log write, or 0 if there is none.
	confirmation time.Duration // a probe that needs only an answer from the leader
	read         time.Duration
	logWrite     time.Duration

	lastRead time.Duration // duration of the last completed read
	elapsed  time.Duration // time since the previous check
}

func (o observation) voters() (v quorum.Joint[raft.MemberID]) {
	v.Incoming, v.Outgoing = o.status.Membership.Voters()
	return v
}

// incompatibility returns the text of a transport.VersionError for a peer with an incompatible version, or "" if there
// is none.
func (o observation) incompatibility() string {
	for _, x := range o.status.Membership.Members {
		if p := o.peers[x.ID]; p.Incompatible {
			return p.Failure
		}
	}
	return ""
}

// obstacles returns a message suffix that lists the voters to which this member cannot connect, with the reasons. An
// example is ", and it cannot connect to b, c (DNS lookups fail)". It returns "" if no dial has failed.
func (o observation) obstacles() string {
	names := map[transport.Obstacle][]string{}
	for _, x := range o.status.Membership.Members {
		if obstacle := o.peers[x.ID].Obstacle; obstacle != transport.ObstacleNone && o.voters().Has(x.ID) {
			names[obstacle] = append(names[obstacle], x.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}

	var groups []string
	for _, obstacle := range slices.Sorted(maps.Keys(names)) {
		groups = append(groups, fmt.Sprintf("%s (%v)", strings.Join(names[obstacle], ", "), obstacle))
	}
	return ", and it cannot connect to " + strings.Join(groups, " or to ")
}

// assessor turns a series of observations into verdicts. It keeps state between checks, so that the verdict does not
// flap.
type assessor struct {
	period time.Duration

	fastFor     time.Duration // how long the wait has been below one period
	caughtUp    bool          // from the previous observation
	commit      raft.Index    // from the previous observation
	uncommitted time.Duration // how long the entry after commit has been waiting to be committed
	// outperformed is how long other members have been serving better while this one is slow; see decideOnClients.
	outperformed time.Duration
	last         Verdict
}

// limit returns the wait at which a member becomes unhealthy.
func (a *assessor) limit() time.Duration { return unhealthyPeriods * a.period }

// timeout returns the wait by which a client's request has timed out. config.Config.RequestTimeout never exceeds it.
func (a *assessor) timeout() time.Duration { return (unhealthyPeriods + unreadyPeriods) * a.period }

// recordWait updates the assessor's timers, and returns the member's current wait.
func (a *assessor) recordWait(o observation) time.Duration {
	s := o.status
	a.uncommitted += a.period / checksPerPeriod
	if s.Commit != a.commit || s.Commit == s.Last {
		a.commit = s.Commit
		a.uncommitted = 0
	}

	// A slow commit alone may just be a large entry, so it counts only if reads have stalled too. It then shows when
	// the fault really began. For example, behind a link that drops only large packets, a leader's writes fail seconds
	// before its reads do.
	wait := max(o.read, o.logWrite)
	if o.confirmation >= a.period {
		wait = max(wait, a.uncommitted)
	}

	a.fastFor += a.period / checksPerPeriod
	if wait >= a.period {
		a.fastFor = 0
	}
	return wait
}

// assess returns the verdict for the next observation. It must be called checksPerPeriod times per period.
func (a *assessor) assess(o observation) Verdict {
	wait := a.recordWait(o)
	v := Verdict{
		ReachesLeader: o.confirmation < a.period*recentPeriods,
		expected:      max(wait, o.lastRead),
	}

	// Renewals should move to peers whose wait is less than half of this member's pending confirmation, and short
	// enough to count as reaching the leader. This is looser than the threshold of one period in decideOnClients. If
	// all links are slow, no follower has a wait below one period, but a follower that reaches the leader in time can
	// still save a lease.
	muchShorter := min(o.confirmation/2, a.period*recentPeriods)
	v.RenewElsewhere = !v.ReachesLeader && (a.othersAreBetter(o, muchShorter) || a.silentPeersAreQuorum(o))

	if !o.caughtUp {
		v.expected = transport.MaxWait // the wait may be short only because the member has just started
	}

	// An unhealthy member keeps its last diagnosis until its wait has been short for recentPeriods. That does not apply
	// to a member that was merely starting, because the wait for the first read says nothing about later reads.
	recovering := a.caughtUp && a.last.Unhealthy != nil && a.fastFor < recentPeriods*a.period
	switch {
	case wait >= a.limit() || o.status.IsDiverged() || o.status.Rebuilding:
		v.Unhealthy = new(diagnose(o))
	case !o.caughtUp:
		v.Unhealthy = new(starting())
	case recovering:
		v.Unhealthy = new(*a.last.Unhealthy)
	}

	if v.Unhealthy == nil {
		a.outperformed = 0
	} else {
		a.decideOnClients(&v, o, wait)
	}

	// A leader's own confirmations say little about how it serves clients. For example, with 5 % of a CPU core they
	// succeed while renewals fail.
	if v.OthersServe && o.status.Leads() {
		v.ReachesLeader = false
	}

	a.caughtUp = o.caughtUp
	a.last = v
	return v
}

// decideOnClients decides whether an unhealthy member with the given wait is ready, and whether it sends its clients
// away. It sets v.unready, v.OthersServe and v.Unhealthy.SendsClientsAway.
//
// For example, with a period of 1 s, a stalled disk and healthy peers:
//
//	wait   timer   result
//	3 s    starts  the member is unready, so it gets no new clients
//	7 s    4 s     the grace time (unreadyPeriods) is over, and the member sends its clients away
//
// Sending clients away fails their running requests, so it is worthwhile only if the fault lasts and other members do
// better. The timer, a.outperformed, measures how long that has been the case. Both results last until the timer is
// back at 0. In each check, the first matching row applies:
//
//	situation                                           the timer
//	not a voter, or the fault has not begun or is over  is reset
//	other members serve better, or might                counts up, at most to the grace time
//	there is no leader, so no member can serve          is reset
//	this member's wait is below the limit again         counts down
//	this member is stuck, and no peer looks better      pauses
func (a *assessor) decideOnClients(v *Verdict, o observation, wait time.Duration) {
	isVoter := o.voters().Has(o.status.Self)
	// Either the peers report short waits, or a quorum of them is out of contact and might be serving without us.
	othersServe := a.othersAreBetter(o, a.period)
	othersMayServe := o.caughtUp && wait >= a.limit() && a.silentPeersAreQuorum(o)

	// One fast read ends a fault and resets the timer, so that short faults do not add up. The exception is that other
	// members have already taken over the clients. This member then does not take them back until it is healthy.
	stillSlow := v.expected >= a.period || a.last.OthersServe

	// Start counting only when the wait reaches the limit. A member that is still recovering from one stall then gets
	// the full grace time for the next stall.
	reachedLimit := wait >= a.limit() || a.outperformed > 0

	// A long gap between checks counts as only one period, because a process that was suspended can serve again.
	step := min(o.elapsed, a.period)
	graceIsOver := a.outperformed == unreadyPeriods*a.period
	switch {
	case !isVoter || !reachedLimit || !stillSlow:
		a.outperformed = 0
	case othersServe || othersMayServe:
		a.outperformed = min(a.outperformed+step, unreadyPeriods*a.period)
	case o.status.Leader == 0:
		a.outperformed = 0 // the peers are reachable, and are waiting for the same election
	case wait < a.limit():
		// Count down only if this member is making progress. While it is stuck, the count just pauses, because the
		// peers' reports may be stale on a bad link.
		a.outperformed = max(a.outperformed-step, 0)
	}

	// graceIsOver was computed before the timer moved, so sending clients away starts one check after the timer is
	// full. Once started, it continues for as long as the timer runs.
	startsSendingAway := graceIsOver && wait >= a.limit()
	v.Unhealthy.SendsClientsAway = a.outperformed > 0 && (startsSendingAway || a.last.SendsClientsAway())
	v.OthersServe = v.Unhealthy.SendsClientsAway && othersServe
	// A member whose reads outlast a client's timeout is unready even if no other member does better.
	if a.outperformed > 0 || o.read >= a.timeout() {
		v.unready = v.Unhealthy.Message
	}
}

// othersAreBetter reports whether most of the other voters that are in contact have a wait below threshold, or a much
// faster link. A single better voter is not enough, because it would get all the clients. For example, on slow links
// the leader always waits less than its followers, and some member is always the first to finish a large deletion.
func (a *assessor) othersAreBetter(o observation, threshold time.Duration) bool {
	// While the leader's own link is slow, all members have the same wait, so use the round-trip times to find out
	// whose link is slow. Ignore disconnected peers: each end of a broken link would compare its own bad state with the
	// other end's last report from before the break.
	distance := a.quorumRoundTrip(o)
	muchCloser := func(p transport.PeerStatus) bool {
		return p.Connected && distance >= a.period && p.Contact.QuorumRoundTrip < a.period/closerFactor
	}

	better, others := 0, 0
	for id, p := range o.peers {
		switch {
		// Learners, and peers without a recent report, count for neither side.
		case !o.voters().Has(id) || !a.inContact(o, p):
		case p.Contact.Wait < threshold || muchCloser(p):
			better++
		default:
			others++
		}
	}
	return better > others
}

// inContact reports whether the peer's last report is recent enough to use. After this process was paused, an old
// report from a connected peer counts too, because newer reports may simply not have been read yet.
func (a *assessor) inContact(o observation, p transport.PeerStatus) bool {
	missedCheck := o.elapsed >= 2*a.period/checksPerPeriod
	return p.Contact.Recent || (missedCheck && p.Connected)
}

// silentPeersAreQuorum reports whether the peers whose state is unknown form a quorum, and so might be serving clients
// without this member.
func (a *assessor) silentPeersAreQuorum(o observation) bool {
	silent := map[raft.MemberID]bool{}
	for id, p := range o.peers {
		silent[id] = !a.inContact(o, p) && !p.Contact.Stopped
	}
	return quorum.Vote(o.voters(), silent) == quorum.Won
}

// delay returns the value for raft.Core.ReportDelay, which Raft uses to choose the best leader. It is the round-trip
// time to the nearest quorum, or the limit if this member is so slow that others serve its clients. The member's wait
// would be the wrong measure: a follower may be waiting because the leader's disk is frozen, and must still look better
// than that leader.
func (a *assessor) delay(o observation) time.Duration {
	if a.last.OthersServe {
		return a.limit()
	}

	// A follower that has just started has not measured its round trips yet. It would look closer to its peers than the
	// leader, and be given the leadership.
	for _, p := range o.peers {
		if p.Connected && p.Contact.AwaitsPong && !o.status.Leads() {
			return a.limit()
		}
	}

	// A follower that cannot receive a quorum's votes must not be given the leadership either. This is common for a few
	// seconds after a Pod's restart, until the other members have learned its new address from DNS.
	if !o.status.Leads() && !o.hearsQuorum() {
		return a.limit()
	}
	return a.quorumRoundTrip(o)
}

// hearsQuorum reports whether the members that can send messages to this member, together with itself, form a quorum.
func (o observation) hearsQuorum() bool {
	heard := map[raft.MemberID]bool{o.status.Self: true}
	for id, p := range o.peers {
		heard[id] = p.Inbound
	}
	return quorum.Vote(o.voters(), heard) == quorum.Won
}

// quorumRoundTrip returns this member's round-trip time to the nearest quorum, or the limit if it is not connected to a
// quorum. It returns 0 if this member is not a voter.
func (a *assessor) quorumRoundTrip(o observation) time.Duration {
	if !o.voters().Has(o.status.Self) {
		return 0
	}

	// quorum.Reached returns the largest value that a quorum has reached. We need the smallest time, so negate the
	// times.
	return -quorum.Reached(o.voters(), func(id raft.MemberID) time.Duration {
		if id != o.status.Self && !o.peers[id].Connected {
			return -a.limit()
		}
		return -o.peers[id].Contact.RoundTrip
	})
}

func starting() admin.Unhealthy {
	return unhealthyBecause(admin.CauseStarting, "it has not applied all entries that were committed before it started")
}

// diagnose returns the cause of a member's bad health, which is the earliest stage at which its requests are stuck.
func diagnose(o observation) admin.Unhealthy {
	s := o.status
	// A read first needs an answer from the leader, and then the store must catch up. A stage gets the blame if it has
	// been stuck for more than half as long as the read.
	awaitsLeaderAnswer := o.confirmation > o.read/2
	switch {
	case s.IsDiverged():
		return unhealthyBecause(admin.CauseStore, "its state differs from the majority's")
	case s.Rebuilding:
		return unhealthyBecause(admin.CauseStore, "its store is being rebuilt from a peer's snapshot")
	case o.logWrite > o.read/2 && o.diskFull: // not CauseDiskFull, because this member acknowledges nothing
		return unhealthyBecause(admin.CauseDisk,
			"its disk is full, and does not complete the writes to the log in time")
	case o.logWrite > o.read/2:
		return unhealthyBecause(admin.CauseDisk, "its disk does not complete the writes to the log in time")
	case s.Leader == 0 && o.incompatibility() != "":
		return unhealthyBecause(admin.CauseNoLeader, o.incompatibility())
	case s.Leader == 0:
		return unhealthyBecause(admin.CauseNoLeader, "no leader is known"+o.obstacles())
	case awaitsLeaderAnswer && s.Leads():
		return unhealthyBecause(admin.CauseNetwork, "it is the leader, but no quorum answers in time"+o.obstacles())
	case awaitsLeaderAnswer:
		return unhealthyBecause(admin.CauseNetwork,
			fmt.Sprintf("the leader %s does not answer it in time%s", s.Name(s.Leader), o.obstacles()))
	case o.diskFull:
		return unhealthyBecause(admin.CauseDiskFull, "its disk is full, so it cannot store the committed entries")
	case s.Lost > 0:
		return unhealthyBecause(admin.CauseLagging, "its store waits for lost entries of the log")
	case s.Applier.Busy > 0 || s.Applied < min(s.Commit, s.Durable):
		return unhealthyBecause(admin.CauseLagging, "its store does not apply the committed entries in time")
	}
	return unhealthyBecause(admin.CauseLagging, "it does not receive the committed entries in time")
}

func unhealthyBecause(cause admin.Cause, message string) admin.Unhealthy {
	return admin.Unhealthy{Cause: cause, Message: message}
}
