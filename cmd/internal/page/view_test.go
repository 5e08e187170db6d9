package page

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/admin"
)

// A view is everything that the live page displays. It is computed from two inputs: the Source's description of the
// cluster (for example from Kubernetes), and each member's response to the page. These tests fake both inputs.

// fakeCluster holds what the Source and the members report about a cluster. A member's ID is its name in upper case.
type fakeCluster struct {
	now     time.Time
	cluster Cluster
	answers map[string]*admin.Activity // by name; a member without an entry does not respond
}

// newFakeCluster returns a healthy cluster whose first member is the leader in term 5.
func newFakeCluster(names ...string) *fakeCluster {
	w := &fakeCluster{now: time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC), answers: map[string]*admin.Activity{}}
	membership := &admin.Membership{Index: 1, Committed: true, Members: voters(names...)}

	w.cluster.Complete = true
	for _, name := range names {
		member := Member{Name: name, URL: "http://" + name, Probe: admin.ProbeReady}
		w.cluster.Members = append(w.cluster.Members, member)
		w.answers[name] = &admin.Activity{
			Time:          w.now,
			LeaderContact: true,
			Status: admin.Status{
				MemberID:   strings.ToUpper(name),
				State:      admin.StateJoined,
				Role:       admin.RoleFollower,
				Term:       5,
				Leader:     strings.ToUpper(names[0]),
				Open:       true,
				Ready:      true,
				Membership: membership,
			},
		}
	}

	leader := w.answers[names[0]]
	leader.LeaderContact = false
	leader.Status.Role = admin.RoleLeader
	for _, voter := range membership.Members[1:] {
		progress := admin.Progress{ID: voter.ID, Active: true, Mode: "stream"}
		leader.Status.Progress = append(leader.Status.Progress, progress)
	}
	return w
}

func voters(names ...string) (members []admin.Member) {
	for _, name := range names {
		members = append(members, admin.Member{ID: strings.ToUpper(name), Name: name, Suffrage: admin.SuffrageVoter})
	}
	return members
}

func (w *fakeCluster) status(name string) *admin.Status { return &w.answers[name].Status }

// hideFromPage makes the members unreachable from the page, but not from each other.
func (w *fakeCluster) hideFromPage(names ...string) {
	for _, name := range names {
		delete(w.answers, name)
	}
}

// cutOff partitions a follower from the leader, a.
func (w *fakeCluster) cutOff(name string) {
	w.answers[name].LeaderContact = false
	for i, progress := range w.status("a").Progress {
		if progress.ID == strings.ToUpper(name) {
			w.status("a").Progress[i].Active = false
		}
	}
}

// The values for the ready argument of slowDisks.
const (
	stillReady = true
	notReady   = false
)

// slowDisks makes the members report a slow disk, and sets their readiness.
func (w *fakeCluster) slowDisks(ready bool, names ...string) {
	for _, name := range names {
		w.status(name).Ready = ready
		w.status(name).Unhealthy = &admin.Unhealthy{Cause: admin.CauseDisk, Message: "its disk is slow"}
	}
}

// loseLeader makes the leader, a, fail, and makes the followers notice it.
func (w *fakeCluster) loseLeader() {
	w.hideFromPage("a")
	for _, answer := range w.answers {
		answer.LeaderContact = false
	}
}

// observe returns the observation after one poll of all members.
func (w *fakeCluster) observe() *observation {
	o := newObservation()
	o.setCluster(w.cluster, nil)

	for _, member := range w.cluster.Members {
		if activity := w.answers[member.Name]; activity != nil {
			o.add(answer{name: member.Name, activity: *activity, received: w.now})
		} else {
			o.add(answer{name: member.Name, err: errors.New("connection refused")})
		}
	}
	return o
}

func (w *fakeCluster) view() *view { return newView(w.observe(), false, w.now) }

// The headlines of a cluster that is serving.
const (
	survivesOne     = "The cluster is serving, and can survive the failure of 1 member."
	survivesNone    = "The cluster is serving, but cannot survive the next failure of a member."
	survivesUnknown = "The cluster is serving, but it is unknown how many failures it can survive."
)

// summaryCase changes a healthy cluster of a (the leader), b and c, and specifies the page's resulting summary.
type summaryCase struct {
	change    func(*fakeCluster)
	wantLevel level
	wantText  string // the headline, followed by the details
}

