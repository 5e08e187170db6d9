package page

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// This file reconstructs leader elections from the Raft events that the members report (admin.Event), so that the page
// can show why an election started, which steps it took, and who voted.

// election describes one election. It is built from the candidate's events, so all times come from the same clock.
type election struct {
	// Time is when the candidate won. While Won is false, Time and Term refer to the latest step.
	Time      time.Time `json:"time"`
	Term      uint64    `json:"term"`
	Candidate string    `json:"candidate"`
	Won       bool      `json:"won"`
	// Cause explains in one sentence why the election started.
	Cause   string   `json:"cause"`
	Steps   []step   `json:"steps"`
	Ballots []ballot `json:"ballots"`
	// FailoverSeconds is the time from the previous leader's last message until the candidate won. It is 0 if that time
	// is unknown, or if the previous leader transferred its leadership.
	FailoverSeconds float64 `json:"failoverSeconds,omitempty"`
}

// step is one step of an election.
type step struct {
	Time  time.Time       `json:"time"`
	Kind  admin.EventKind `json:"kind"`
	Title string          `json:"title"`
	Text  string          `json:"text"`
}

// ballot is one voter's response to the candidate's vote request.
type ballot struct {
	Name string `json:"name"`
	Vote vote   `json:"vote"`
}

type vote string

const (
	voteGranted vote = "granted"
	voteRefused vote = "refused"
	voteMissing vote = "missing"
)

// findElections returns the elections that were won, oldest first.
func findElections(o *observation) []election {
	byTerm := map[uint64]election{}
	for _, name := range o.reporters() {
		events := o.reports[name].events
		for i, event := range events {
			if event.Kind == admin.EventElected {
				byTerm[event.Term] = wonElection(o, name, events, i)
			}
		}
	}

	for _, name := range o.reporters() {
		addWitnessed(o, byTerm, o.reports[name].events)
	}

	return slices.SortedFunc(maps.Values(byTerm), func(a, b election) int { return cmp.Compare(a.Term, b.Term) })
}

// addWitnessed adds the elections that are known only from a follower's events, because the winner's events are lost.
//
// A member has witnessed an election if it had a leader in one term, and then follows a leader in a later term. The
// first leader after a start does not count, because that leader may have been elected long before.
func addWitnessed(o *observation, byTerm map[uint64]election, events []admin.Event) {
	var lastTerm uint64 // the last term in which the member had a leader since it started
	for _, event := range events {
		switch event.Kind {
		case admin.EventStarted:
			lastTerm = 0
		case admin.EventElected:
			lastTerm = event.Term
		case admin.EventFollowing:
			known, isKnown := byTerm[event.Term]
			// Prefer the winner's account, which has steps. Among followers, prefer the earliest.
			isBetter := !isKnown || (known.Steps == nil && event.Time.Before(known.Time))

			if lastTerm != 0 && event.Term > lastTerm && isBetter {
				byTerm[event.Term] = election{
					Time:      event.Time,
					Term:      event.Term,
					Candidate: event.Peer,
					Won:       true,
					Cause:     witnessedCause(o, event),
				}
			}
			lastTerm = event.Term
		}
	}
}

// witnessedCause returns the cause of an election for which only a follower's EventFollowing is available.
func witnessedCause(o *observation, following admin.Event) string {
	name, transfer, ok := o.findEvent(admin.EventTransfer, following.Term-1)
	if ok && transfer.Peer == following.Peer {
		return transferCause(o, name, following.Term-1)
	}
	return "The cause is unknown: " + following.Peer + " has restarted since then, or does not answer."
}

// findEvent returns the last event of the given kind in the term, and the name of the member that reported it. kind
// must be one that only the term's leader reports.
func (o *observation) findEvent(kind admin.EventKind, term uint64) (string, admin.Event, bool) {
	for name, r := range o.reports {
		for _, event := range slices.Backward(r.events) {
			if event.Kind == kind && event.Term == term {
				return name, event, true
			}
		}
	}
	return "", admin.Event{}, false
}

