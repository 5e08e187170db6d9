package status

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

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

func TestClocks(t *testing.T) {
	for want, clock := range map[Result]*admin.Clock{Passed: {}, Warning: {Problem: "ahead"}, Undetermined: nil} {
		c, _ := healthy()
		c.Members[0].Report.Clock = &admin.Clock{}
		c.Members[1].Report.Clock = &admin.Clock{}
		c.Members[2].Report.Clock = clock
		c.Assess()

		checks := slices.DeleteFunc(c.Checks, func(check Check) bool { return check.Topic != TopicClocks })
		if len(checks) != 1 || checks[0].Result != want {
			t.Errorf("with the report %+v, the checks are %+v, want one with the result %s", clock, checks, want)
		}
	}
}

func TestAssessStandby(t *testing.T) {
	inPhase := func(phase admin.StandbyPhase) func(*Cluster, *admin.Status) {
		return func(_ *Cluster, leader *admin.Status) { leader.Standby = &admin.Standby{Phase: phase} }
	}
	runAssessCases(t, map[string]assessCase{
		"following": {change: inPhase(admin.StandbyFollowing), wantText: "Standby; survives 1 failure"},
		"stalled":   {change: inPhase(admin.StandbyStalled), wantText: "runbook: NotFollowing", wantExit: ExitWarning},
	})
}

// assessCase changes the cluster that healthy returns, and specifies the resulting status. The cluster's Members hold
// the reports of a, b and c, in that order. The leader's Progress holds its own view of b and c.
type assessCase struct {
	change   func(c *Cluster, leader *admin.Status)
	wantText string // a part of the output
	wantExit error  // nil for exit code 0
}

// runAssessCases checks the printed status and the exit code of each case. It also checks that every warning and
// failure refers to an existing runbook.
func runAssessCases(t *testing.T, cases map[string]assessCase) {
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			c, leader := healthy()
			test.change(c, leader)
			c.Assess()

			var text strings.Builder
			c.Write(&text)
			if !strings.Contains(text.String(), test.wantText) {
				t.Errorf("status output:\n%s\nwant it to contain %q", &text, test.wantText)
			}
			if got := Exit(c); !errors.Is(got, test.wantExit) {
				t.Errorf("Exit = %v, want %v; output:\n%s", got, test.wantExit, &text)
			}

			for _, check := range c.Checks {
				if check.Result.rank() >= Warning.rank() && !slices.Contains(api.Runbooks(), check.Runbook) {
					t.Errorf("check %q: runbook = %q, want one from api.Runbooks", check.Message, check.Runbook)
				}
			}
		})
	}
}

// Right after a leadership transfer, the new leader has no reply from some followers, so their Match is 0.
func TestAssessFollowersOfANewLeader(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"a follower that completes reads has caught up": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Progress[1] = admin.Progress{ID: "c", Active: true, Mode: "probe"}
			},
			wantText: "Available",
		},
		"a follower that completes no reads has not": {
			change: func(c *Cluster, leader *admin.Status) {
				leader.Progress[1] = admin.Progress{ID: "c", Active: true, Mode: "probe"}
				c.Members[2].Report.Quorate = false
			},
			wantText: "c: it has not caught up",
			wantExit: ExitWarning,
		},
	})
}

func TestAssessQuorum(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"three healthy voters": {
			change:   func(*Cluster, *admin.Status) {},
			wantText: "survives 1 failure",
		},
		"a joint configuration leads to two voters": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Membership.Members[2].Suffrage = admin.SuffrageOutgoing
			},
			wantText: "another failure would stop it",
		},
		"a follower responds only to the leader": {
			change: func(c *Cluster, _ *admin.Status) {
				c.Members[1] = Member{Name: "b", NoAnswerReason: "timeout"}
			},
			wantText: "b: timeout; it has recently answered the leader",
			wantExit: ExitWarning,
		},
		"only a follower without a quorum responds": {
			change: func(c *Cluster, _ *admin.Status) {
				c.Members[0] = Member{Name: "a", NoAnswerReason: "timeout"}
				c.Members[1] = Member{Name: "b", NoAnswerReason: "timeout"}
				c.Members[2].Report.Quorate = false
			},
			wantText: "Unknown: no member has confirmed",
			wantExit: ExitUnknown,
		},
		"the only member with a quorum belongs to another cluster": {
			change: func(c *Cluster, leader *admin.Status) {
				leader.ClusterID = "2" // its quorum belongs to another cluster
				c.Members[1].Report.Quorate = false
				c.Members[2].Report.Quorate = false
			},
			wantText: "Unavailable: none of the reachable members has a quorum",
			wantExit: ExitFailed,
		},
	})
}

