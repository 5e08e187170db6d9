package health

import (
	"cmp"
	"maps"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/raft/quorum"
	"raftsman.dev/node/replication/transport"
)

// faultLog logs the faults that the health checks find. Each logging.Fault tracks one fault: Report is called while the
// fault lasts and Clear otherwise, and the Fault logs only when it begins, persists and ends.
//
// A member's "wait" is how long a new request is expected to wait there. Members report their waits to each other.
type faultLog struct {
	log   logr.Logger
	limit time.Duration // the wait at which a member is unhealthy; see assessor.limit

	own, quorum, space, alarm, states logging.Fault
	peers                             map[raft.MemberID]*logging.Fault
}

func newFaultLog(log logr.Logger, limit time.Duration) *faultLog {
	return &faultLog{log: log, limit: limit, peers: map[raft.MemberID]*logging.Fault{}}
}

// update logs the result of a health check. It logs nothing for a member that is not in a cluster, because package
// membership logs what such a member is waiting for.
func (l *faultLog) update(o observation, v *Verdict) {
	s := o.status
	// Suffrage is 0 for a member that is not in the membership.
	if s.Suffrage(s.Self) == 0 || s.Removed {
		return
	}

	l.updateOwn(v)
	l.updatePeers(o, v)

	if s.Space.Low {
		l.space.Report(l.log, "the cluster rejects writes that add data", "space", s.Space.String(),
			"next", spaceRemedy(o))
	} else {
		l.space.Clear(l.log, "the cluster has disk space again")
	}

	if len(o.alarms) > 0 {
		var types []string
		for _, a := range o.alarms {
			types = append(types, a.Type.String())
		}
		l.alarm.Report(l.log, "an alarm is blocking writes", "alarm", types[0],
			"member", s.Name(raft.MemberID(o.alarms[0].Member)), "next", admin.AlarmRemedy(types))
	} else {
		l.alarm.Clear(l.log, "all alarms are disarmed")
	}

	// Both fields are log indexes: the newest at which the members' state hashes differed without a majority, and the
	// newest at which a majority agreed.
	if s.Leads() && s.DivergenceSuspected > s.Agreed {
		l.states.Report(l.log, "the states of the members differ, and no majority agrees",
			"index", uint64(s.DivergenceSuspected))
	} else {
		l.states.Clear(l.log, "this member no longer detects differing states without a majority")
	}
}

// spaceRemedy returns the next step for a cluster that is low on space. The leader announces its quota in the same
// way as a low disk, so the other members cannot tell which it is. Only a disk can be out of space.
func spaceRemedy(o observation) string {
	switch {
	case o.status.Space.Out:
		return "delete keys and compact, or enlarge the volumes"
	case o.quotaReached:
		return "delete keys and compact, or raise --quota-backend-bytes"
	}
	return "delete keys and compact, or enlarge the volumes that are low on space, " +
		"or raise --quota-backend-bytes on the members that have reached it"
}

func (l *faultLog) updateOwn(v *Verdict) {
	u := v.Unhealthy
	switch {
	case u == nil:
		l.own.Clear(l.log, "this member is healthy again")
	case u.SendsClientsAway:
		l.own.Report(l.log, "this member is unhealthy, and sends its clients to other members",
			"cause", string(u.Cause), "error", u.Message)
	case u.Cause != admin.CauseStarting:
		l.own.Report(l.log, "this member is unhealthy", "cause", string(u.Cause), "error", u.Message)
	}
}

func (l *faultLog) updatePeers(o observation, v *Verdict) {
	maps.DeleteFunc(l.peers, func(id raft.MemberID, _ *logging.Fault) bool { return o.status.Suffrage(id) == 0 })

	connected := map[raft.MemberID]bool{o.status.Self: true}
	var unreachable []string
	for _, x := range o.status.Membership.Members {
		p, isPeer := o.peers[x.ID]
		if !isPeer {
			continue
		}

		l.updatePeer(x, p, v)
		connected[x.ID] = p.Downtime < l.limit
		if !connected[x.ID] {
			unreachable = append(unreachable, o.status.Name(x.ID))
		}
	}

	// Count the reachable members like the votes in an election.
	if quorum.Vote(o.voters(), connected) == quorum.Lost {
		l.quorum.Report(l.log, "this member cannot reach a quorum", "peers", unreachable,
			"next", cmp.Or(o.incompatibility(), "start these members, or repair the network"))
	} else {
		l.quorum.Clear(l.log, "this member reaches a quorum again")
	}
}

func (l *faultLog) updatePeer(x raft.Member, p transport.PeerStatus, v *Verdict) {
	if l.peers[x.ID] == nil {
		l.peers[x.ID] = &logging.Fault{}
	}
	fault := l.peers[x.ID]

	// A fault begins at the limit, but ends only well below it. Otherwise a wait that hovers around the limit would log
	// the beginning and end of a fault over and over.
	clearlyHealthy := l.limit / 2

	// Report a peer's long wait only if this member's own wait (v.expected) is short, because a cluster-wide fault
	// makes every peer wait. A peer that is still starting reports MaxWait, and is ignored too.
	servesItself := v.Unhealthy == nil && v.expected < clearlyHealthy
	waitsAlone := servesItself && p.Contact.Wait >= l.limit && p.Contact.Wait != transport.MaxWait
	switch {
	case x.Unassigned && p.Downtime >= l.limit:
		fault.Report(l.log, "an added member has not started", "member", x.ID.String(), "error", p.Failure,
			"next", "start it with an empty data directory, correct its peer URL, or remove it")
	case p.Downtime >= l.limit:
		fault.Report(l.log, "cannot connect to a member", "peer", x.Name, "error", p.Failure)
	case p.Contact.Recent && waitsAlone:
		fault.Report(l.log, "another member is unhealthy: its own log has the cause", "peer", x.Name)
	case p.Connected && p.Contact.Recent && p.Contact.Wait < clearlyHealthy:
		fault.Clear(l.log, "a member is connected and healthy again", "peer", x.Name)
	}
}