// wonElection builds the election that the named member won. events[elected] is its EventElected.
func wonElection(o *observation, name string, events []admin.Event, elected int) election {
	won := events[elected]
	e := electionAttempt(o, name, events[:elected])
	e.Time = won.Time
	e.Term = won.Term
	e.Won = true

	// A winner that was frozen does not know when the leader was lost, because it reads old heartbeats as it resumes.
	failover := failoverTime(sinceLastLeader(events[:elected]), won)
	if !o.reports[name].hasResumed(won.Time.Add(-failover), won.Time) {
		e.FailoverSeconds = failover.Seconds()
	}

	e.countVotes(votersOf(won.Members), events)
	e.Steps = append(e.Steps, step{
		Time:  won.Time,
		Kind:  admin.EventElected,
		Title: fmt.Sprintf("Term %d", won.Term),
		Text:  name + " is the leader",
	})
	return e
}

// failoverTime returns how long the winner of an election was without a leader. events are the winner's events since it
// last had a leader. The result may be off by one heartbeat interval.
func failoverTime(events []admin.Event, won admin.Event) time.Duration {
	for _, event := range events {
		if event.Kind == admin.EventTimeout && event.Peer != "" {
			return event.Silence + won.Time.Sub(event.Time)
		}
	}
	return 0
}

// electionAttempt builds an undecided election from the steps that the named member has taken since it last had a
// leader.
func electionAttempt(o *observation, name string, events []admin.Event) election {
	e := election{Candidate: name, Cause: name + " started, and found no leader."}

	var campaign admin.Event
	for _, event := range sinceLastLeader(events) {
		switch event.Kind {
		case admin.EventTimeout:
			e.Cause = cmp.Or(timeoutCause(o, name, event), e.Cause)
			e.addStep(event, "Pre-vote", name+" has no leader, and asks who would vote for it")
		case admin.EventCampaign:
			campaign = event
		}
	}

	// Only the latest campaign is shown. Its Peer is set if a leadership transfer triggered it.
	if campaign.Peer != "" {
		e.Cause = transferCause(o, campaign.Peer, campaign.Term-1)
		e.addStep(admin.Event{Time: campaign.Time, Kind: admin.EventTransfer},
			"Transfer", campaign.Peer+" tells "+name+" to campaign")
	}
	if campaign.Kind != "" {
		e.addStep(campaign, "Candidate", fmt.Sprintf("%s asks for votes in term %d", name, campaign.Term))
	}
	return e
}

// sinceLastLeader returns the events since the member last started or learned of a leader.
func sinceLastLeader(events []admin.Event) []admin.Event {
	for i, event := range slices.Backward(events) {
		switch event.Kind {
		case admin.EventStarted, admin.EventFollowing, admin.EventElected:
			return events[i+1:]
		}
	}
	return events
}

func (e *election) addStep(event admin.Event, title, text string) {
	e.Time = event.Time
	e.Term = event.Term
	e.Steps = append(e.Steps, step{Time: event.Time, Kind: event.Kind, Title: title, Text: text})
}

// countVotes fills in the ballots from the candidate's events, and adds the "Votes" step.
func (e *election) countVotes(voters []admin.Member, events []admin.Event) {
	votes := map[string]vote{e.Candidate: voteGranted}
	granted := 1
	for _, event := range events {
		switch {
		case event.Kind != admin.EventVote || event.Term != e.Term:
		case event.Granted:
			votes[event.Peer] = voteGranted
			granted++
		default:
			votes[event.Peer] = voteRefused
		}
	}

	for _, voter := range voters {
		e.Ballots = append(e.Ballots, ballot{Name: voter.Name, Vote: cmp.Or(votes[voter.Name], voteMissing)})
	}
	slices.SortFunc(e.Ballots, func(a, b ballot) int { return cmp.Compare(a.Name, b.Name) })

	e.Steps = append(e.Steps, step{
		Time:  e.Time,
		Kind:  admin.EventVote,
		Title: "Votes",
		Text:  fmt.Sprintf("%d of %d (%d needed)", granted, len(voters), admin.Majority(len(voters))),
	})
}

