package page

import (
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
)

// This file writes the headline of the live page. It distinguishes what is known from what the page merely cannot see:
// a member that does not respond to the page may still be serving. The headline reports an outage only if the members'
// responses or their Pods' probes prove it, and otherwise says that the state is unknown.

// summary is the headline at the top of the page, with the key figures.
type summary struct {
	Level level `json:"level"`
	// Text states whether the cluster is serving, and how many failures it can survive. Detail lists the problems and
	// the operator's current activity.
	Text   string `json:"text"`
	Detail string `json:"detail"`

	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	Voters int    `json:"voters"`
	Quorum int    `json:"quorum"`
	// Up is the number of voters that are known to be up. Unknown is the number of other voters that may be up.
	Up      int `json:"up"`
	Unknown int `json:"unknown"`
	// Survives is the number of additional failures that the cluster tolerates, or nil if it is unknown.
	Survives *int `json:"survives"`
}

// summary builds the headline. operator is a sentence about the operator's current activity, and may be empty.
func (p *currentState) summary(operator string) summary {
	s := summary{Term: p.term, Voters: len(p.voters()), Quorum: admin.Majority(len(p.voters()))}
	if p.verdict.Quorum != admin.QuorumLost { // a leader without a quorum steps down within seconds
		s.Leader = p.name(p.leaderID)
	}
	for _, voter := range p.voters() {
		if p.isUp(voter.ID) {
			s.Up++
		} else if !p.isDown(voter.ID) {
			s.Unknown++
		}
	}

	problems := p.problems()
	s.Level, s.Text = p.outage(s)
	switch s.Level {
	case "": // no outage, so the cluster is serving
		s.Survives = p.verdict.Survives
		s.Level, s.Text = p.service(len(problems) > 0)
	case levelUnknown:
		problems = nil // with so few responses, the list would only repeat that members do not answer
	}

	s.Detail = strings.TrimSpace(strings.Join(append(problems, operator), " "))
	return s
}

// outage returns the headline for a cluster that is not serving, or whose state is unknown. It returns empty values if
// the cluster is serving.
func (p *currentState) outage(s summary) (level, string) {
	// For a member that does not answer the page, the only evidence is its Pod's readiness probe.
	answers := func(m memberState) bool { return m.answers }
	mayBeReady := func(m memberState) bool { return !m.answers && m.Probe.MayServe() }
	isReady := func(m memberState) bool {
		return (m.answers && m.status().Ready) || (!m.answers && m.Probe == admin.ProbeReady)
	}
	hasQuorum := p.verdict.Quorum == admin.QuorumPresent

	switch {
	case len(p.members) == 0:
		return levelUnknown, "The cluster has no members to ask."
	case p.verdict.Quorum == admin.QuorumLost:
		return levelCritical, p.describeLostQuorum(s)
	case p.verdict.DisksFail:
		return levelCritical, "The cluster is not serving writes: too few voters can write to their disks."
	case p.verdict.Closed:
		return levelCritical, "The cluster is not serving: it is not open to clients yet."
	case p.verdict.IsStandby:
		return levelWarning, "The cluster is not serving: it is a standby."
	case len(p.verdict.Alarms) > 0:
		return levelCritical, "The cluster is not serving writes: an alarm blocks them."
	case hasQuorum && slices.ContainsFunc(p.members, isReady):
		return "", ""
	case hasQuorum && p.complete && !slices.ContainsFunc(p.members, mayBeReady): // complete: no member is unlisted
		return levelCritical, "The cluster is not serving: it has a leader, but no member is ready for clients."
	case !slices.ContainsFunc(p.members, answers):
		return levelUnknown, "It is unknown whether the cluster is serving: no member answers this page."
	}
	return levelUnknown, "It is unknown whether the cluster is serving: too few members answer this page."
}

