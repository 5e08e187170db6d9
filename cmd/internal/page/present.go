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
	p := &present{}
	for _, member := range o.cluster.Members {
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
	return p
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

	all := p.leader.status().Progress
	i := slices.IndexFunc(all, func(x admin.Progress) bool { return x.ID == id })
	if i < 0 {
		return admin.Progress{}, false
	}
	return all[i], true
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

// impairment says why a member that is up could not stand in for a failed one, or returns "".
func (p *present) impairment(id string) string {
	progress, _ := p.progress(id)
	status := &admin.Status{}
	if m := p.find(id); m != nil && m.answers {
		status = m.status()
	}

	switch {
	case progress.Diverged != nil:
		return "has a state that differs from the majority's"
	case status.Disk != nil && status.Disk.UnfitSnapshotBytes > 0:
		return "has no room for a snapshot"
	case status.Disk != nil && status.Disk.Out:
		return "has a full disk"
	case status.Lost > 0:
		return "repairs its log"
	case progress.Mode == "snapshot":
		return "receives a snapshot"
	case status.Unhealthy != nil:
		return "is unhealthy: " + status.Unhealthy.Message
	}
	return ""
}

// canAcknowledge reports whether a member is up and can write its log, as a commit needs it of a majority.
func (p *present) canAcknowledge(id string) bool {
	m := p.find(id)
	fails := m != nil && m.answers && m.status().DiskFails()
	return p.isUp(id) && !fails
}

func (p *present) isHealthy(id string) bool { return p.isUp(id) && p.impairment(id) == "" }

// voters returns the members that vote in either half of the membership.
func (p *present) voters() []admin.Member { return votersOf(p.membership.Members) }

func votersOf(members []admin.Member) []admin.Member {
	isLearner := func(m admin.Member) bool { return m.Suffrage == admin.SuffrageLearner }
	return slices.DeleteFunc(slices.Clone(members), isLearner)
}

// spare returns how many more voters meet a condition than a majority needs; it is negative without a majority. A
// joint configuration needs a majority of each half.
func (p *present) spare(condition func(id string) bool) int {
	spareWithout := func(otherHalf admin.Suffrage) int {
		voters, met := 0, 0
		for _, voter := range p.voters() {
			if voter.Suffrage == otherHalf {
				continue
			}

			voters++
			if condition(voter.ID) {
				met++
			}
		}
		return met - majority(voters)
	}

	return min(spareWithout(admin.SuffrageIncoming), spareWithout(admin.SuffrageOutgoing))
}

func majority(voters int) int { return voters/2 + 1 }