// timeoutCause explains why a member started a pre-vote. It returns "" if the member had no leader before.
func timeoutCause(o *observation, name string, timeout admin.Event) string {
	leader, stepDown, ok := o.findEvent(admin.EventStepDown, timeout.Term)

	switch {
	case ok && !stepDown.Time.After(timeout.Time):
		return stepDownText(leader, stepDown)
	case timeout.Peer != "":
		return cmp.Or(handoverCause(o, timeout.Peer, timeout.Term, timeout), silenceText(name, timeout))
	}
	return ""
}

// handoverCause explains why a leader was lost on purpose before event, which is a timeout or the leader's step-down.
// It returns "" unless the leader was removed, or has asked another member to campaign in the term next.
//
// The other members can time out in both cases: a removed leader exits at once, and the election after a transfer may
// be slow. The evidence comes from their events, because the page may not have reached the old leader in time.
func handoverCause(o *observation, leader string, next uint64, event admin.Event) string {
	isTransfer := func(e admin.Event) bool {
		return e.Kind == admin.EventCampaign && e.Term == next && e.Peer == leader
	}

	switch {
	case o.hasEvent(isTransfer):
		return transferCause(o, leader, next-1)
	case o.wasRemovedBefore(leader, event):
		return "The leader " + leader + " was removed from the cluster."
	}
	return ""
}

// wasRemovedBefore reports whether the named member was removed before the event, and at most electionSpan before the
// silence that the event describes. An earlier removal concerns a former member with the same name.
func (o *observation) wasRemovedBefore(name string, event admin.Event) bool {
	hasName := func(m admin.Member) bool { return m.Name == name }
	return o.hasEvent(func(e admin.Event) bool {
		age := event.Time.Sub(e.Time)
		isRecent := age >= 0 && age < event.Silence+electionSpan
		return isRecent && slices.ContainsFunc(e.Previous, hasName) && !slices.ContainsFunc(e.Members, hasName)
	})
}

// hasEvent reports whether any member has reported an event that satisfies condition.
func (o *observation) hasEvent(condition func(admin.Event) bool) bool {
	for _, r := range o.reports {
		if slices.ContainsFunc(r.events, condition) {
			return true
		}
	}
	return false
}

func stepDownText(leader string, stepDown admin.Event) string {
	return fmt.Sprintf("The leader %s stepped down: %s.", leader, stepDown.Reason)
}

// silenceText explains how the named member noticed that it had lost its leader.
func silenceText(name string, timeout admin.Event) string {
	if timeout.Stopped {
		return fmt.Sprintf("The leader %s stopped: it closed its connection to %s, and no longer answered.",
			timeout.Peer, name)
	}

	symptom := "fell silent"
	if timeout.Disconnected {
		symptom = "was unreachable"
	}

	return fmt.Sprintf("The leader %s %s: %s received nothing from it for %.1f s.",
		timeout.Peer, symptom, name, timeout.Silence.Seconds())
}

// transferCause explains why the leader of the given term transferred its leadership.
func transferCause(o *observation, leader string, term uint64) string {
	text := "The leader " + leader + " transferred its leadership"

	_, event, ok := o.findEvent(admin.EventTransfer, term)
	if !ok {
		_, event, ok = o.findEvent(admin.EventStepDown, term) // a removed leader reports only that it stepped down
	}

	if !ok {
		return text + "."
	}
	return text + " (" + event.Reason + ")."
}

// currentElection returns the election to display. While there is no leader, that is the attempt that started first.
// Otherwise it is the last election that was won. It returns nil if no election is known.
func currentElection(o *observation, p *currentState, won []election) *election {
	var current *election
	for _, m := range p.members {
		if p.leaderID != "" || !m.answers {
			continue
		}

		e := electionAttempt(o, m.Name, m.events)
		if len(e.Steps) > 0 && (current == nil || e.Steps[0].Time.Before(current.Steps[0].Time)) {
			current = &e
		}
	}

	if current == nil && len(won) > 0 {
		current = &won[len(won)-1]
	}

	// After a rolling restart, no member may remember the latest election. Showing an older one would be misleading.
	if current != nil && p.leaderID != "" && current.Term < p.term {
		return nil
	}
	return current
}
