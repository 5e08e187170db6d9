package admin

import "slices"

// This file decides whether a cluster has a quorum, from the point of view of an outside observer such as the operator.
// The observer has a "report" (a Status) from each member that answered, and may have a Probe, such as the state of the
// Pod, for each "silent" member that did not. An unreachable member may still be working, so the result can also be
// unknown.
//
// The main evidence is Status.Quorate, which means that the member has just completed a linearizable read. A "slow"
// member (Status.Slow) is unhealthy but still serves clients. Its read may not finish in time for the report even
// though there is a quorum.

// Majority returns the quorum size for the given number of voters.
func Majority(voters int) int { return voters/2 + 1 }

// QuorumMargin returns the number of voters that meet condition, minus the number needed for a majority. For example,
// it is 1 if four of five voters meet the condition, and -1 if two do. For a joint configuration it is the smaller
// margin of the two halves, the old and the new voters. Otherwise both halves are the same.
func (m *Membership) QuorumMargin(condition func(Member) bool) int {
	marginIn := func(half Suffrage) int {
		voters, met := 0, 0
		for _, e := range m.Members {
			if e.Suffrage != SuffrageVoter && e.Suffrage != half {
				continue
			}

			voters++
			if condition(e) {
				met++
			}
		}
		return met - Majority(voters)
	}

	return min(marginIn(SuffrageIncoming), marginIn(SuffrageOutgoing))
}

// ProgressOf returns this leader's view of the member with the given ID, and whether it has one.
func (s *Status) ProgressOf(id string) (Progress, bool) {
	i := slices.IndexFunc(s.Progress, func(p Progress) bool { return p.ID == id })
	if i < 0 {
		return Progress{}, false
	}
	return s.Progress[i], true
}

// KeepsUp reports whether the given member has recently replied to this leader and has caught up. A learner must be
// close to the commit index (Caught). For a voter it is enough that the leader is streaming entries to it, because a
// healthy voter may lag under load.
func (s *Status) KeepsUp(id string) bool {
	if id == s.MemberID {
		return true
	}

	p, _ := s.ProgressOf(id)
	if !p.Active {
		return false
	}

	isLearner := func(e Member) bool { return e.ID == id && e.Suffrage == SuffrageLearner }
	return p.Caught || (p.Mode == "stream" && !slices.ContainsFunc(s.Membership.Members, isLearner))
}

// CompletesReads reports whether the member completes linearizable reads. A slow member with a leader also counts,
// because its reads merely take longer than the status request.
func (s *Status) CompletesReads() bool { return s.Quorate || (s.Slow() && s.Leader != "") }

// Impairment explains why the member could not replace a failed leader, or returns "" if it could. The text is meant to
// follow the member's name.
func (s *Status) Impairment() string {
	switch {
	case s.Disk != nil && s.Disk.UnfitSnapshotBytes > 0:
		return "has no room for a snapshot"
	case s.Disk != nil && s.Disk.Out:
		return "has a full disk"
	case s.Lost > 0:
		return "is repairing its log"
	case s.Unhealthy != nil:
		return "is unhealthy: " + s.Unhealthy.Message
	}
	return ""
}

// Probe is indirect information about a member that has not reported its status, for example from its Pod.
type Probe string

const (
	ProbeUnknown  Probe = ""
	ProbeReady    Probe = "ready"
	ProbeNotReady Probe = "notReady" // the member serves no clients, but may vote
	ProbeStopped  Probe = "stopped"  // the member's process is not running, or its node is lost
)

// MayServe reports whether the member may be serving clients.
func (p Probe) MayServe() bool { return p == ProbeUnknown || p == ProbeReady }

// ObservedMember is one member in an Observation. Probe is used only if Report is nil.
type ObservedMember struct {
	Name   string
	Report *Status
	Probe  Probe
}

// Observation is what an observer (the operator, a CLI command or the live status page) knows about a cluster's
// members.
type Observation struct {
	// ClusterID restricts the observation to reports from this cluster. If it is empty, all reports count.
	ClusterID string
	Members   []ObservedMember
	// Complete is set if no members other than Members can be running.
	Complete bool
	// Active reports whether a member is exchanging heartbeats with the leader. Observers that do not request
	// linearizable reads set it as a substitute for Status.Quorate. Otherwise it is nil.
	Active func(id string) bool
}

// Quorum states whether a cluster has a quorum that clients can use.
type Quorum int

const (
	QuorumUnknown Quorum = iota
	QuorumPresent
	QuorumLost
)

