package admin

import "slices"

// Majority returns the quorum of a number of voters.
func Majority(voters int) int { return voters/2 + 1 }

// QuorumMargin returns how many more voters meet a condition than a majority needs; it is negative without a majority.
// A joint configuration needs a majority of each half.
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

// ProgressOf returns a leader's view of another member, and whether it has one.
func (s *Status) ProgressOf(id string) (Progress, bool) {
	i := slices.IndexFunc(s.Progress, func(p Progress) bool { return p.ID == id })
	if i < 0 {
		return Progress{}, false
	}
	return s.Progress[i], true
}

// KeepsUp reports whether a member has recently answered this leader, and has caught up. A voter under load may lag
// further behind than a learner, as long as it receives entries without a gap.
func (s *Status) KeepsUp(id string) bool {
	if id == s.MemberID {
		return true
	}

	p, _ := s.ProgressOf(id)
	isLearner := func(e Member) bool { return e.ID == id && e.Suffrage == SuffrageLearner }
	return p.Active && (p.Caught || (p.Mode == "stream" && !slices.ContainsFunc(s.Membership.Members, isLearner)))
}

// CompletesReads reports whether a member completes linearizable reads. On a slow member they outlast a status request.
func (s *Status) CompletesReads() bool { return s.Quorate || (s.Slow() && s.Leader != "") }

// Impairment says why a member could not take the place of a failed leader; empty if it could. The text follows the
// member's name.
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

// Probe is what is known about a member without its report, for example from its Pod.
type Probe string

const (
	ProbeUnknown  Probe = ""
	ProbeReady    Probe = "ready"
	ProbeNotReady Probe = "notReady" // it serves no clients, but may vote
	ProbeStopped  Probe = "stopped"  // its process does not run, or its node is lost
)

// MayServe reports whether the member may be serving clients.
func (p Probe) MayServe() bool { return p == ProbeUnknown || p == ProbeReady }

// ObservedMember is one member of an Observation. Probe counts only if Report is nil.
type ObservedMember struct {
	Name   string
	Report *Status
	Probe  Probe
}

// Observation is what the operator, a command or the live page has learned about the members of a cluster.
type Observation struct {
	// ClusterID selects the reports that count; empty selects all.
	ClusterID string
	Members   []ObservedMember
	// Complete says that no other members run.
	Complete bool
	// Active reports whether a member exchanges heartbeats with the leader. It takes the place of Status.Quorate for an
	// observer that requests no reads, and is nil otherwise.
	Active func(id string) bool
}

// Quorum says whether a cluster has a quorum that clients can use.
type Quorum int

const (
	QuorumUnknown Quorum = iota
	QuorumPresent
	QuorumLost
)

// Verdict is what an Observation proves. All fields but Quorum need the report of the leader.
type Verdict struct {
	Quorum Quorum
	// DisksFail says that the voters answer heartbeats, but too few of them can write their logs.
	DisksFail bool
	// Healthy are the IDs of the members that could take the place of a failed leader.
	Healthy []string
	// Survives is the number of further voters that may fail; nil if it is not known.
	Survives *int
}

// Verdict returns whether the cluster has a quorum, and how many failures it survives.
//
// The silence of a member proves nothing: the fault may be between it and the observer. With three voters:
//
//	a               b                   c                   quorum
//	read succeeds   silent              silent              present
//	read fails      silent              silent              unknown: only a may be cut off
//	read fails      silent              stopped             lost: b alone is no majority
//	read fails      silent, not ready   silent, not ready   lost: no member serves clients
func (o Observation) Verdict() Verdict {
	if leader := o.Leader(); leader != nil {
		return o.verdictOf(leader)
	}

	switch {
	case slices.ContainsFunc(o.Members, o.provesQuorum):
		return Verdict{Quorum: QuorumPresent}
	case o.excludesQuorum():
		return Verdict{Quorum: QuorumLost}
	}
	return Verdict{Quorum: QuorumUnknown}
}

// Leader returns the report of the member that leads and has just reached a quorum; nil if there is no such report.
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

// Membership returns the leader's membership, or else the newest; nil if no member reports one.
func (o Observation) Membership() (newest *Membership) {
	if leader := o.Leader(); leader != nil {
		return leader.Membership // the membership of another member may never be committed
	}

	for _, m := range o.Members {
		r := m.Report
		if o.Joined(r) && r.Membership != nil && (newest == nil || r.Membership.Index > newest.Index) {
			newest = r.Membership
		}
	}
	return newest
}

