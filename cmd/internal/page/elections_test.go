package page

import (
	"slices"
	"testing"
	"time"

	"raftsman.dev/api/admin"
)

// The live page reconstructs elections from the Raft events that each member reports. These tests add events to a
// fakeCluster of a, b and c, in which a is the leader in term 5, and check what the page then shows.

// addEvents adds events to the named member's response, dated secondsAgo by that member's clock.
func (w *fakeCluster) addEvents(name string, secondsAgo int, events ...admin.Event) {
	answer := w.answers[name]
	for _, event := range events {
		event.Time = answer.Time.Add(-time.Duration(secondsAgo) * time.Second)
		answer.Events = append(answer.Events, event)
	}
}

// addElectionOfA makes member a win term 5 with c's vote. transferredBy is the leader that transferred its leadership
// to a, or "" if the election followed a timeout.
func (w *fakeCluster) addElectionOfA(secondsAgo int, transferredBy string) {
	w.addEvents("a", secondsAgo,
		admin.Event{Kind: admin.EventCampaign, Term: 5, Peer: transferredBy},
		admin.Event{Kind: admin.EventVote, Term: 5, Peer: "c", Granted: true},
		admin.Event{Kind: admin.EventElected, Term: 5, Members: voters("a", "b", "c")},
	)
}

// following returns the event that a member has learned of the leader of a term.
func following(leader string, term uint64) admin.Event {
	return admin.Event{Kind: admin.EventFollowing, Term: term, Peer: leader}
}

// timeout returns the event that a member has heard nothing from its leader for 1.2 s. leader is "" if it had none.
func timeout(leader string, term uint64) admin.Event {
	return admin.Event{Kind: admin.EventTimeout, Term: term, Peer: leader, Silence: 1200 * time.Millisecond}
}

func stepDown(term uint64, reason string) admin.Event {
	return admin.Event{Kind: admin.EventStepDown, Term: term, Reason: reason}
}

// removal returns the event that the named member was removed from a, b and c.
func removal(name string) admin.Event {
	all := voters("a", "b", "c")
	others := slices.DeleteFunc(slices.Clone(all), func(m admin.Member) bool { return m.Name == name })
	return admin.Event{Kind: admin.EventMembership, Index: 9, Previous: all, Members: others}
}

// In each case, a has won the election in term 5, and the page must explain why that election took place.
func TestCauseOfAnElection(t *testing.T) {
	tests := map[string]struct {
		addEvents func(*fakeCluster)
		wantCause string
	}{
		"a restart hides the earlier timeout": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 20, following("b", 3), timeout("b", 3), admin.Event{Kind: admin.EventStarted})
				w.addEvents("a", 10, timeout("", 4))
				w.addElectionOfA(10, "")
			},
			wantCause: "a started, and found no leader.",
		},
		"the old leader timed out": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 10, following("b", 4), timeout("b", 4))
				w.addElectionOfA(10, "")
				w.addEvents("b", 5, stepDown(4, "a is in a higher term")) // a consequence, not the cause
			},
			wantCause: "The leader b fell silent: a received nothing from it for 1.2 s.",
		},
		"the old leader closed its connection": {
			addEvents: func(w *fakeCluster) {
				stopped := admin.Event{Kind: admin.EventTimeout, Term: 4, Peer: "b", Stopped: true}
				w.addEvents("a", 10, following("b", 4), stopped)
				w.addElectionOfA(10, "")
			},
			wantCause: "The leader b stopped: it closed its connection to a, and no longer answered.",
		},
		"the old leader stepped down before the timeout": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("b", 12, stepDown(4, "its disk does not respond"))
				w.addEvents("a", 10, following("b", 4), timeout("b", 4))
				w.addElectionOfA(10, "")
			},
			wantCause: "The leader b stepped down: its disk does not respond.",
		},
		"the old leader transferred its leadership": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("b", 10, admin.Event{Kind: admin.EventTransfer, Term: 4, Peer: "a", Reason: "requested"})
				w.addElectionOfA(10, "b")
			},
			wantCause: "The leader b transferred its leadership (requested).",
		},
		"the first election after a transfer timed out": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 12, following("b", 3), admin.Event{Kind: admin.EventCampaign, Term: 4, Peer: "b"})
				w.addEvents("a", 10, timeout("b", 4))
				w.addElectionOfA(10, "")
			},
			wantCause: "The leader b transferred its leadership.",
		},
		"the old leader removed itself and exited": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 12, following("b", 4), removal("b"))
				w.addEvents("a", 10, timeout("b", 4))
				w.addElectionOfA(10, "")
			},
			wantCause: "The leader b was removed from the cluster.",
		},
		"only a follower reports the election": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("c", 10, following("b", 4), following("a", 5))
			},
			wantCause: "The cause is unknown: a has restarted since then, or does not answer.",
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster("a", "b", "c")
			test.addEvents(w)

			got := w.view().Election
			if got == nil {
				t.Fatalf("Election = nil, want one with the cause %q", test.wantCause)
			}
			if got.Cause != test.wantCause {
				t.Errorf("Cause = %q, want %q", got.Cause, test.wantCause)
			}
			if got.Candidate != "a" {
				t.Errorf("Candidate = %q, want a", got.Candidate)
			}
			if !got.Won {
				t.Error("Won = false, want true")
			}
		})
	}
}

