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

// Times in periods. A period is the election timeout, and at least a second.
const (
	checksPerPeriod = 4
	// unhealthyPeriods is the wait at which a member becomes unhealthy. An election takes up to two periods.
	unhealthyPeriods = 3
	// recentPeriods is for how long a wait counts after it has ended.
	recentPeriods = 2
	// unreadyPeriods is for how long an unhealthy member is only unready before it sends its clients away. A fault of
	// five periods ends in that time, with two to spare for new connections or an election. It is also enough for a
	// Service to drop the member, so that the clients do not come back.
	unreadyPeriods = 4
)

// closerFactor separates a fast link from a slow link. With round trips to a quorum of 1.1 s here and 0.9 s at a peer,
// both links are slow, and clients would gain nothing there. So the peer must be an order of magnitude below a period.
const closerFactor = 10

// Verdict is the result of one check of a member's health. It is immutable.
type Verdict struct {
	// Unhealthy is nil if the member is healthy.
	Unhealthy *admin.Unhealthy
	// OthersServe says that the member sends its clients away, and that other voters report much shorter waits.
	OthersServe bool
	// ReachesLeader says that a leader answers in time, also across a transfer. Renewals of leases need no more.
	// It is false on a leader whose clients other members serve.
	ReachesLeader bool
	// RenewElsewhere says that no leader answers in time, and that other members do better or may do so.
	RenewElsewhere bool

	unready  string        // why the member should get no new clients, or ""
	expected time.Duration // how long a new request would probably wait; peers receive this
}

// SendsClientsAway reports whether the member's clients should use another member.
func (v *Verdict) SendsClientsAway() bool { return v.Unhealthy != nil && v.Unhealthy.SendsClientsAway }

// observation is the input of one check.
type observation struct {
	status   *runner.Status
	peers    map[raft.MemberID]transport.PeerStatus
	alarms   []command.Alarm
	caughtUp bool // a read has completed since the start
	diskFull bool // this member's own; status.Space is the cluster's

	// The ages of unfinished work; 0 if there is none.
	confirmation time.Duration // the part of a read that only needs the leader
	read         time.Duration
	logWrite     time.Duration

	lastRead time.Duration // how long the last completed read took
	elapsed  time.Duration // since the last check
}