// describeLostQuorum returns the headline for a cluster without a quorum, with the most specific cause that is known.
func (p *currentState) describeLostQuorum(s summary) string {
	mayRun := func(m memberState) bool { return m.Probe != admin.ProbeStopped }

	switch {
	case !slices.ContainsFunc(p.members, mayRun):
		return "The cluster is not serving: no member runs."
	case s.Voters == 0:
		return "The cluster is not serving: no member is ready for clients."
	// A majority of the voters is up, so an election can succeed.
	case p.membership.QuorumMargin(func(e admin.Member) bool { return p.isUp(e.ID) }) >= 0:
		return "The cluster is not serving at the moment: it has to elect a leader."
	case s.Unknown > 0:
		return "The cluster is not serving: it has no quorum."
	}
	return fmt.Sprintf("The cluster is not serving: it has no quorum, with %d of %s up.",
		s.Up, count(s.Voters, "voter"))
}

// service returns the headline for a cluster that is serving.
func (p *currentState) service(hasProblems bool) (level, string) {
	serves := "The cluster is serving"
	if p.verdict.NoSpace {
		serves = "The cluster is serving only reads and deletes"
	}

	survives := p.verdict.Survives
	switch {
	case survives == nil:
		return levelWarning, serves + ", but it is unknown how many failures it can survive."
	case *survives == 0:
		return levelWarning, serves + ", but cannot survive the next failure of a member."
	}

	text := fmt.Sprintf("%s, and can survive the failure of %s.", serves, count(*survives, "member"))
	if hasProblems {
		return levelWarning, text
	}
	return levelOK, text
}

// problems returns one sentence for each problem with the voters or the data.
func (p *currentState) problems() []string {
	var down, sentences []string
	for _, voter := range p.voters() {
		if p.isDown(voter.ID) {
			down = append(down, voter.Name)
		} else if !p.isUp(voter.ID) {
			sentences = append(sentences, voter.Name+" does not answer this page.")
		} else if impairment := p.impairment(voter.ID); impairment != "" {
			sentences = append(sentences, voter.Name+" "+impairment+".")
		}
	}

	if len(down) > 0 {
		slices.Sort(down)
		sentences = slices.Insert(sentences, 0, withVerb(down, "is", "are")+" down or cut off.")
	}
	if place := p.singlePointOfFailure(); place != "" {
		sentences = append(sentences, "It cannot survive the loss of "+place+".")
	}
	if p.anyReports(func(s *admin.Status) bool { return s.NoSpace || (s.Disk != nil && s.Disk.Low) }) {
		sentences = append(sentences, "Disk space is low.")
	}
	if alarms := p.verdict.Alarms; len(alarms) > 0 {
		sentences = append(sentences, "A client has activated "+list(alarms)+": "+admin.AlarmRemedy(alarms)+".")
	}
	// The states differ if the newest disagreement (Suspected) is at a later index than the newest agreement
	// (Attested). Use only the current leader's report, because a former leader keeps reporting its last suspected
	// divergence.
	if p.leader != nil && p.leader.status().Suspected > p.leader.status().Attested {
		sentences = append(sentences, "The members' states differ, and no majority agrees.")
	}
	return sentences
}

// singlePointOfFailure returns a node or zone whose loss would stop the cluster, even though the cluster survives the
// failure of any single member. Zones are considered only if there are several. It returns "" if there is none.
func (p *currentState) singlePointOfFailure() string {
	if n := p.verdict.Survives; n == nil || *n == 0 {
		return ""
	}

	survivesLoss := func(isLost func(*memberState) bool) bool {
		return p.membership.QuorumMargin(func(e admin.Member) bool {
			m := p.find(e.ID)
			return slices.Contains(p.verdict.Healthy, e.ID) && (m == nil || !isLost(m))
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

// anyReports reports whether the status of any responding member satisfies condition.
func (p *currentState) anyReports(condition func(*admin.Status) bool) bool {
	return slices.ContainsFunc(p.members, func(m memberState) bool { return m.answers && condition(m.status()) })
}