// Joined reports whether a report, which may be nil, comes from a member of this cluster.
func (o Observation) Joined(r *Status) bool {
	return r != nil && r.State == StateJoined && (o.ClusterID == "" || r.ClusterID == o.ClusterID)
}

// find returns what is known about an entry of a membership. If another member answers under its name, or its data is
// unusable, it counts as stopped.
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

func (o Observation) provesQuorum(m ObservedMember) bool {
	r := m.Report
	switch {
	case !o.Joined(r):
		return false
	case r.Quorate || r.Membership == nil:
		return r.Quorate
	case o.Active != nil:
		return o.Active(r.MemberID) && r.Membership.QuorumMargin(func(e Member) bool { return o.Active(e.ID) }) >= 0
	}

	// The read of a slow leader outlasts the status request. The reports of a majority then confirm its term, as their
	// replies would for a read.
	confirms := func(e Member) bool {
		voter := o.find(e).Report
		return voter != nil && voter.Term == r.Term
	}
	return r.Role == RoleLeader && r.Slow() && r.Membership.QuorumMargin(confirms) >= 0
}

// excludesQuorum reports whether no member can be serving with a quorum, whatever the silent members do.
func (o Observation) excludesQuorum() bool {
	mayServe := !o.Complete
	for _, m := range o.Members {
		r := m.Report
		if !o.Joined(r) {
			mayServe = mayServe || (r == nil && m.Probe.MayServe())
			continue
		}

		// The leader of such a member may have a newer membership, so a count of the voters would prove nothing.
		followsSilentLeader := o.isActive(r.MemberID) && o.find(Member{ID: r.Leader}).Report == nil
		if r.CompletesReads() || followsSilentLeader {
			return false
		}
	}

	membership := o.Membership()
	return !mayServe || (membership != nil && membership.QuorumMargin(o.mayVote) < 0)
}

// mayVote reports whether a voter may be part of a quorum, although it has proven none.
func (o Observation) mayVote(e Member) bool {
	m := o.find(e)
	r := m.Report
	if r == nil {
		return m.Probe != ProbeStopped
	}

	// With these causes a member's reads fail, but it still acknowledges the leader's entries.
	// On a full disk it does so for the entries that contain no command of a client.
	causes := []Cause{CauseLagging, CauseStore, CauseDiskFull}
	onlyReadsFail := r.Unhealthy != nil && slices.Contains(causes, r.Unhealthy.Cause)
	return onlyReadsFail && r.Leader != ""
}

// verdictOf returns the verdict on a cluster whose leader has answered. The leader cannot judge the health of a silent
// member: a follower with a frozen disk still answers its heartbeats.
func (o Observation) verdictOf(leader *Status) Verdict {
	v := Verdict{Quorum: QuorumPresent}
	var unknown, failingDisks []string
	for _, e := range leader.Membership.Members {
		m := o.find(e)
		progress, _ := leader.ProgressOf(e.ID)
		probeProvesNothing := m.Probe == ProbeUnknown || (m.Probe == ProbeNotReady && !leader.Open)

		switch {
		case m.Report != nil && m.Report.DiskFails():
			failingDisks = append(failingDisks, e.ID)
		case !leader.KeepsUp(e.ID) || progress.Diverged != nil:
		case m.Report != nil && m.Report.Impairment() == "", m.Report == nil && m.Probe == ProbeReady:
			v.Healthy = append(v.Healthy, e.ID)
		case m.Report == nil && probeProvesNothing:
			unknown = append(unknown, e.ID)
		}
	}

	writes := func(e Member) bool { return leader.KeepsUp(e.ID) && !slices.Contains(failingDisks, e.ID) }
	v.DisksFail = len(failingDisks) > 0 && leader.Membership.QuorumMargin(writes) < 0

	survivesWith := func(ids []string) int {
		return max(0, leader.Membership.QuorumMargin(func(e Member) bool { return slices.Contains(ids, e.ID) }))
	}
	if n := survivesWith(v.Healthy); n == survivesWith(append(unknown, v.Healthy...)) {
		v.Survives = &n
	}
	return v
}
