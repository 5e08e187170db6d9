package page

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
)

const (
	// maxEntries is the maximum length of the timeline.
	maxEntries = 200
	// electionSpan is the time after the loss of a leader within which an election is shown as part of the same event.
	electionSpan = 3 * time.Second
)

// entry is one line of the timeline.
type entry struct {
	Time    time.Time `json:"time"`
	Kind    entryKind `json:"kind"`
	Text    string    `json:"text"`
	Warning bool      `json:"warning,omitempty"`
}

type entryKind string

const (
	entryElection   entryKind = "election"
	entryMembership entryKind = "membership"
	entryMember     entryKind = "member"
	entryOperation  entryKind = "operation"
)

// newTimeline returns the events within the history window, newest first.
func newTimeline(o *observation, elections []election, now time.Time) []entry {
	entries := membershipEntries(o)

	for _, e := range elections {
		text := fmt.Sprintf("%s was elected in term %d. %s", e.Candidate, e.Term, e.Cause)
		entries = append(entries, entry{Time: e.Time, Kind: entryElection, Text: text})
	}

	for _, name := range o.reporters() {
		entries = append(entries, memberEntries(o, name, elections)...)
	}

	for _, op := range o.cluster.Operations {
		entries = append(entries, entry{Time: op.Time, Kind: entryOperation, Text: op.Text, Warning: op.Warning})
	}

	entries = slices.DeleteFunc(entries, func(e entry) bool { return now.Sub(e.Time) > window })
	slices.SortStableFunc(entries, func(a, b entry) int { return b.Time.Compare(a.Time) })
	return entries[:min(len(entries), maxEntries)]
}

// memberEntries returns entries for the times the member started, stepped down or lost its leader. The last two are
// omitted if an election followed within electionSpan, because the election's entry already gives the cause.
func memberEntries(o *observation, name string, elections []election) []entry {
	var entries []entry
	for _, event := range o.reports[name].events {
		followsEvent := func(e election) bool { return e.Term > event.Term && e.Time.Sub(event.Time) < electionSpan }
		next := entry{Time: event.Time, Kind: entryMember, Warning: true}

		switch {
		case event.Kind == admin.EventStarted:
			next.Text = name + " started."
			next.Warning = false
		case event.Kind == admin.EventStepDown && !slices.ContainsFunc(elections, followsEvent):
			next.Text = stepDownText(name, event)
			next.Warning = handoverCause(o, name, event.Term+1, event) == ""
		case isLossOfLeader(o, name, event) && !slices.ContainsFunc(elections, followsEvent):
			next.Text = silenceText(name, event)
		default:
			continue
		}
		entries = append(entries, next)
	}
	return entries
}

// isLossOfLeader reports whether the event shows that the named member has lost its leader through a fault. A removed
// member also times out, because the leader no longer sends it heartbeats.
func isLossOfLeader(o *observation, name string, event admin.Event) bool {
	if event.Kind != admin.EventTimeout || event.Peer == "" {
		return false
	}
	return !o.wasRemovedBefore(name, event) && handoverCause(o, event.Peer, event.Term, event) == ""
}

// membershipEntries returns one entry for each membership change. Every voter reports the same change, so the earliest
// report determines the time.
func membershipEntries(o *observation) []entry {
	first := map[uint64]admin.Event{}
	for _, r := range o.reports {
		for _, event := range r.events {
			known, isKnown := first[event.Index]
			if event.Kind == admin.EventMembership && (!isKnown || event.Time.Before(known.Time)) {
				first[event.Index] = event
			}
		}
	}

	entries := []entry{}
	for _, event := range first {
		if text := describeChange(event.Previous, event.Members); text != "" {
			entries = append(entries, entry{Time: event.Time, Kind: entryMembership, Text: text})
		}
	}
	return entries
}

// describeChange describes the difference between two memberships. It returns "" for an address change, and for
// entering a joint configuration, because the result is described when the joint configuration ends.
func describeChange(before, after []admin.Member) string {
	// suffrages starts with all earlier members. The second loop deletes those that remain, leaving the removed
	// members.
	suffrages := map[string]admin.Suffrage{}
	for _, member := range before {
		suffrages[member.ID] = member.Suffrage
	}

	var added, promoted, removed []string
	for _, member := range after {
		was := suffrages[member.ID]
		delete(suffrages, member.ID)

		switch {
		case member.Suffrage == admin.SuffrageLearner && was == "":
			added = append(added, member.Name)
		case member.Suffrage == admin.SuffrageVoter && was != admin.SuffrageVoter:
			promoted = append(promoted, member.Name)
		}
	}

	for _, member := range before {
		if _, isGone := suffrages[member.ID]; isGone {
			removed = append(removed, member.Name)
		}
	}

	return strings.TrimSpace(sentence(added, "joined as a learner. ", "joined as learners. ") +
		sentence(promoted, "became a voter. ", "became voters. ") +
		sentence(removed, "was removed. ", "were removed. "))
}

// sentence is like withVerb, but sorts the names, and returns "" if there are none.
func sentence(names []string, singular, plural string) string {
	if len(names) == 0 {
		return ""
	}
	return withVerb(slices.Sorted(slices.Values(names)), singular, plural)
}
