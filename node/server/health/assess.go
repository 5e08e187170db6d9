package health

import (
	"fmt"
	"slices"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/quorum"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/transport"
	"raftsman.dev/node/store/command"
)

// Times in periods. A period is the election timeout, and at least a second.
const (
	checksPerPeriod = 4
	// unhealthyPeriods is the wait at which a member becomes unhealthy. An election takes up to two periods.
	unhealthyPeriods = 3
	// recentPeriods is for how long a wait counts after it has ended.
	recentPeriods = 2
	// leaderlessPeriods is for how long a member stays ready without a leader, so that even a second election does not
	// remove all members from the Service.
	leaderlessPeriods = 5
)

// starvedChecks is how many checks in a row a process must miss before it counts as starved of CPU time.
const starvedChecks = 2

// Verdict is the result of one check of a member's health. It is immutable.
type Verdict struct {
	// Unhealthy is nil if the member is healthy.
	Unhealthy *admin.Unhealthy
	// OthersServe says that the member is unhealthy, and that other voters report much shorter waits.
	OthersServe bool
	// Starved says that others serve, and that this member gets too little CPU time to accept connections or to lead.
	Starved bool
	// ReachesLeader says that a leader answers this member in time. That is all that renewals of leases need.
	ReachesLeader bool

	readsFail bool          // linearizable reads do not complete before they time out
	handsOver bool          // the member leads, and should transfer its leadership now
	wait      time.Duration // the longest one of the last recentPeriods
	expected  time.Duration // how long a new request would probably wait; peers receive this
}

// SendsClientsAway reports whether the member's clients should use another member.
func (v *Verdict) SendsClientsAway() bool { return v.Unhealthy != nil && v.Unhealthy.SendsClientsAway }

// observation is the input of one check.
type observation struct {
	status   *runner.Status
	peers    map[raft.MemberID]transport.PeerStatus
	alarms   []command.Alarm
	caughtUp bool // a read has completed since the start

	// The ages of unfinished work; 0 if there is none.
	confirmation time.Duration // the part of a read that only needs the leader
	read         time.Duration
	logWrite     time.Duration
	renewal      time.Duration // of clients' leases; a follower forwards them over a connection of their own

	lastRead     time.Duration // how long the last completed read took
	missedChecks int           // since the last one, because the process has not run
}

func (o observation) voters() (v quorum.Joint[raft.MemberID]) {
	v.Incoming, v.Outgoing = o.status.Membership.Voters()
	return v
}

// isLate reports whether the process was not running for most of the time since the last check.
func (o observation) isLate() bool { return o.missedChecks >= starvedChecks }

// inContact reports whether the last report of a peer counts. After a pause of this process, newer ones may be unread.
func (o observation) inContact(p transport.PeerStatus) bool {
	return p.Contact.Recent || (o.isLate() && p.Connected)
}

// incompatibility returns the transport.VersionError of a peer, or "".
func (o observation) incompatibility() string {
	for _, x := range o.status.Membership.Members {
		if p := o.peers[x.ID]; p.Incompatible {
			return p.Failure
		}
	}
	return ""
}

// window holds the values of the checks in the last recentPeriods.
type window []time.Duration

func (w *window) add(value time.Duration) {
	if len(*w) == recentPeriods*checksPerPeriod {
		*w = slices.Delete(*w, 0, 1)
	}
	*w = append(*w, value)
}

// assessor turns a series of observations into verdicts.
type assessor struct {
	period time.Duration

	waits        window
	logWrites    window
	caughtUp     bool          // in the last observation
	commit       raft.Index    // in the last observation
	uncommitted  time.Duration // for how long the entry after commit has been waiting
	starved      time.Duration // for how long every check has been late
	behindChecks int           // how many in a row have found others better off, with the missed ones
	last         Verdict
}

// limit returns the wait at which a member becomes unhealthy.
func (a *assessor) limit() time.Duration { return unhealthyPeriods * a.period }

// timeout returns the wait at which the request of a client fails.
func (a *assessor) timeout() time.Duration { return requestTimeout + 2*a.period }

// recordStarvation measures for how long the process has run only in short bursts, as under a very low CPU limit.
//
// The member's own reads do not show this in time. With one burst a second they take one or two seconds. The puts of
// clients need more bursts, and their work piles up until the member is too slow to send them away.
func (a *assessor) recordStarvation(o observation) {
	switch {
	case !o.isLate():
		a.starved = 0
	case a.starved == 0:
		a.starved = a.period // however long the pause was: a process that was suspended once can serve again
	default:
		a.starved += time.Duration(1+o.missedChecks) * a.period / checksPerPeriod
	}
}