// Verdict is the conclusion from an Observation. The operator, the status commands and the live page all report it, and
// differ only in their wording.
type Verdict struct {
	Quorum Quorum

	// The next fields describe what a cluster with a quorum rejects. They come only from members that have the quorum,
	// because other members may not have applied the latest change.

	// Closed is set if the cluster rejects all clients, because it has not been opened to them yet.
	Closed bool
	// IsStandby is set if the cluster rejects all clients, because it is a standby.
	IsStandby bool
	// Alarms are the active alarms, which block writes.
	Alarms []string
	// NoSpace is set if writes that add data are rejected, for lack of disk space or because of the quota.
	NoSpace bool

	// The remaining fields are set only if the leader has reported.

	// DisksFail is set if the voters answer heartbeats, but too few of them can write their logs.
	DisksFail bool
	// Healthy lists the IDs of the members that could replace a failed leader.
	Healthy []string
	// Survives is the number of additional voter failures that the cluster tolerates, or nil if it is unknown.
	Survives *int
}

// Verdict determines whether the cluster has a quorum, and how many failures it tolerates.
//
// A silent member proves nothing, because the fault may lie between that member and the observer. For example, with
// three voters:
//
//	a               b                   c                   quorum
//	read succeeds   silent              silent              present
//	read fails      silent              silent              unknown: only a may be cut off
//	read fails      silent              stopped             lost: b alone is no majority
//	read fails      silent, not ready   silent, not ready   lost: no member serves clients
func (o Observation) Verdict() Verdict {
	leader := o.Leader()
	switch {
	case leader != nil:
		return o.withRestrictions(o.verdictOf(leader))
	case slices.ContainsFunc(o.Members, o.provesQuorum):
		return o.withRestrictions(Verdict{Quorum: QuorumPresent})
	case o.excludesQuorum():
		return Verdict{Quorum: QuorumLost}
	}
	return Verdict{Quorum: QuorumUnknown}
}

// withRestrictions adds the fields that describe what the cluster rejects to v.
func (o Observation) withRestrictions(v Verdict) Verdict {
	// A cluster is never closed again, so the report of any member shows that it is open.
	isOpen := func(m ObservedMember) bool { return o.Joined(m.Report) && m.Report.Open }
	v.Closed = !slices.ContainsFunc(o.Members, isOpen)

	for _, m := range o.Members {
		if !o.provesQuorum(m) {
			continue
		}
		v.IsStandby = v.IsStandby || m.Report.Standby != nil
		v.NoSpace = v.NoSpace || m.Report.NoSpace
		if len(v.Alarms) == 0 {
			v.Alarms = m.Report.Alarms
		}
	}
	return v
}

// Leader returns the report of the leader with the highest term that has just reached a quorum, or nil if there is
// none.
func (o Observation) Leader() (leader *Status) {
	for _, m := range o.Members {
		r := m.Report
		leads := r != nil && r.Role == RoleLeader && r.Membership != nil && o.provesQuorum(m)
		if leads && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}
	return leader
}

// Membership returns the leader's membership or, without a leader, the newest reported membership. It returns nil if no
// member reports one.
func (o Observation) Membership() (newest *Membership) {
	if leader := o.Leader(); leader != nil {
		return leader.Membership // a newer membership on another member may never be committed
	}

	for _, m := range o.Members {
		r := m.Report
		if o.Joined(r) && r.Membership != nil && (newest == nil || r.Membership.Index > newest.Index) {
			newest = r.Membership
		}
	}
	return newest
}

// Joined reports whether r, which may be nil, is the report of a member that has joined this cluster.
func (o Observation) Joined(r *Status) bool {
	return r != nil && r.State == StateJoined && (o.ClusterID == "" || r.ClusterID == o.ClusterID)
}

// find returns what is known about the member that the membership lists as e. The first matching row applies:
//
//	the observation has                        result
//	a report with e's ID from this cluster     that report
//	a silent member with e's name              its probe
//	another report under e's name              stopped, because something else runs in e's place
//	nothing under e's name                     stopped if the observation is complete, otherwise unknown
func (o Observation) find(e Member) ObservedMember {
	var found ObservedMember
	if o.Complete {
		found.Probe = ProbeStopped
	}

	for _, m := range o.Members {
		switch {
		case o.Joined(m.Report) && m.Report.MemberID == e.ID:
			return m
		case m.Name == e.Name && m.Report == nil:
			found.Probe = m.Probe
		case m.Name == e.Name:
			found.Probe = ProbeStopped
		}
	}
	return found
}

func (o Observation) isActive(id string) bool { return o.Active != nil && o.Active(id) }

// provesQuorum reports whether m's report shows that the cluster has a quorum. There are three kinds of evidence: a
// completed linearizable read, heartbeats among a majority (if the observer supplies Active), or a slow leader whose
// term a majority confirms.
func (o Observation) provesQuorum(m ObservedMember) bool {
	r := m.Report
	switch {
	case !o.Joined(r):
		return false
	case r.Quorate:
		return true
	case r.Membership == nil: // the other evidence needs a list of voters
		return false
	case o.Active != nil:
		return o.Active(r.MemberID) && r.Membership.QuorumMargin(func(e Member) bool { return o.Active(e.ID) }) >= 0
	}

	// A slow leader's read takes longer than the status request. In that case, reports from a majority with the same
	// term confirm its leadership, just as their heartbeat replies would.
	confirms := func(e Member) bool {
		voter := o.find(e).Report
		return voter != nil && voter.Term == r.Term
	}
	return r.Role == RoleLeader && r.Slow() && r.Membership.QuorumMargin(confirms) >= 0
}

