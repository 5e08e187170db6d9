package status

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// healthy returns a healthy cluster with the voters a, b and c, and the report of its leader, a.
func healthy() (*Cluster, *admin.Status) {
	c := &Cluster{ClusterID: "1"}
	membership := &admin.Membership{}
	for _, name := range []string{"a", "b", "c"} {
		voter := admin.Member{ID: name, Name: name, Suffrage: admin.SuffrageVoter}
		membership.Members = append(membership.Members, voter)
		c.Members = append(c.Members, Member{Name: name, Report: &admin.Status{
			MemberID:   name,
			ClusterID:  "1",
			Name:       name,
			State:      admin.StateJoined,
			Role:       admin.RoleFollower,
			Open:       true,
			Ready:      true,
			Quorate:    true,
			Membership: membership,
		}})
	}

	leader := c.Members[0].Report
	leader.Role = admin.RoleLeader
	leader.Progress = []admin.Progress{{ID: "b", Active: true, Caught: true}, {ID: "c", Active: true, Caught: true}}
	return c, leader
}

// freezeDisk makes the member report a frozen disk.
func freezeDisk(m Member) {
	m.Report.Ready = false
	m.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseDisk, Message: "frozen"}
}

func TestUnjoinedMembersAreExpectedDuringMigration(t *testing.T) {
	for _, migration := range []*admin.Migration{nil, {}} {
		c := &Cluster{Members: []Member{
			{Name: "a", Report: &admin.Status{State: admin.StateUnjoined, Migration: migration}},
			{Name: "b", Report: &admin.Status{State: admin.StateUnjoined}},
		}}
		c.Assess()

		var text strings.Builder
		c.Write(&text)
		warns := strings.Contains(text.String(), "has not joined")
		if want := migration == nil; warns != want {
			t.Errorf("migration %v: warns about unjoined members = %t, want %t:\n%s", migration, warns, want, &text)
		}
	}
}