func runSummaryCases(t *testing.T, cases map[string]summaryCase) {
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster("a", "b", "c")
			test.change(w)

			got := w.view().Summary
			if got.Level != test.wantLevel {
				t.Errorf("Level = %s, want %s", got.Level, test.wantLevel)
			}
			if text := strings.TrimSpace(got.Text + " " + got.Detail); text != test.wantText {
				t.Errorf("summary:\ngot  %s\nwant %s", text, test.wantText)
			}
		})
	}
}

func TestSummaryOfHealthyCluster(t *testing.T) {
	runSummaryCases(t, map[string]summaryCase{
		"healthy": {
			change:    func(*fakeCluster) {},
			wantLevel: levelOK,
			wantText:  survivesOne,
		},
		"the operator's current step is appended": {
			change:    func(w *fakeCluster) { w.cluster.Operator = "The operator restarts c." },
			wantLevel: levelOK,
			wantText:  survivesOne + " The operator restarts c.",
		},
		"a checksum mismatch counts only if the current leader reports it": {
			change:    func(w *fakeCluster) { w.status("b").Suspected = 7 },
			wantLevel: levelOK,
			wantText:  survivesOne,
		},
	})
}

// A member must not count as failed just because the page cannot reach it.
func TestSummaryIfThePageCannotReachMembers(t *testing.T) {
	runSummaryCases(t, map[string]summaryCase{
		"the page cannot reach c": {
			change:    func(w *fakeCluster) { w.hideFromPage("c") },
			wantLevel: levelOK,
			wantText:  survivesOne,
		},
		"the page cannot reach the leader": {
			change:    func(w *fakeCluster) { w.hideFromPage("a") },
			wantLevel: levelWarning,
			wantText:  survivesUnknown,
		},
		"the page reaches only a follower that is cut off": {
			change: func(w *fakeCluster) {
				w.cutOff("c")
				w.hideFromPage("a", "b")
			},
			wantLevel: levelUnknown,
			wantText:  "It is unknown whether the cluster is serving: too few members answer this page.",
		},
		"no member answers": {
			change:    func(w *fakeCluster) { w.hideFromPage("a", "b", "c") },
			wantLevel: levelUnknown,
			wantText:  "It is unknown whether the cluster is serving: no member answers this page.",
		},
	})
}

func TestSummaryOfDegradedCluster(t *testing.T) {
	runSummaryCases(t, map[string]summaryCase{
		"a follower answers the page, but is cut off from the leader": {
			change:    func(w *fakeCluster) { w.cutOff("c") },
			wantLevel: levelWarning,
			wantText:  survivesNone + " c is down or cut off.",
		},
		"a follower is frozen, and the leader has not noticed": {
			change:    func(w *fakeCluster) { w.cluster.Members[2].Process = ProcessFrozen },
			wantLevel: levelWarning,
			wantText:  survivesNone + " c is down or cut off.",
		},
		"a follower is unhealthy": {
			change:    func(w *fakeCluster) { w.slowDisks(notReady, "c") },
			wantLevel: levelWarning,
			wantText:  survivesNone + " c is unhealthy: its disk is slow.",
		},
		"both followers are unhealthy, but ready": {
			change:    func(w *fakeCluster) { w.slowDisks(stillReady, "b", "c") },
			wantLevel: levelWarning,
			wantText:  survivesNone + " b is unhealthy: its disk is slow. c is unhealthy: its disk is slow.",
		},
		"disk space is low": {
			change:    func(w *fakeCluster) { w.status("a").NoSpace = true },
			wantLevel: levelWarning,
			wantText: "The cluster is serving only reads and deletes, and can survive the failure of 1 member. " +
				"Disk space is low.",
		},
	})
}

func TestSummaryOfRiskyPlacement(t *testing.T) {
	runSummaryCases(t, map[string]summaryCase{
		"a majority on one node": {
			change: func(w *fakeCluster) {
				w.cluster.Members[1].Node = "n"
				w.cluster.Members[2].Node = "n"
			},
			wantLevel: levelWarning,
			wantText:  survivesOne + " It cannot survive the loss of node n.",
		},
		"a majority in one of two zones": {
			change: func(w *fakeCluster) {
				for i, zone := range []string{"x", "y", "y"} {
					w.cluster.Members[i].Zone = zone
				}
			},
			wantLevel: levelWarning,
			wantText:  survivesOne + " It cannot survive the loss of zone y.",
		},
	})
}

