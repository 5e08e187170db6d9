package page

import (
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// present is the state of the cluster now, as far as the answers show it. Members can disagree, and the page may fail
// to reach a member that works: the leader's report counts first, then the followers' reports.
type present struct {
	members    []memberState
	membership admin.Membership // the newest one that any member has reported

	// leaderID is empty without a leader. leader is nil if the leader does not answer.
	leaderID string
	leader   *memberState
	term     uint64

	// complete says that no other members run.
	complete bool
	verdict  admin.Verdict
}

// memberState is a member of the Cluster with its last report.
type memberState struct {
	Member
	*report
	// answers says that the report is recent.
	answers bool
}

func (m *memberState) status() *admin.Status { return &m.activity.Status }

func newPresent(o *observation, now time.Time) *present {
	p := &present{complete: o.cluster.Complete && o.sourceError == nil}
	for _, member := range o.cluster.Members {
		switch {
		case member.isHalted():
			member.Probe = admin.ProbeStopped
		case o.sourceError != nil: // the probe is out of date
			member.Probe = admin.ProbeUnknown
		}

		r := o.reports[member.Name]
		isRecent := r.err == nil && now.Sub(r.received) < answerLifetime
		p.members = append(p.members, memberState{Member: member, report: r, answers: isRecent && !member.isHalted()})

		if reported := r.activity.Status.Membership; reported != nil && reported.Index > p.membership.Index {
			p.membership = *reported
		}
	}

	p.findLeader()
	if p.leader != nil && p.leader.status().Membership != nil {
		p.membership = *p.leader.status().Membership // another member's may be one that was never committed
	}

	p.verdict = p.observedMembers().Verdict()
	return p
}

// observedMembers returns the input of the verdict. The page causes no reads, so heartbeats must prove the quorum.
func (p *present) observedMembers() admin.Observation {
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

// findLeader finds the leader of the highest term that says so itself, or that a follower is in contact with.
func (p *present) findLeader() {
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
		case m.activity.LeaderContact && status.Term > leaderTerm && p.mayLeadUnseen(status.Leader):
			p.leaderID, p.leader = status.Leader, nil
			leaderTerm = status.Term
		}
	}

	p.term = highestTerm
	if p.leaderID != "" {
		p.term = leaderTerm
	}
}

// mayLeadUnseen reports whether a member may be running although it does not answer.
func (p *present) mayLeadUnseen(id string) bool {
	m := p.find(id)
	return m == nil || (!m.answers && !m.isHalted())
}

// find returns the member with an ID, or nil. A member that has never answered is recognised by its name.
func (p *present) find(id string) *memberState {
	if id == "" { // it would match every member that has never answered
		return nil
	}

	for i := range p.members {
		m := &p.members[i]
		if m.status().MemberID == id || (m.received.IsZero() && m.Name == p.name(id)) {
			return m
		}
	}
	return nil
}

// name returns the name of a member of the membership, or else its ID.
func (p *present) name(id string) string {
	for _, member := range p.membership.Members {
		if member.ID == id {
			return member.Name
		}
	}
	return id
}

// progress returns the leader's view of a member, if the leader answers.
func (p *present) progress(id string) (admin.Progress, bool) {
	if p.leader == nil {
		return admin.Progress{}, false
	}
	return p.leader.status().ProgressOf(id)
}

// isUp reports whether a member works with the leader. Without a leader it reports whether the member answers.
func (p *present) isUp(id string) bool {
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

// isDown reports whether a member is known not to be up. Only the leader can tell that of a silent member that runs.
func (p *present) isDown(id string) bool {
	m := p.find(id)
	isKnown := p.leader != nil || (m != nil && (m.answers || m.Probe == admin.ProbeStopped))
	return isKnown && !p.isUp(id)
}

// impairment says why a member that is up could not stand in for a failed one, or returns "".
func (p *present) impairment(id string) string {
	progress, _ := p.progress(id)
	status := &admin.Status{}
	if m := p.find(id); m != nil && m.answers {
		status = m.status()
	}

	lacksRoom := status.Disk != nil && (status.Disk.Out || status.Disk.UnfitSnapshotBytes > 0)
	switch {
	case progress.Diverged != nil:
		return "has a state that differs from the majority's"
	case progress.Mode == "snapshot" && !lacksRoom:
		return "receives a snapshot"
	}
	return status.Impairment()
}

// voters returns the members that vote in either half of the membership.
func (p *present) voters() []admin.Member { return votersOf(p.membership.Members) }

func votersOf(members []admin.Member) []admin.Member {
	isLearner := func(m admin.Member) bool { return m.Suffrage == admin.SuffrageLearner }
	return slices.DeleteFunc(slices.Clone(members), isLearner)
}