// Obstacle is the reason why the leader cannot connect to a member.
func TestAssessReplication(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"a follower lags": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Progress[1].Caught = false },
			wantText: "c: it has not caught up",
			wantExit: ExitWarning,
		},
		"a follower does not reply to the leader": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Progress[1].Active = false
			},
			wantText: "c: the leader gets no replies",
			wantExit: ExitWarning,
		},
		"the leader cannot connect to a follower": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
			},
			wantText: "c: the leader cannot connect to it (DNS)",
			wantExit: ExitWarning,
		},
		"the leader cannot connect to a member that has not joined": {
			change: func(c *Cluster, leader *admin.Status) {
				c.Members[2].Report.State = admin.StateUnjoined
				leader.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
			},
			wantText: "joined the cluster: the leader cannot connect to it (DNS)",
			wantExit: ExitWarning,
		},
		"neither the leader nor the command reaches a learner": {
			change: func(c *Cluster, leader *admin.Status) {
				c.Members[2] = Member{Name: "c", ID: "c", NoAnswerReason: "no answer"}
				leader.Membership.Members[2].Suffrage = admin.SuffrageLearner
				leader.Progress[1] = admin.Progress{ID: "c", Obstacle: "DNS"}
			},
			wantText: "c: it was added, but the leader cannot connect to it (DNS)",
			wantExit: ExitWarning,
		},
		"the checksums of the members differ at index 7": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Suspected = 7 },
			wantText: "no majority agrees",
			wantExit: ExitWarning,
		},
	})
}

// Unhealthy members cause only a warning as long as the cluster serves clients.
func TestAssessUnhealthyMembers(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"one frozen disk is reported with its cause": {
			change: func(c *Cluster, _ *admin.Status) {
				freezeDisk(c.Members[2])
			},
			wantText: "c: it is unhealthy (Disk): frozen",
			wantExit: ExitWarning,
		},
		"one frozen disk uses up the failure tolerance": {
			change:   func(c *Cluster, _ *admin.Status) { freezeDisk(c.Members[2]) },
			wantText: "another failure would stop it",
			wantExit: ExitWarning,
		},
		"two frozen disks stop the cluster": {
			change: func(c *Cluster, _ *admin.Status) {
				freezeDisk(c.Members[1])
				freezeDisk(c.Members[2])
			},
			wantText: "Unavailable: too few voters can write",
			wantExit: ExitFailed,
		},
		"all members lag, but have a leader": {
			change: func(c *Cluster, _ *admin.Status) {
				for _, m := range c.Members {
					m.Report.Leader = "a"
					m.Report.Quorate = false
					m.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseLagging, Message: "slow"}
				}
			},
			wantText: "a: it is unhealthy (Lagging): slow",
			wantExit: ExitWarning,
		},
		"no member has a leader": {
			change: func(c *Cluster, _ *admin.Status) {
				for _, m := range c.Members {
					m.Report.Quorate = false
					m.Report.Ready = false
					m.Report.Unhealthy = &admin.Unhealthy{Cause: admin.CauseNoLeader, Message: "DNS"}
				}
			},
			wantText: "a: it is unhealthy (NoLeader): DNS",
			wantExit: ExitFailed,
		},
	})
}

// A disk is "filling" below twice LowBytes. Once it is low, it must reach RecoveryBytes again. NoSpace means that the
// cluster rejects puts, which is a failure because it affects all clients.
func TestAssessDiskSpace(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"a filling disk": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Disk = &admin.Disk{FreeBytes: 150, LowBytes: 100, SizeBytes: 800}
			},
			wantText: "a: its disk is filling",
			wantExit: ExitWarning,
		},
		"a low disk on a follower while puts are accepted": {
			change: func(c *Cluster, _ *admin.Status) {
				c.Members[2].Report.Disk = &admin.Disk{FreeBytes: 90, LowBytes: 100, RecoveryBytes: 125, Low: true}
			},
			wantText: "90 B are free, and the disk recovers at 125 B",
			wantExit: ExitWarning,
		},
		"NoSpace is reported as a failed check": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.NoSpace = true },
			wantText: "puts are rejected",
			wantExit: ExitFailed,
		},
		"NoSpace limits the verdict": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.NoSpace = true },
			wantText: "Available: only for reads",
			wantExit: ExitFailed,
		},
		"NoSpace lasts until the disk has recovered": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.NoSpace = true
				leader.Disk = &admin.Disk{FreeBytes: 110, LowBytes: 100, RecoveryBytes: 125, Low: true}
			},
			wantText: "110 B are free, and puts are accepted again at 125 B",
			wantExit: ExitFailed,
		},
		"a reached quota is not blamed on the disk": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.NoSpace = true
				leader.Disk = &admin.Disk{FreeBytes: 700, LowBytes: 100, SizeBytes: 800, QuotaReached: true}
			},
			wantText: "or raise --quota-backend-bytes",
			wantExit: ExitFailed,
		},
		"a full disk also limits deletes": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.NoSpace = true
				leader.Disk = &admin.Disk{Out: true}
			},
			wantText: "for deletes by root",
			wantExit: ExitFailed,
		},
	})
}