func TestSummaryOfOutage(t *testing.T) {
	runSummaryCases(t, map[string]summaryCase{
		"the leader is killed, and the followers have not noticed": {
			change:    func(w *fakeCluster) { w.cluster.Members[0].Process = ProcessStopped },
			wantLevel: levelCritical,
			wantText:  "The cluster is not serving at the moment: it has to elect a leader. a is down or cut off.",
		},
		"the leader fails": {
			change:    (*fakeCluster).loseLeader,
			wantLevel: levelCritical,
			wantText: "The cluster is not serving at the moment: it has to elect a leader. " +
				"a does not answer this page.",
		},
		"the leader is alone": {
			change: func(w *fakeCluster) {
				w.cutOff("b")
				w.cutOff("c")
			},
			wantLevel: levelCritical,
			wantText: "The cluster is not serving: it has no quorum, with 1 of 3 voters up. " +
				"b and c are down or cut off.",
		},
		"a joint configuration has no majority of its old voters a and b": {
			change: func(w *fakeCluster) {
				members := w.status("a").Membership.Members
				members[1].Suffrage = admin.SuffrageOutgoing
				members[2].Suffrage = admin.SuffrageIncoming
				w.cutOff("b")
			},
			wantLevel: levelCritical,
			wantText:  "The cluster is not serving: it has no quorum, with 2 of 3 voters up. b is down or cut off.",
		},
		"both followers are unhealthy, and not ready": {
			change:    func(w *fakeCluster) { w.slowDisks(notReady, "b", "c") },
			wantLevel: levelCritical,
			wantText: "The cluster is not serving writes: too few voters can write to their disks. " +
				"b is unhealthy: its disk is slow. c is unhealthy: its disk is slow.",
		},
		"no member is ready": {
			change: func(w *fakeCluster) {
				for name := range w.answers {
					w.status(name).Ready = false
				}
			},
			wantLevel: levelCritical,
			wantText:  "The cluster is not serving: it has a leader, but no member is ready for clients.",
		},
	})
}

func TestStaleResponsesGiveUnknownState(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	v := newView(w.observe(), false, w.now.Add(answerLifetime))

	if got := v.Summary.Level; got != levelUnknown {
		t.Errorf("Summary.Level = %q, want %q", got, levelUnknown)
	}
	if !v.Members[0].Stale {
		t.Error("the leader's row: Stale = false, want true")
	}
}

// Member a still believes that it leads term 5, but b has won term 6.
func TestDeposedLeader(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.status("b").Role = admin.RoleLeader
	w.status("b").Term = 6
	w.status("b").Progress = []admin.Progress{{ID: "A"}, {ID: "C", Active: true}}

	v := w.view()
	if got := v.Summary.Leader; got != "b" {
		t.Errorf("Summary.Leader = %q, want b", got)
	}
	if got := v.Summary.Up; got != 2 {
		t.Errorf("Summary.Up = %d, want 2", got)
	}
	if got := v.Members[0].Level; got != levelWarning {
		t.Errorf("the old leader's row: Level = %q, want %q", got, levelWarning)
	}
}

// The member table must cap a follower's indexes at the leader's, and must fall back to the leader's replication
// progress for a member that does not respond. Held is the last index in a member's log.
func TestRows(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	setLog := func(name string, applied, commit, last uint64) {
		w.status(name).Applied = applied
		w.status(name).Commit = commit
		w.status(name).Last = last
	}
	setLog("a", 98, 100, 103)
	setLog("b", 104, 105, 109) // b responded later than a, so its indexes must be capped
	w.status("a").Progress[0].Match = 101
	w.status("a").Progress[1].Match = 40

	// The page cannot reach c, so it knows only that the leader has replicated 40 entries to c.
	w.cutOff("c")
	w.hideFromPage("c")
	w.cluster.Members[2].Problem = "its node is not ready"

	rows := w.view().Members
	b, c := rows[1], rows[2]
	got := []uint64{b.Applied, b.Committed, b.Held, *b.Lag}
	if want := []uint64{100, 100, 103, 0}; !slices.Equal(got, want) {
		t.Errorf("b: [Applied Committed Held Lag] = %v, want %v", got, want)
	}

	if c.Held != 40 {
		t.Errorf("c: Held = %d, want 40", c.Held)
	}

	// c lacks 60 of the leader's 100 committed entries.
	if *c.Lag != 60 {
		t.Errorf("c: Lag = %d, want 60", *c.Lag)
	}
	if want := "its node is not ready"; c.Note != want {
		t.Errorf("c: Note = %q, want %q", c.Note, want)
	}
	if c.Level != levelCritical {
		t.Errorf("c: Level = %q, want %q", c.Level, levelCritical)
	}
}