// excludesQuorum reports whether the observation proves that clients have no quorum, whatever the silent members are
// doing. That requires that no reporting member completes reads, and in addition one of the following:
//
//   - No silent member can be serving clients.
//   - The voters that may still be working are too few for a majority.
func (o Observation) excludesQuorum() bool {
	if slices.ContainsFunc(o.Members, o.suggestsQuorum) {
		return false
	}
	if !o.silentMemberMayServe() {
		return true
	}

	membership := o.Membership()
	return membership != nil && membership.QuorumMargin(o.mayVote) < 0
}

// suggestsQuorum reports whether m's report makes it unsafe to conclude that the quorum is lost.
func (o Observation) suggestsQuorum(m ObservedMember) bool {
	r := m.Report
	if !o.Joined(r) {
		return false
	}

	// If this member follows a silent leader, that leader may have a newer membership, so counting voters would prove
	// nothing.
	followsSilentLeader := o.isActive(r.MemberID) && o.find(Member{ID: r.Leader}).Report == nil
	return r.CompletesReads() || followsSilentLeader
}

// silentMemberMayServe reports whether a member without a report could be serving clients. In an incomplete
// observation, that could be a member that the observer does not know.
func (o Observation) silentMemberMayServe() bool {
	mayServe := func(m ObservedMember) bool { return m.Report == nil && m.Probe.MayServe() }
	return !o.Complete || slices.ContainsFunc(o.Members, mayServe)
}

// mayVote reports whether the voter could be part of a working quorum that the observer does not see. A silent voter
// could, unless it is stopped. A voter that has reported has just failed to complete a read, so it is normally not part
// of such a quorum.
func (o Observation) mayVote(e Member) bool {
	m := o.find(e)
	r := m.Report
	if r == nil {
		return m.Probe != ProbeStopped
	}

	// The exception is a member whose reads fail for a local cause, while it still acknowledges the leader's entries.
	// With a full disk, it does so only for entries that contain no client command.
	causes := []Cause{CauseLagging, CauseStore, CauseDiskFull}
	onlyReadsFail := r.Unhealthy != nil && slices.Contains(causes, r.Unhealthy.Cause)
	return onlyReadsFail && r.Leader != ""
}

// verdictOf returns the verdict for a cluster whose leader has reported. The leader's view is not enough to call a
// silent member healthy, because a follower with a frozen disk still answers heartbeats.
func (o Observation) verdictOf(leader *Status) Verdict {
	v := Verdict{Quorum: QuorumPresent}
	var unknown, failingDisks []string
	for _, e := range leader.Membership.Members {
		switch o.healthOf(e, leader) {
		case healthGood:
			v.Healthy = append(v.Healthy, e.ID)
		case healthUnknown:
			unknown = append(unknown, e.ID)
		case healthDiskFails:
			failingDisks = append(failingDisks, e.ID)
		case healthImpaired:
		}
	}

	writes := func(e Member) bool { return leader.KeepsUp(e.ID) && !slices.Contains(failingDisks, e.ID) }
	v.DisksFail = len(failingDisks) > 0 && leader.Membership.QuorumMargin(writes) < 0

	survivesWith := func(ids []string) int {
		return max(0, leader.Membership.QuorumMargin(func(e Member) bool { return slices.Contains(ids, e.ID) }))
	}
	// The number is known only if it does not depend on the members whose health is unknown.
	if n := survivesWith(v.Healthy); n == survivesWith(append(unknown, v.Healthy...)) {
		v.Survives = &n
	}
	return v
}

// memberHealth states whether a member could replace a failed leader.
type memberHealth int

const (
	healthUnknown memberHealth = iota
	healthGood
	healthDiskFails // it cannot write its log
	healthImpaired  // it could not for any other reason
)

// healthOf combines the leader's view of e with e's own report or, if e is silent, with its probe.
func (o Observation) healthOf(e Member, leader *Status) memberHealth {
	m := o.find(e)
	if m.Report != nil && m.Report.DiskFails() {
		return healthDiskFails
	}
	if progress, _ := leader.ProgressOf(e.ID); !leader.KeepsUp(e.ID) || progress.Diverged != nil {
		return healthImpaired
	}

	if m.Report != nil {
		if m.Report.Impairment() != "" {
			return healthImpaired
		}
		return healthGood
	}

	switch {
	case m.Probe == ProbeReady:
		return healthGood
	case m.Probe == ProbeUnknown:
		return healthUnknown
	case m.Probe == ProbeNotReady && !leader.Open: // until the cluster is open, even healthy members are not ready
		return healthUnknown
	}
	return healthImpaired
}