// An alarm blocks writes. A migration freezes its source cluster with the CORRUPT alarm, so disarming that alarm
// without checking could leave two clusters that accept writes.
func TestAssessAlarms(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"NOSPACE can simply be cleared": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Alarms = []string{"NOSPACE"} },
			wantText: "NOSPACE: clear it with",
			wantExit: ExitFailed,
		},
		"CORRUPT warns of a migration": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Alarms = []string{"CORRUPT"} },
			wantText: "cluster has taken over",
			wantExit: ExitFailed,
		},
		"CORRUPT also explains how to clear it": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Alarms = []string{"CORRUPT"} },
			wantText: "etcdctl alarm disarm",
			wantExit: ExitFailed,
		},
	})
}

func TestAssessArchive(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"the leader cannot archive": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Archive = &admin.Archive{Problem: "denied"}
			},
			wantText: "a cannot archive changes: denied",
			wantExit: ExitWarning,
		},
		"the leader cannot prune": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Archive = &admin.Archive{PruneProblem: "denied"}
			},
			wantText: "could not prune the archive: denied",
			wantExit: ExitWarning,
		},
		"no backup was verified": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.Archive = &admin.Archive{} },
			wantText: "unchecked",
		},
		"a period is proven": {
			change: func(_ *Cluster, leader *admin.Status) {
				proof := admin.ArchiveProof{From: time.Unix(1, 0), Until: time.Unix(2, 0), Time: time.Unix(3, 0)}
				leader.Archive = &admin.Archive{Proof: proof}
			},
			wantText: "proven from 1970-01-01T00:00:01Z to 1970-01-01T00:00:02Z, at 1970-01-01T00:00:03Z",
		},
		"a verified backup has found damage": {
			change: func(_ *Cluster, leader *admin.Status) {
				proof := admin.ArchiveProof{Problem: "a bad delta", Damage: "a bad delta"}
				leader.Archive = &admin.Archive{Proof: proof}
			},
			wantText: "a bad delta",
			wantExit: ExitWarning,
		},
		"the damage was found earlier": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Archive = &admin.Archive{Proof: admin.ArchiveProof{Damage: "a bad delta"}}
			},
			wantText: "a bad delta",
		},
		"a restore would have a problem": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.Archive = &admin.Archive{RestoreProblem: "specify the branch"}
			},
			wantText: "specify the branch",
			wantExit: ExitWarning,
		},
	})
}

func TestAssessCertificates(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"a key is invalid": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.TLS = &admin.TLS{Problem: "bad key"} },
			wantText: "a: bad key",
			wantExit: ExitWarning,
		},
		"a certificate expires soon": {
			change:   func(_ *Cluster, leader *admin.Status) { leader.TLS = &admin.TLS{Expiring: "renew it"} },
			wantText: "a: renew it",
			wantExit: ExitWarning,
		},
		"a client's certificate expires soon": {
			change: func(_ *Cluster, leader *admin.Status) {
				leader.TLS = &admin.TLS{ClientProblems: []string{"restart the client"}}
			},
			wantText: "a: restart the client",
			wantExit: ExitWarning,
		},
	})
}

// An unfinalized upgrade is only a note, which ends with the caller's text about the rollback.
func TestAssessUpgrade(t *testing.T) {
	runAssessCases(t, map[string]assessCase{
		"the cluster version has not been raised": {
			change: func(c *Cluster, leader *admin.Status) {
				leader.ClusterVersion = "0.2"
				c.Rollback = "it is too late"
			},
			wantText: "is 0.2, and it is too late",
		},
	})
}

func TestRunbookNamesMatchAPI(t *testing.T) {
	for _, name := range []string{
		runbookQuorumLost,
		runbookMemberUnhealthy,
		runbookLowDiskSpace,
		runbookAlarmActive,
		runbookArchiveFailing,
		runbookArchiveUnproven,
		runbookCertificateProblem,
		runbookMemberUnreachable,
		runbookClockSkew,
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
