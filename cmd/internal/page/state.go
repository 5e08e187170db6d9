package page

import (
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// currentState is the current state of the cluster, as far as the members' recent responses reveal it. Members can
// disagree, and the page may be unable to reach a healthy member. The leader's report therefore takes precedence over
// the followers' reports.
type currentState struct {
	members    []memberState
	membership admin.Membership // from the leader, or else the newest that any member has reported

	// leaderID is empty if there is no leader. leader is also nil if there is a leader that the page cannot reach.
	leaderID string
	leader   *memberState
	term     uint64

	// complete is set if members is known to include every running member.
	complete bool
	verdict  admin.Verdict
}

// memberState combines the Source's description of a member with the member's last report.
type memberState struct {
	Member
	*report
	// answers is set if the member is responding, which means that the report is recent.
	answers bool
}

func (m *memberState) status() *admin.Status { return &m.activity.Status }

func newCurrentState(o *observation, now time.Time) *currentState {
	p := &currentState{complete: o.cluster.Complete && o.sourceError == nil}
	for _, member := range o.cluster.Members {
		switch {
		case member.isHalted():
			// The process is known to be frozen or stopped.
			member.Probe = admin.ProbeStopped
		case o.sourceError != nil: // the probe is out of date
			member.Probe = admin.ProbeUnknown
		}

		r := o.reports[member.Name]
		isRecent := r.err == nil && !r.hasLeft && now.Sub(r.received) < answerLifetime
		p.members = append(p.members, memberState{Member: member, report: r, answers: isRecent && !member.isHalted()})

		if reported := r.activity.Status.Membership; reported != nil && reported.Index > p.membership.Index {
			p.membership = *reported
		}
	}

	p.findLeader()
	if p.leader != nil && p.leader.status().Membership != nil {
		p.membership = *p.leader.status().Membership // a follower's membership may never have been committed
	}

	p.hideFormerMembers()
	p.verdict = p.observedMembers().Verdict()
	return p
}

// hideFormerMembers hides the last response of each silent member whose ID is not in the membership. Reports are kept
// by name, and a new member may have taken the name of a removed member.
func (p *currentState) hideFormerMembers() {
	for i := range p.members {
		m := &p.members[i]
		isSame := func(x admin.Member) bool { return x.ID == m.status().MemberID }
		isOutside := len(p.membership.Members) > 0 && !slices.ContainsFunc(p.membership.Members, isSame)

		if isOutside && !m.answers {
			m.report = &report{err: m.err}
		}
	}
}

// observedMembers returns the input for the quorum verdict. The page sends no linearizable reads that would prove a
// quorum, so the verdict relies on heartbeats.
func (p *currentState) observedMembers() admin.Observation {
	seen := admin.Observation{
		Complete: p.complete,
		Active:   func(id string) bool { return p.leaderID != "" && p.isUp(id) },
	}
	for _, m := range p.members {
		observed := admin.ObservedMember{Name: m.Name, Probe: m.Probe}
		if m.answers {
			observed.Report = m.status()
		}
		seen.Members = append(seen.Members, observed)
	}
	return seen
}

// findLeader sets leaderID, leader and term. There are two kinds of evidence for a leader: a member reports that role
// itself, or a follower is in contact with a leader that the page cannot reach. The evidence with the highest term
// wins, and within a term the leader's own report wins.
func (p *currentState) findLeader() {
	var highestTerm, leaderTerm uint64
	for i := range p.members {
		m := &p.members[i]
		if !m.answers {
			continue
		}

		status := m.status()
		highestTerm = max(highestTerm, status.Term)

		switch {
		case status.Role == admin.RoleLeader && status.Term >= leaderTerm:
			p.leaderID, p.leader = status.MemberID, m
			leaderTerm = status.Term
		case m.activity.LeaderContact && status.Term > leaderTerm && p.mayBeRunningUnseen(status.Leader):
			p.leaderID, p.leader = status.Leader, nil
			leaderTerm = status.Term
		}
	}

	p.term = highestTerm
	if p.leaderID != "" {
		p.term = leaderTerm
	}
}

// mayBeRunningUnseen reports whether the member does not respond to the page, but may still be running.
func (p *currentState) mayBeRunningUnseen(id string) bool {
	m := p.find(id)
	return m == nil || (!m.answers && !m.isHalted())
}

// find returns the member with the given ID, or nil. A member that has never responded is matched by name.
func (p *currentState) find(id string) *memberState {
	if id == "" { // an empty ID would match every member that has never responded
		return nil
	}

	for i := range p.members {
		m := &p.members[i]
		// A zero m.received means that the member has never responded.
		if m.status().MemberID == id || (m.received.IsZero() && m.Name == p.name(id)) {
			return m
		}
	}
	return nil
}

// name returns the member's name from the membership, or the ID if it is not in the membership.
func (p *currentState) name(id string) string {
	for _, member := range p.membership.Members {
		if member.ID == id {
			return member.Name
		}
	}
	return id
}

// progress returns the leader's replication progress for the member, if the leader responds.
func (p *currentState) progress(id string) (admin.Progress, bool) {
	if p.leader == nil {
		return admin.Progress{}, false
	}
	return p.leader.status().ProgressOf(id)
}

// isUp reports whether the member is known to take part in the cluster. It uses the best evidence available:
//   - If there is no leader, the member must respond to the page.
//   - If the leader responds to the page, the leader must report the member as active.
//   - If the page cannot reach the leader, the member must report that it is in contact with the leader.
func (p *currentState) isUp(id string) bool {
	m := p.find(id)
	answers := m != nil && m.answers

	switch {
	case m != nil && m.isHalted():
		return false
	case p.leaderID == "":
		return answers && m.status().State == admin.StateJoined
	case id == p.leaderID:
		return true
	case p.leader != nil:
		progress, _ := p.progress(id)
		return progress.Active
	}
	return answers && m.activity.LeaderContact && m.status().Leader == p.leaderID
}

// isDown reports whether the member is known not to be up. A member can be neither up nor down: if it may be running
// but does not respond to the page, only the leader's report can decide.
func (p *currentState) isDown(id string) bool {
	m := p.find(id)
	isKnown := p.leader != nil || (m != nil && (m.answers || m.Probe == admin.ProbeStopped))
	return isKnown && !p.isUp(id)
}

// impairment explains why a member that is up does not add to the cluster's failure tolerance, or returns "".
func (p *currentState) impairment(id string) string {
	progress, _ := p.progress(id)
	status := &admin.Status{}
	if m := p.find(id); m != nil && m.answers {
		status = m.status()
	}

	lacksRoom := status.Disk != nil && (status.Disk.Out || status.Disk.UnfitSnapshotBytes > 0)
	switch {
	case progress.Diverged != nil:
		return "has a state that differs from the majority's"
	// If the snapshot cannot fit, the lack of disk space is the better explanation.
	case progress.Mode == "snapshot" && !lacksRoom:
		return "receives a snapshot"
	}
	return status.Impairment()
}

// voters returns the voting members. In a joint configuration, it includes both the old and the new voters.
func (p *currentState) voters() []admin.Member { return votersOf(p.membership.Members) }

func votersOf(members []admin.Member) []admin.Member {
	isLearner := func(m admin.Member) bool { return m.Suffrage == admin.SuffrageLearner }
	return slices.DeleteFunc(slices.Clone(members), isLearner)
}