// The failover time runs from the old leader's last message until the new leader has won.
func TestFailoverTime(t *testing.T) {
	w := newFakeCluster("a", "b", "c")

	// The first timeout belongs to an earlier outage, and must be ignored. The second occurs 2 s before a wins.
	w.addEvents("a", 30, timeout("c", 3))
	w.addEvents("a", 12, following("b", 4), timeout("b", 4))
	w.addElectionOfA(10, "")
	if got := w.view().Election.FailoverSeconds; got != 3.2 {
		t.Errorf("FailoverSeconds = %v, want 3.2 (1.2 s without a heartbeat and 2 s for the election)", got)
	}

	// The winner was frozen for 20 s. That matters only if it has resumed when it last heard from the old leader.
	for resumedAgo, want := range map[time.Duration]float64{13 * time.Second: 0, time.Minute: 3.2} {
		resumed := w.now.Add(-resumedAgo)
		w.answers["a"].Samples = []admin.Sample{{Time: resumed.Add(-20 * time.Second)}, {Time: resumed}}
		if got := w.view().Election.FailoverSeconds; got != want {
			t.Errorf("the winner resumed %v ago: FailoverSeconds = %v, want %v", resumedAgo, got, want)
		}
	}

	// A leadership transfer is not a failover.
	w = newFakeCluster("a", "b", "c")
	w.addElectionOfA(10, "b")
	if got := w.view().Election.FailoverSeconds; got != 0 {
		t.Errorf("after a leadership transfer: FailoverSeconds = %v, want 0", got)
	}
}

// The ballots include the candidate's own vote, and only the votes from the term that it won.
func TestBallots(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	// A vote in an earlier, lost campaign.
	w.addEvents("a", 12, admin.Event{Kind: admin.EventVote, Term: 4, Peer: "b", Granted: true})
	w.addElectionOfA(10, "")

	want := []ballot{{"a", voteGranted}, {"b", voteMissing}, {"c", voteGranted}}
	if got := w.view().Election.Ballots; !slices.Equal(got, want) {
		t.Errorf("Ballots = %v, want %v", got, want)
	}
}

// A member that restarts and finds a leader has not witnessed an election, because that leader may have been elected at
// any time. The page must show neither that election nor the older one in term 4.
func TestRestartIsNotShownAsElection(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.addEvents("b", 100, admin.Event{Kind: admin.EventElected, Term: 4})
	w.addEvents("c", 10, following("b", 4), admin.Event{Kind: admin.EventStarted}, following("a", 5))

	if got := w.view().Election; got != nil {
		t.Errorf("Election = %+v, want nil", got)
	}
}

// Without a leader, the page shows the attempt that started first.
func TestUndecidedElection(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.addEvents("b", 3, following("a", 5), timeout("a", 5))
	w.addEvents("c", 4, following("a", 5), timeout("a", 5))
	w.loseLeader()

	got := w.view().Election
	if got == nil {
		t.Fatal("Election = nil, want c's attempt")
	}
	if got.Won {
		t.Error("Won = true, want false")
	}
	if got.Candidate != "c" {
		t.Errorf("Candidate = %q, want c", got.Candidate)
	}
}