// A new leader has no Match for members that failed before the election. The lag must come from the member's own last
// report (b), and be unknown if there is none (c).
func TestLagUnderANewLeader(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.status("a").Commit = 100
	w.status("b").Commit = 90
	w.cluster.Members[1].Process = ProcessStopped
	w.hideFromPage("c")

	rows := w.view().Members
	if got := *rows[1].Lag; got != 10 {
		t.Errorf("b: Lag = %d, want 10", got)
	}
	if got := rows[2].Lag; got != nil {
		t.Errorf("c: Lag = %d, want nil", *got)
	}
}

// After a recovery or a restore, the cluster ID changes and terms may start again from a lower value. The page must
// show the new cluster's election and trace, even though the old ones have a higher term.
func TestNewClusterUnderTheSameNames(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.status("a").ClusterID = "old"
	w.answers["a"].Trace = &admin.Trace{Term: 9, Proposed: w.now.Add(-time.Minute)}
	w.addEvents("a", 100, admin.Event{Kind: admin.EventElected, Term: 9})
	o := w.observe()

	w = newFakeCluster("a", "b", "c")
	w.status("a").ClusterID = "new"
	w.answers["a"].Trace = &admin.Trace{Term: 5, Proposed: w.now}
	w.addElectionOfA(10, "")
	o.add(answer{name: "a", activity: *w.answers["a"], received: w.now})

	v := newView(o, false, w.now)
	if got := v.Election.Term; got != 5 {
		t.Errorf("Election.Term = %d, want 5", got)
	}
	if got := v.Trace.Term; got != 5 {
		t.Errorf("Trace.Term = %d, want 5", got)
	}
}

// Member c is removed, and a new member takes its name. Until that member responds, its row must have no figures.
func TestNewMemberUnderAnOldName(t *testing.T) {
	tests := map[string]struct {
		members []admin.Member
		// isOmitted is set if the page polls while no member has the name. Otherwise the page is paused.
		isOmitted bool
	}{
		"the new member has not been added yet": {members: voters("a", "b")},
		"the page has seen the old member go":   {members: voters("a", "b"), isOmitted: true},
		"the new member has replaced the old": {
			members: append(voters("a", "b"), admin.Member{ID: "C2", Name: "c", Suffrage: admin.SuffrageLearner}),
		},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster("a", "b", "c")
			w.status("c").Applied = 40
			w.status("c").Disk = &admin.Disk{SizeBytes: 1 << 30}
			o := w.observe()

			if test.isOmitted {
				o.setCluster(Cluster{Members: w.cluster.Members[:2]}, nil)
			} else {
				w.now = w.now.Add(time.Minute)
			}
			o.setCluster(w.cluster, nil)
			w.status("a").Membership = &admin.Membership{Index: 2, Committed: true, Members: test.members}
			o.add(answer{name: "a", activity: *w.answers["a"], received: w.now})

			got := newView(o, false, w.now).Members[2]
			want := row{
				Name:  "c",
				Role:  "silent",
				Level: levelUnknown,
				Note:  "has not answered yet",
				Stale: true,
			}
			if got != want {
				t.Errorf("row = %+v, want %+v", got, want)
			}
		})
	}
}

// A process that has just started refuses connections. That is a fault only if it belongs to the cluster already.
func TestStartingProcess(t *testing.T) {
	w := newFakeCluster("a", "b", "c")
	w.cluster.Members[2].Process = ProcessRunning
	w.cluster.Members = append(w.cluster.Members, Member{Name: "d", URL: "http://d", Process: ProcessRunning})
	w.cutOff("c")
	w.hideFromPage("c")

	rows := w.view().Members
	if got, want := rows[2].Note, "connection refused"; got != want {
		t.Errorf("the voter c: Note = %q, want %q", got, want)
	}
	if got, want := rows[3].Note, "has not answered yet"; got != want {
		t.Errorf("the new member d: Note = %q, want %q", got, want)
	}
}