func (o observation) voters() (v quorum.Joint[raft.MemberID]) {
	v.Incoming, v.Outgoing = o.status.Membership.Voters()
	return v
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

// obstacles returns the end of a message that says to which voters this member cannot connect, and why, such as
// ", and it cannot connect to b, c (DNS lookups fail)". It returns "" if no dial has failed.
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

// assessor turns a series of observations into verdicts.
type assessor struct {
	period time.Duration

	promptFor   time.Duration // for how long the wait has been below a period
	caughtUp    bool          // in the last observation
	commit      raft.Index    // in the last observation
	uncommitted time.Duration // for how long the entry after commit has been waiting
	behind      time.Duration // for how long others have been better off, up to unreadyPeriods
	last        Verdict
}

// limit returns the wait at which a member becomes unhealthy.
func (a *assessor) limit() time.Duration { return unhealthyPeriods * a.period }

// timeout returns the wait at which the request of a client has failed: config.Config.RequestTimeout is no longer.
func (a *assessor) timeout() time.Duration { return (unhealthyPeriods + unreadyPeriods) * a.period }

// recordWait returns the present wait of the member's requests.
func (a *assessor) recordWait(o observation) time.Duration {
	s := o.status
	a.uncommitted += a.period / checksPerPeriod
	if s.Commit != a.commit || s.Commit == s.Last {
		a.commit = s.Commit
		a.uncommitted = 0
	}

	// A slow commit alone may be due to a large entry. If reads stop too, it shows when the fault began: behind a link
	// that drops only large packets, a leader's writes fail seconds before its reads.
	wait := max(o.read, o.logWrite)
	if o.confirmation >= a.period {
		wait = max(wait, a.uncommitted)
	}

	a.promptFor += a.period / checksPerPeriod
	if wait >= a.period {
		a.promptFor = 0
	}
	return wait
}

// assess returns the verdict for the next observation. There are checksPerPeriod of them in a period.
func (a *assessor) assess(o observation) Verdict {
	wait := a.recordWait(o)
	v := Verdict{
		ReachesLeader: o.confirmation < a.period*recentPeriods,
		expected:      max(wait, o.lastRead),
	}

	// If all links are slow, no follower is prompt. But one that reaches the leader in time can still save a lease.
	muchShorter := min(o.confirmation/2, a.period*recentPeriods)
	v.RenewElsewhere = !v.ReachesLeader && (a.othersAreBetter(o, muchShorter) || a.silentPeersAreQuorum(o))

	if !o.caughtUp {
		v.expected = transport.MaxWait // its wait may be short only because it has just begun
	}

	// The wait for the first read says nothing about the next ones, so a member that has started need not recover.
	recovering := a.caughtUp && a.last.Unhealthy != nil && a.promptFor < recentPeriods*a.period
	switch {
	case wait >= a.limit() || o.status.IsDiverged() || o.status.Rebuilding:
		v.Unhealthy = new(diagnose(o))
	case !o.caughtUp:
		v.Unhealthy = new(starting())
	case recovering:
		v.Unhealthy = new(*a.last.Unhealthy)
	}

	if v.Unhealthy == nil {
		a.behind = 0
	} else {
		a.decideOnClients(&v, o, wait)
	}

	// A leader's confirmations say little about its clients: with 5 % of a core they succeed, while renewals fail.
	if v.OthersServe && o.status.Leads() {
		v.ReachesLeader = false
	}

	a.caughtUp = o.caughtUp
	a.last = v
	return v
}

// decideOnClients decides whether an unhealthy member with this present wait is ready, and whether it sends its clients
// away.
func (a *assessor) decideOnClients(v *Verdict, o observation, wait time.Duration) {
	isVoter := o.voters().Has(o.status.Self)
	othersServe := a.othersAreBetter(o, a.period)
	othersMayServe := o.caughtUp && wait >= a.limit() && a.silentPeersAreQuorum(o)

	// One prompt read ends a fault, so that short faults do not add up. But clients that other members have taken over
	// are not called back before this member is healthy.
	stillSlow := v.expected >= a.period || a.last.OthersServe

	// A member that is still recovering from its last stall gets the same time for the next stall.
	hasBegun := wait >= a.limit() || a.behind > 0

	// A pause counts as one period: a process that was suspended can serve again.
	step := min(o.elapsed, a.period)
	due := a.behind == unreadyPeriods*a.period
	switch {
	case !isVoter || !hasBegun || !stillSlow:
		a.behind = 0
	case othersServe || othersMayServe:
		a.behind = min(a.behind+step, unreadyPeriods*a.period)
	case o.status.Leader == 0:
		a.behind = 0 // the peers answer, and wait for the same election
	case wait < a.limit():
		// While this member is stuck, the count only pauses: over a bad link the reports of peers are outdated.
		a.behind = max(a.behind-step, 0)
	}

	begins := due && wait >= a.limit()
	v.Unhealthy.SendsClientsAway = a.behind > 0 && (begins || a.last.SendsClientsAway())
	v.OthersServe = v.Unhealthy.SendsClientsAway && othersServe
	if a.behind > 0 || o.read >= a.timeout() {
		v.unready = v.Unhealthy.Message
	}
}

// othersAreBetter reports whether most voters in contact have a wait below prompt. One is not enough, because it would
// get all clients: on slow links a leader waits less than its followers, and some member ends a large deletion first.
func (a *assessor) othersAreBetter(o observation, prompt time.Duration) bool {
	// While the leader's own link is slow, all members wait alike. The round trips show whose link it is. A closed
	// link shows nothing: each end would compare its own loss with the other's last report from before it.
	distance := a.quorumRoundTrip(o)
	muchCloser := func(p transport.PeerStatus) bool {
		return p.Connected && distance >= a.period && p.Contact.QuorumRoundTrip < a.period/closerFactor
	}

	better, others := 0, 0
	for id, p := range o.peers {
		switch {
		case !o.voters().Has(id) || !a.inContact(o, p):
		case p.Contact.Wait < prompt || muchCloser(p):
			better++
		default:
			others++
		}
	}
	return better > others
}

// inContact reports whether the last report of a peer counts. After a pause of this process, newer ones may be unread.
func (a *assessor) inContact(o observation, p transport.PeerStatus) bool {
	missedCheck := o.elapsed >= 2*a.period/checksPerPeriod
	return p.Contact.Recent || (missedCheck && p.Connected)
}

// silentPeersAreQuorum reports whether the members of which nothing is known could serve clients by themselves.
func (a *assessor) silentPeersAreQuorum(o observation) bool {
	silent := map[raft.MemberID]bool{}
	for id, p := range o.peers {
		silent[id] = !a.inContact(o, p) && !p.Contact.Stopped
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

	// A follower that has just started would look closer to its peers than the leader, and get its leadership.
	for _, p := range o.peers {
		if p.Connected && p.Contact.AwaitsPong && !o.status.Leads() {
			return a.limit()
		}
	}
	return a.quorumRoundTrip(o)
}

// quorumRoundTrip returns the round trip from a voter to the nearest quorum, or the limit if it is connected to none.
func (a *assessor) quorumRoundTrip(o observation) time.Duration {
	if !o.voters().Has(o.status.Self) {
		return 0
	}

	// Reached returns the greatest value that a quorum has, so the times are negated.
	return -quorum.Reached(o.voters(), func(id raft.MemberID) time.Duration {
		if id != o.status.Self && !o.peers[id].Connected {
			return -a.limit()
		}
		return -o.peers[id].Contact.RoundTrip
	})
}

func starting() admin.Unhealthy {
	return because(admin.CauseStarting, "it has not applied all entries that were committed before it started")
}

// diagnose names the first step at which the requests of an unhealthy member wait.
func diagnose(o observation) admin.Unhealthy {
	s := o.status
	awaitsAnswer := o.confirmation > o.read/2
	switch {
	case s.IsDiverged():
		return because(admin.CauseStore, "its state differs from the majority's")
	case s.Rebuilding:
		return because(admin.CauseStore, "its store is being rebuilt from a peer's snapshot")
	case o.logWrite > o.read/2 && o.diskFull: // not CauseDiskFull: this member acknowledges nothing
		return because(admin.CauseDisk, "its disk is full, and does not complete the writes to the log in time")
	case o.logWrite > o.read/2:
		return because(admin.CauseDisk, "its disk does not complete the writes to the log in time")
	case s.Leader == 0 && o.incompatibility() != "":
		return because(admin.CauseNoLeader, o.incompatibility())
	case s.Leader == 0:
		return because(admin.CauseNoLeader, "no leader is known"+o.obstacles())
	case awaitsAnswer && s.Leads():
		return because(admin.CauseNetwork, "it is the leader, but no quorum answers in time"+o.obstacles())
	case awaitsAnswer:
		return because(admin.CauseNetwork,
			fmt.Sprintf("the leader %s does not answer it in time%s", s.Name(s.Leader), o.obstacles()))
	case o.diskFull:
		return because(admin.CauseDiskFull, "its disk is full, so it cannot store the committed entries")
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