// The timeline lists operations, elections and membership changes, newest first. It corrects clock skew, shows each
// incident only once, and omits what is older than the history window.
func TestTimeline(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.answers["c"].Time = w.now.Add(-time.Hour) // c's clock is an hour behind
	w.cluster.Operations = []Operation{
		{Time: w.now.Add(-window - time.Second), Text: "Too old."},
		{Time: w.now.Add(-time.Second), Text: "A backup was taken."},
	}

	// change returns the event that the log entry at index has changed d's suffrage. "" means that d is not a member.
	change := func(index uint64, from, to admin.Suffrage) admin.Event {
		event := admin.Event{Kind: admin.EventMembership, Index: index}
		if from != "" {
			event.Previous = []admin.Member{{ID: "D", Name: "d", Suffrage: from}}
		}
		if to != "" {
			event.Members = []admin.Member{{ID: "D", Name: "d", Suffrage: to}}
		}
		return event
	}
	// Member d joins, is promoted and is removed.
	w.addEvents("a", 50, change(10, "", admin.SuffrageLearner))
	w.addEvents("a", 45, change(11, admin.SuffrageLearner, admin.SuffrageIncoming))
	w.addEvents("a", 44, change(12, admin.SuffrageIncoming, admin.SuffrageVoter))
	w.addEvents("a", 30, change(14, admin.SuffrageOutgoing, ""))
	w.addEvents("b", 2, change(10, "", admin.SuffrageLearner)) // b catches up and reports the same change late

	// Member a replaces the leader b. Later, c alone loses contact with a.
	w.addEvents("a", 10, timeout("b", 4))
	w.addElectionOfA(10, "")
	w.addEvents("c", 10, timeout("b", 4), following("a", 5)) // covered by the election's entry
	w.addEvents("c", 5, timeout("a", 5))

	var got []string
	for _, entry := range w.view().Timeline {
		got = append(got, entry.Text)
	}

	want := []string{
		"A backup was taken.",
		"The leader a fell silent: c received nothing from it for 1.2 s.",
		"a was elected in term 5. The leader b fell silent: a received nothing from it for 1.2 s.",
		"d was removed.",
		"d became a voter.",
		"d joined as a learner.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("timeline:\n%q\nwant:\n%q", got, want)
	}
}

// The timeouts and step-downs that a removal or a transfer causes are no faults. Those that are close to one still are.
func TestWarningsAroundPlannedChanges(t *testing.T) {
	transfer := admin.Event{Kind: admin.EventCampaign, Term: 5, Peer: "b"}

	tests := map[string]struct {
		addEvents func(*fakeCluster)
		want      []string
	}{
		"a removed member gets no more heartbeats": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 10, removal("b"))
				w.addEvents("b", 9, timeout("a", 5))
			},
		},
		"the election after a transfer is slow": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 10, transfer)
				w.addEvents("b", 10, stepDown(4, "a campaigns in a higher term"))
				w.addEvents("c", 9, timeout("b", 5))
				w.addEvents("a", 5, admin.Event{Kind: admin.EventElected, Term: 5})
			},
		},
		"a leader has removed itself, and has no successor yet": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("b", 10, removal("b"), stepDown(4, "removed from the membership"))
				w.addEvents("c", 9, timeout("b", 4))
			},
		},
		"a member is removed after it was cut off": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("b", 10, timeout("a", 5))
				w.addEvents("a", 9, removal("b"))
			},
			want: []string{"The leader a fell silent: b received nothing from it for 1.2 s."},
		},
		"another member is removed": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 10, removal("c"))
				w.addEvents("b", 9, timeout("a", 5))
			},
			want: []string{"The leader a fell silent: b received nothing from it for 1.2 s."},
		},
		"a former member with the same name was removed": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 60, removal("b"))
				w.addEvents("b", 9, timeout("a", 5))
			},
			want: []string{"The leader a fell silent: b received nothing from it for 1.2 s."},
		},
		"the leader fails after an earlier transfer": {
			addEvents: func(w *fakeCluster) {
				w.addEvents("a", 60, transfer)
				w.addEvents("c", 9, timeout("b", 6))
			},
			want: []string{"The leader b fell silent: c received nothing from it for 1.2 s."},
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster("a", "b", "c")
			test.addEvents(w)

			var got []string
			for _, entry := range w.view().Timeline {
				if entry.Warning {
					got = append(got, entry.Text)
				}
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("warnings = %q, want %q", got, test.want)
			}
		})
	}
}