// Each case changes the reports of a healthy cluster, and checks the printed status and the exit code. l is the report
// of the leader, a. l.Progress[1] is the leader's view of c, and c.Members[2] holds c's own report.
func TestAssess(t *testing.T) {
	tests := []struct {
		want   string // a part of the output
		exit   error
		change func(c *Cluster, leader *admin.Status)
	}{
		{"survives 1 failure", nil, func(*Cluster, *admin.Status) {}},
		{"c: it has not caught up", ExitWarning, func(_ *Cluster, l *admin.Status) { l.Progress[1].Caught = false }},
		{"c: the leader gets no replies", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Progress[1].Active = false
		}},

		// Low disk space and alarms block writes for all clients.
		{"puts are rejected", ExitFailed, func(_ *Cluster, l *admin.Status) { l.NoSpace = true }},
		{"Available: only for reads", ExitFailed, func(_ *Cluster, l *admin.Status) { l.NoSpace = true }},
		{"for deletes by root", ExitFailed, func(_ *Cluster, l *admin.Status) {
			l.NoSpace = true
			l.Disk = &admin.Disk{Out: true}
		}},
		{"cluster has taken over", ExitFailed, func(_ *Cluster, l *admin.Status) { l.Alarms = []string{"CORRUPT"} }},
		{"NOSPACE: clear it with", ExitFailed, func(_ *Cluster, l *admin.Status) { l.Alarms = []string{"NOSPACE"} }},
		{"etcdctl alarm disarm", ExitFailed, func(_ *Cluster, l *admin.Status) { l.Alarms = []string{"CORRUPT"} }},

		// Unhealthy members cause a warning as long as the cluster serves clients.
		{"c: it is unhealthy (Disk): frozen", ExitWarning, func(c *Cluster, _ *admin.Status) {
			freezeDisk(c.Members[2])
		}},
		{"another failure would stop it", ExitWarning, func(c *Cluster, _ *admin.Status) { freezeDisk(c.Members[2]) }},
		{"Unavailable: too few voters can write", ExitFailed, func(c *Cluster, _ *admin.Status) {
			freezeDisk(c.Members[1])
			freezeDisk(c.Members[2])
		}},
		{"a: it is unhealthy (Lagging): slow", ExitWarning, func(c *Cluster, _ *admin.Status) {
			for _, m := range c.Members {
				m.Report.Leader = "a"
				m.Report.Quorate = false
				m.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseLagging, Message: "slow"}
			}
		}},
		{"a: it is unhealthy (NoLeader): DNS", ExitFailed, func(c *Cluster, _ *admin.Status) {
			for _, m := range c.Members {
				m.Report.Quorate = false
				m.Report.Ready = false
				m.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseNoLeader, Message: "DNS"}
			}
		}},

		// Obstacle is the reason why the leader cannot connect to a member.
		{"joined the cluster: the leader cannot connect to it (DNS)", ExitWarning, func(c *Cluster, l *admin.Status) {
			c.Members[2].Report.State = admin.StateUnjoined
			l.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
		}},
		{"c: the leader cannot connect to it (DNS)", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
		}},
		{"c: it was added, but the leader cannot connect to it (DNS)", ExitWarning, func(c *Cluster, l *admin.Status) {
			c.Members[2] = Member{Name: "c", ID: "c", NoAnswerReason: "no answer"}
			l.Membership.Members[2].Suffrage = admin.SuffrageLearner
			l.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
		}},

		// The members' checksums differ at index 7.
		{"no majority agrees", ExitWarning, func(_ *Cluster, l *admin.Status) { l.Suspected = 7 }},

		// A disk is "filling" below twice LowBytes. Once it is low, it must reach RecoveryBytes again.
		{"a: its disk is filling", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Disk = &admin.Disk{FreeBytes: 150, LowBytes: 100, SizeBytes: 800}
		}},
		{"110 B are free, and puts are accepted again at 125 B", ExitFailed, func(_ *Cluster, l *admin.Status) {
			l.NoSpace = true
			l.Disk = &admin.Disk{FreeBytes: 110, LowBytes: 100, RecoveryBytes: 125, Low: true}
		}},
		{"90 B are free, and the disk recovers at 125 B", ExitWarning, func(c *Cluster, _ *admin.Status) {
			c.Members[2].Report.Disk = &admin.Disk{FreeBytes: 90, LowBytes: 100, RecoveryBytes: 125, Low: true}
		}},

		// Problems with the archive and with certificates.
		{"a cannot archive changes: denied", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Archive = &admin.Archive{Problem: "denied"}
		}},
		{"could not prune the archive: denied", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Archive = &admin.Archive{PruneProblem: "denied"}
		}},
		{"specify the branch", ExitWarning, func(_ *Cluster, l *admin.Status) {
			l.Archive = &admin.Archive{RestoreProblem: "specify the branch"}
		}},
		{"a: bad key", ExitWarning, func(_ *Cluster, l *admin.Status) { l.TLS = &admin.TLS{Problem: "bad key"} }},
		{"a: renew it", ExitWarning, func(_ *Cluster, l *admin.Status) { l.TLS = &admin.TLS{Expiring: "renew it"} }},
		{"another failure would stop it", nil, func(_ *Cluster, l *admin.Status) {
			// Joint consensus: the new configuration has two voters.
			l.Membership.Members[2].Suffrage = admin.SuffrageOutgoing
		}},

		// Members that do not respond to the command may still be working.
		{"b: timeout; it has recently answered the leader", ExitWarning, func(c *Cluster, _ *admin.Status) {
			c.Members[1] = Member{Name: "b", NoAnswerReason: "timeout"}
		}},
		{"Unknown: no member has confirmed", ExitUnknown, func(c *Cluster, _ *admin.Status) {
			c.Members[0] = Member{Name: "a", NoAnswerReason: "timeout"}
			c.Members[1] = Member{Name: "b", NoAnswerReason: "timeout"}
			c.Members[2].Report.Quorate = false
		}},

		// An unfinalized upgrade is only a note, which ends with the caller's text about the rollback.
		{"is 0.2, and it is too late", nil, func(c *Cluster, l *admin.Status) {
			l.ClusterVersion = "0.2"
			c.Rollback = "it is too late"
		}},
		{"Unavailable: none of the reachable members has a quorum", ExitFailed, func(c *Cluster, l *admin.Status) {
			l.ClusterID = "2" // its quorum belongs to another cluster
			c.Members[1].Report.Quorate = false
			c.Members[2].Report.Quorate = false
		}},
	}

	for _, test := range tests {
		c, leader := healthy()
		test.change(c, leader)
		c.Assess()

		var text strings.Builder
		c.Write(&text)
		if !strings.Contains(text.String(), test.want) {
			t.Errorf("status output:\n%s\nwant it to contain %q", &text, test.want)
		}
		if got := Exit(c); !errors.Is(got, test.exit) {
			t.Errorf("case %q: Exit = %v, want %v; output:\n%s", test.want, got, test.exit, &text)
		}

		// Every warning and failure must refer to an existing runbook.
		for _, check := range c.Checks {
			if check.Result.rank() >= Warning.rank() && !slices.Contains(api.Runbooks(), check.Runbook) {
				t.Errorf("check %q: runbook = %q, want one from api.Runbooks", check.Message, check.Runbook)
			}
		}
	}
}

func TestRunbookNamesMatchAPI(t *testing.T) {
	for _, name := range []string{
		runbookQuorumLost,
		runbookMemberUnhealthy,
		runbookLowDiskSpace,
		runbookAlarmActive,
		runbookArchiveFailing,
		runbookCertificateProblem,
		runbookMemberUnreachable,
	} {
		if !slices.Contains(api.Runbooks(), name) {
			t.Errorf("api.Runbooks = %q, want it to include %s", api.Runbooks(), name)
		}
	}
}

// Behind is unknown for a member that has not replied to the current leader.
func TestBehindIsUnknownUntilMemberReplies(t *testing.T) {
	c, leader := healthy()
	leader.Commit = 9
	leader.Progress[0].Match = 7
	c.Assess()

	if got := c.Members[1].Behind; got == nil {
		t.Error("b: Behind = nil, want 2")
	} else if *got != 2 {
		t.Errorf("b: Behind = %d, want 2", *got)
	}
	if got := c.Members[2].Behind; got != nil {
		t.Errorf("c: Behind = %d, want nil", *got)
	}
}

// Member a responded at its peer port plus 1, so b is expected at its own peer port plus 1.
func TestGuessURLs(t *testing.T) {
	members := []admin.Member{{ID: "a", PeerAddress: "one:2380"}, {ID: "b", PeerAddress: "[::1]:2390"}}
	report := admin.Status{MemberID: "a", Membership: &admin.Membership{Members: members}}

	got := guessURLs(answer{base: "https://alias:2381", report: report})
	if want := map[string]string{"a": "https://alias:2381", "b": "https://[::1]:2391"}; !maps.Equal(got, want) {
		t.Errorf("guessURLs = %v, want %v", got, want)
	}
}
