package page

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
)

// summary is the top of the page.
type summary struct {
	Level level `json:"level"`
	// Text says whether the cluster serves, and how many failures it survives. Detail says why, and what the operator
	// does.
	Text   string `json:"text"`
	Detail string `json:"detail"`

	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	Voters int    `json:"voters"`
	Up     int    `json:"up"`
	// Survives is the number of further failures that the cluster survives; nil if it is not known to serve.
	Survives *int `json:"survives"`
}

func (p *present) summary(operator string) summary {
	s := summary{Leader: p.name(p.leaderID), Term: p.term, Voters: len(p.voters())}
	for _, voter := range p.voters() {
		if p.isUp(voter.ID) {
			s.Up++
		}
	}

	problems := p.problems()
	s.Level, s.Text = p.outage(s)
	switch s.Level {
	case "":
		s.Survives = new(max(0, p.spare(p.isHealthy)))
		s.Level, s.Text = p.service(*s.Survives, len(problems) > 0)
	case levelUnknown:
		problems = nil
	case levelCritical:
		if p.spare(p.isUp) < 0 { // it steps down within seconds
			s.Leader = ""
		}
	}

	s.Detail = strings.TrimSpace(strings.Join(append(problems, operator), " "))
	return s
}

// outage says why the cluster is not known to serve. It returns empty values if it serves.
func (p *present) outage(s summary) (level, string) {
	answers := func(m memberState) bool { return m.answers }
	mayRun := func(m memberState) bool { return !m.isHalted() }
	isReady := func(m memberState) bool { return m.answers && m.status().Ready }
	hasQuorum := p.spare(p.isUp) >= 0

	switch {
	case len(p.members) == 0:
		return levelUnknown, "The cluster has no members to ask."
	case !slices.ContainsFunc(p.members, mayRun):
		return levelCritical, "The cluster is not serving: no member runs."
	case !slices.ContainsFunc(p.members, answers):
		return levelUnknown, "It is unknown whether the cluster is serving: no member answers this page."
	case s.Voters == 0:
		return levelCritical, "The cluster is not serving: no member that answers belongs to a cluster."
	case !hasQuorum && p.leaderID != "" && p.leader == nil:
		return levelUnknown, "It is unknown whether the cluster is serving: too few members answer this page."
	case !hasQuorum:
		return levelCritical, fmt.Sprintf("The cluster is not serving: it has no quorum, with %d of %s up.",
			s.Up, count(s.Voters, "voter"))
	case p.spare(p.canAcknowledge) < 0:
		return levelCritical, "The cluster is not serving writes: too few voters can write to their disks."
	case p.leaderID == "":
		return levelCritical, "The cluster is not serving at the moment: it has to elect a leader."
	case !slices.ContainsFunc(p.members, isReady):
		return levelCritical, "The cluster is not serving: it has a leader, but no member is ready for clients."
	}
	return "", ""
}

// service describes a cluster that serves.
func (p *present) service(survives int, hasProblems bool) (level, string) {
	serves := "The cluster is serving"
	if p.anyReports(func(s *admin.Status) bool { return s.NoSpace }) {
		serves = "The cluster is serving only reads and deletes"
	}

	if survives == 0 {
		return levelWarning, serves + ", but cannot survive the next failure of a member."
	}

	text := fmt.Sprintf("%s, and can survive the failure of %s.", serves, count(survives, "member"))
	if hasProblems {
		return levelWarning, text
	}
	return levelOK, text
}

// problems returns a sentence for each thing that is wrong with the voters or the data.
func (p *present) problems() []string {
	var down, sentences []string
	for _, voter := range p.voters() {
		if !p.isUp(voter.ID) {
			down = append(down, voter.Name)
		} else if impairment := p.impairment(voter.ID); impairment != "" {
			sentences = append(sentences, voter.Name+" "+impairment+".")
		}
	}

	if len(down) > 0 {
		slices.Sort(down)
		sentences = slices.Insert(sentences, 0, agree(down, "is", "are")+" down or cut off.")
	}
	if place := p.singlePointOfFailure(); place != "" {
		sentences = append(sentences, "It cannot survive the loss of "+place+".")
	}
	if p.anyReports(func(s *admin.Status) bool { return s.NoSpace || (s.Disk != nil && s.Disk.Low) }) {
		sentences = append(sentences, "Disk space is low.")
	}
	if p.leader != nil && len(p.leader.status().Alarms) > 0 {
		sentences = append(sentences, "An alarm blocks writes.")
	}
	// A former leader keeps what it had suspected.
	if p.leader != nil && p.leader.status().Suspected > p.leader.status().Attested {
		sentences = append(sentences, "The members' states differ, and no majority agrees.")
	}
	return sentences
}

// singlePointOfFailure returns a node, or one of several zones, whose loss would stop a cluster that survives the
// failure of any one member. It returns "" if there is none.
func (p *present) singlePointOfFailure() string {
	if p.spare(p.isHealthy) < 1 {
		return ""
	}

	survivesLoss := func(isLost func(*memberState) bool) bool {
		return p.spare(func(id string) bool {
			m := p.find(id)
			return p.isHealthy(id) && (m == nil || !isLost(m))
		}) >= 0
	}

	for _, m := range p.members {
		isInOtherZone := func(x memberState) bool { return x.Zone != "" && x.Zone != m.Zone }
		isOneOfSeveralZones := m.Zone != "" && slices.ContainsFunc(p.members, isInOtherZone)

		switch {
		case m.Node != "" && !survivesLoss(func(x *memberState) bool { return x.Node == m.Node }):
			return "node " + m.Node
		case isOneOfSeveralZones && !survivesLoss(func(x *memberState) bool { return x.Zone == m.Zone }):
			return "zone " + m.Zone
		}
	}
	return ""
}

// anyReports reports whether the status of a member that answers meets a condition.
func (p *present) anyReports(condition func(*admin.Status) bool) bool {
	return slices.ContainsFunc(p.members, func(m memberState) bool { return m.answers && condition(m.status()) })
}
