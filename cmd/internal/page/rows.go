package page

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"time"

	"raftsman.dev/api/admin"
)

// This file builds the member table of the status page. It combines two sources. The page asks each member for its
// status: a member that responds is "answering", and any other is "silent". The leader's status also reports the
// progress of every follower. A silent member can therefore be known to be "up", that is, to take part in the cluster,
// or to be "down". If nothing is known, it is neither.

// row is one row in the page's member table.
type row struct {
	Name      string       `json:"name"`
	Node      string       `json:"node"`
	Zone      string       `json:"zone"`
	ClientURL string       `json:"clientURL"`
	Process   ProcessState `json:"process"`

	// Role is the member's Raft role, or else its state, such as "stopped" or "unjoined".
	Role  string `json:"role"`
	Level level  `json:"level"`
	// Note describes anything unusual about the member.
	Note string `json:"note"`
	// Stale is set if the member does not respond to the page's own requests. The fields below then hold the last known
	// values.
	Stale bool `json:"stale"`
	// Answered is the time of the member's last response.
	Answered time.Time `json:"answered,omitzero"`

	Term uint64      `json:"term"`
	Disk *admin.Disk `json:"disk"`
	// Held is the last index in the member's log. Committed and Applied are its commit index and applied index.
	Held      uint64 `json:"held"`
	Committed uint64 `json:"committed"`
	Applied   uint64 `json:"applied"`
	// Lag is the number of committed entries that the member lacks. It is nil for the leader, and if it is unknown.
	Lag *uint64 `json:"lag"`
}

func (p *currentState) rows() []row {
	rows := []row{}
	for i := range p.members {
		rows = append(rows, p.row(&p.members[i]))
	}
	return rows
}

func (p *currentState) row(m *memberState) row {
	status := m.status()
	r := row{
		Name:      m.Name,
		Node:      m.Node,
		Zone:      m.Zone,
		ClientURL: m.ClientURL,
		Process:   m.Process,
		Stale:     !m.answers,
		Answered:  m.received,
		Term:      status.Term,
		Disk:      status.Disk,
		Held:      status.Last,
		Committed: status.Commit,
		Applied:   status.Applied,
	}

	id := p.idOf(m)
	// progress is the leader's view of the member, which is available even if the page cannot reach the member.
	if progress, ok := p.progress(id); ok {
		// matched is the last index that the member is known to share with the leader. On a new leader, Match is 0
		// until the member has replied, so the member's own commit index serves as a lower bound.
		matched := max(progress.Match, status.Commit)
		r.Held = max(r.Held, matched)

		// For a silent member, 0 means that nothing is known, so its lag stays nil.
		if matched > 0 || m.answers {
			commit := p.leader.status().Commit
			r.Lag = new(commit - min(commit, matched))
		}
	}

	// Cap the indexes at the leader's. A follower that responded slightly later would otherwise appear to be ahead.
	if p.leader != nil && m.answers && status.Leader == p.leaderID {
		r.Held = min(r.Held, p.leader.status().Last)
		r.Committed = min(r.Committed, p.leader.status().Commit)
		r.Applied = min(r.Applied, r.Committed)
	}

	if m.answers {
		r.Role = string(status.Role)
		if status.State != admin.StateJoined {
			r.Role = string(status.State)
		}
		r.Level, r.Note = p.describeAnswering(m)
	} else {
		r.Role = "silent"
		if m.isHalted() {
			r.Role = string(m.Process)
		}
		r.Level, r.Note = p.describeSilent(m, id)
	}
	return r
}

// idOf returns the member's ID, or "" if neither the member nor the membership has provided it.
//
// A member that has never responded is matched with the membership by its name. During a replacement, the membership
// has two IDs for one name: the old member's and the new member's. The ID that is up then wins, because it belongs to
// the running process.
func (p *currentState) idOf(m *memberState) string {
	id := m.status().MemberID
	for _, member := range p.membership.Members {
		if p.find(member.ID) == m && (id == "" || p.isUp(member.ID)) {
			id = member.ID
		}
	}
	return id
}

// describeAnswering returns the level and the note for a member that responds to the page.
func (p *currentState) describeAnswering(m *memberState) (level, string) {
	status := m.status()
	impairment := p.impairment(status.MemberID)

	switch {
	case status.State == admin.StateUnjoined:
		return levelUnknown, "waits to be added to the cluster"
	case status.State != admin.StateJoined || status.Problem != "":
		return levelCritical, status.Problem
	case impairment != "":
		return levelWarning, impairment
	case status.Role == admin.RoleLeader && status.MemberID != p.leaderID:
		return levelWarning, "has not learned of the newer term yet"
	case status.Role == admin.RoleCandidate:
		return levelWarning, "asks for votes"
	case status.Role != admin.RoleLeader && !m.activity.LeaderContact:
		return levelWarning, "receives nothing from a leader"
	case !p.isUp(status.MemberID):
		return levelWarning, "the leader receives nothing from it"
	case status.Disk != nil && status.Disk.Low:
		return levelWarning, "is low on disk space"
	}
	return levelOK, ""
}

// describeSilent returns the level and the note for a member that does not respond to the page. That need not be
// critical, because the member may work while only the page cannot reach it.
func (p *currentState) describeSilent(m *memberState, id string) (level, string) {
	isStarting := m.Process == ProcessRunning && p.leader != nil && id == ""

	switch {
	case m.isHalted():
		return levelCritical, m.Problem
	// The page's first request is still in flight, or the process of a new member is starting.
	case m.URL != "" && m.received.IsZero() && (m.err == nil || isStarting):
		return levelUnknown, cmp.Or(m.Problem, "has not answered yet")
	case p.isUp(id):
		return levelUnknown, "is up, but this page cannot reach it: " + m.noAnswerReason()
	// Nothing shows that the member has failed: neither its probe, nor the leader.
	case m.Probe.MayServe() && !p.isDown(id):
		return levelUnknown, m.noAnswerReason()
	}
	return levelCritical, m.noAnswerReason()
}

// noAnswerReason explains why the member does not respond.
func (m *memberState) noAnswerReason() string {
	reason := "no answer in time"
	if m.URL == "" {
		reason = "its address is unknown"
	} else if m.err != nil && !errors.Is(m.err, context.DeadlineExceeded) {
		reason = m.err.Error()
		if failed, ok := errors.AsType[*url.Error](m.err); ok {
			reason = failed.Err.Error() // without the method and the URL
		}
	}
	return cmp.Or(m.Problem, reason)
}