// recordWait returns the present wait of the member's requests, and adds it to the recent ones. Among those, starvation
// counts as a wait.
func (a *assessor) recordWait(o observation) time.Duration {
	s := o.status
	a.uncommitted += a.period / checksPerPeriod
	if s.Commit != a.commit || s.Commit == s.Last {
		a.commit = s.Commit
		a.uncommitted = 0
	}

	// A slow commit alone may be due to a large entry. If reads stop too, it shows when the fault began: behind a link
	// that drops only large packets, a leader's writes fail seconds before its reads.
	wait := max(o.read, o.logWrite, o.renewal)
	if o.confirmation >= a.period {
		wait = max(wait, a.uncommitted)
	}

	a.waits.add(max(wait, a.starved))
	a.logWrites.add(o.logWrite)
	return wait
}

// assess returns the verdict for the next observation. There are checksPerPeriod of them in a period.
func (a *assessor) assess(o observation) Verdict {
	a.recordStarvation(o)
	wait := a.recordWait(o)
	leaderless := o.status.Leader == 0
	v := Verdict{
		ReachesLeader: !leaderless && max(o.confirmation, o.renewal) < a.period*recentPeriods,
		readsFail:     o.read >= a.timeout() || (leaderless && o.read >= leaderlessPeriods*a.period),
		wait:          slices.Max(a.waits),
		expected:      max(wait, a.starved, o.lastRead, slices.Max(a.logWrites)),
	}

	if !o.caughtUp {
		v.expected = transport.MaxWait // its wait may be short only because it has just begun
	}

	// The wait for the first read says nothing about the next ones, so a member that has started need not recover.
	recovering := a.caughtUp && a.last.Unhealthy != nil && v.wait >= a.period
	switch {
	case max(wait, a.starved) >= a.limit() || o.status.IsDiverged() || o.status.Rebuilding:
		v.Unhealthy = new(a.diagnose(o))
	case !o.caughtUp:
		v.Unhealthy = new(starting())
	case recovering:
		v.Unhealthy = new(*a.last.Unhealthy)
	}

	a.behindChecks += min(1+o.missedChecks, checksPerPeriod)
	if !a.othersAreBetter(o, v.wait) {
		a.behindChecks = 0
	}

	if v.Unhealthy != nil {
		a.decideOnClients(&v, o, wait)
	}

	v.handsOver = o.status.Leads() && (v.Starved || a.followersWaitForLink(o))

	a.caughtUp = o.caughtUp
	a.last = v
	return v
}

// decideOnClients decides whether an unhealthy member with this present wait sends its clients away.
func (a *assessor) decideOnClients(v *Verdict, o observation, wait time.Duration) {
	v.Unhealthy.SendsClientsAway = false
	if v.Unhealthy.Cause == admin.CauseStarting || !o.voters().Has(o.status.Self) {
		return
	}

	// When a fault of the whole cluster ends, some member is the first to recover. So the others must have been better
	// off for a while, and this member must still be slow.
	stillSlow := v.expected >= a.period || a.last.OthersServe
	v.OthersServe = stillSlow && a.behindChecks > checksPerPeriod
	v.Starved = v.OthersServe && a.starved >= a.limit()

	// Over a bad link the reports of peers come and go, and are outdated. They do not call the clients back to a member
	// that is still stuck.
	othersMayServe := a.last.SendsClientsAway() || (o.caughtUp && silentPeersAreQuorum(o))
	v.Unhealthy.SendsClientsAway = v.OthersServe || (wait >= a.limit() && othersMayServe)
}

// othersAreBetter reports whether most voters in contact are healthy, and clearly better off than a member with this
// wait. One is not enough while this member's requests still succeed: on slow links a leader always waits less than its
// followers, and it would get all clients.
func (a *assessor) othersAreBetter(o observation, wait time.Duration) bool {
	bound := min(wait/3, a.limit()/2)
	if a.last.OthersServe {
		bound = min(wait/2, a.limit()) // so that the result does not change back and forth at the bound
	}

	// While the leader's own link is slow, all members wait alike. The round trips show whose link it is. A closed
	// link shows nothing: each end would compare its own loss with the other's last report from before it.
	distance := a.quorumRoundTrip(o)
	muchCloser := func(p transport.PeerStatus) bool {
		return p.Connected && distance >= a.period && p.Contact.QuorumRoundTrip < a.period/10
	}

	better, others := 0, 0
	for id, p := range o.peers {
		switch {
		case !o.voters().Has(id) || !o.inContact(p):
		case p.Contact.Wait < bound || muchCloser(p):
			better++
		default:
			others++
		}
	}
	return better > others || (better > 0 && wait >= a.timeout())
}

// followersWaitForLink reports whether a follower waits long for this leader, while a quorum of the others is much
// closer to each other than to it.
//
// Pings show whose link is bad, but not how bad. With 30 % packet loss they take 0.3 s, while entries wait for seconds
// behind the retransmissions of TCP. On a link that is only full, all pings take equally long.
func (a *assessor) followersWaitForLink(o observation) bool {
	distance := a.quorumRoundTrip(o)
	closer := map[raft.MemberID]bool{}
	waits := false
	for id, p := range o.peers {
		if o.voters().Has(id) && o.inContact(p) && 3*p.Contact.QuorumRoundTrip < distance {
			closer[id] = true
			waits = waits || (p.Contact.Wait >= a.limit()/2 && p.Contact.Wait != transport.MaxWait)
		}
	}
	return waits && distance >= a.period/5 && quorum.Vote(o.voters(), closer) == quorum.Won
}

// silentPeersAreQuorum reports whether the members of which nothing is known could serve clients by themselves.
func silentPeersAreQuorum(o observation) bool {
	silent := map[raft.MemberID]bool{}
	for id, p := range o.peers {
		silent[id] = !o.inContact(p) && !p.Contact.Stopped
	}
	return quorum.Vote(o.voters(), silent) == quorum.Won
}

// delay returns the value for raft.Core.ReportDelay: the round trip to the nearest quorum or, if this member is so
// slow that others serve its clients, the limit. Its wait would be wrong there: a follower may wait because the
// leader's disk is frozen, and must still look better than that leader.
func (a *assessor) delay(o observation) time.Duration {
	if a.last.OthersServe {
		return a.limit()
	}
	return a.quorumRoundTrip(o)
}

// quorumRoundTrip returns the round trip from a voter to the nearest quorum, or the limit if it is connected to none.
// It is at least the time for which the member has been starved, so that peers can tell which of them is slow.
func (a *assessor) quorumRoundTrip(o observation) time.Duration {
	if !o.voters().Has(o.status.Self) {
		return 0
	}

	// Reached returns the greatest value that a quorum has, so the times are negated.
	roundTrip := -quorum.Reached(o.voters(), func(id raft.MemberID) time.Duration {
		if id != o.status.Self && !o.peers[id].Connected {
			return -a.limit()
		}
		return -o.peers[id].Contact.RoundTrip
	})
	return max(roundTrip, min(a.starved, a.limit()))
}

func starting() admin.Unhealthy {
	return because(admin.CauseStarting, "it has not applied all entries that were committed before it started")
}

// diagnose names the first step at which the requests of an unhealthy member wait.
func (a *assessor) diagnose(o observation) admin.Unhealthy {
	s := o.status
	awaitsAnswer := max(o.confirmation, o.renewal) > o.read/2
	switch {
	case s.IsDiverged():
		return because(admin.CauseStore, "its state differs from the majority's")
	case s.Rebuilding:
		return because(admin.CauseStore, "its store is being rebuilt from a peer's snapshot")
	case a.starved >= a.limit():
		return because(admin.CauseLagging, "its process gets too little CPU time")
	case o.logWrite > max(o.read, o.renewal)/2:
		return because(admin.CauseDisk, "its disk does not complete the writes to the log in time")
	case s.Leader == 0 && o.incompatibility() != "":
		return because(admin.CauseNoLeader, o.incompatibility())
	case s.Leader == 0:
		return because(admin.CauseNoLeader, "no leader is known")
	case awaitsAnswer && s.Leads():
		return because(admin.CauseNetwork, "it leads, but no quorum answers in time")
	case awaitsAnswer:
		return because(admin.CauseNetwork, fmt.Sprintf("the leader %s does not answer it in time", s.Name(s.Leader)))
	case s.Lost > 0:
		return because(admin.CauseLagging, "its store waits for lost entries of the log")
	case s.Applier.Busy > 0 || s.Applied < min(s.Commit, s.Durable):
		return because(admin.CauseLagging, "its store does not apply the committed entries in time")
	}
	return because(admin.CauseLagging, "it does not receive the committed entries in time")
}

func because(cause admin.Cause, message string) admin.Unhealthy {
	return admin.Unhealthy{Cause: cause, Message: message}
}
