package kube

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

// These tests cover Inspect, which collects the output of `kubectl raft status`. newFakeKube returns a healthy
// RaftCluster named demo, with three members that never respond.

// The status must be complete within the timeout, even if no member responds.
func TestUnresponsiveMembersDelayTheStatusOnlyUntilTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeKube().open(t)
		began := time.Now()
		s := c.Inspect(t.Context())

		var text strings.Builder
		s.Write(&text)
		const wantHead = "Available; survives 1 failure (according to the operator)"
		if !strings.Contains(text.String(), wantHead) {
			t.Errorf("output = %q, want it to contain %q", &text, wantHead)
		}
		if took := time.Since(began); took != status.Timeout {
			t.Errorf("Inspect took %v, want %v", took, status.Timeout)
		}
		if got := status.Exit(s); !errors.Is(got, status.ExitWarning) {
			t.Errorf("Exit = %v, want %v", got, status.ExitWarning)
		}
		for _, m := range s.Members {
			if want := "no answer in time"; !strings.Contains(m.NoAnswerReason, want) {
				t.Errorf("%s: NoAnswerReason = %q, want it to contain %q", m.Name, m.NoAnswerReason, want)
			}
		}
	})
}

func TestRequestTimeoutExtendsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeKube().open(t)
		c.client.Timeout = time.Minute

		began := time.Now()
		c.Inspect(t.Context())
		if took := time.Since(began); took != time.Minute {
			t.Errorf("Inspect took %v, want %v", took, time.Minute)
		}
	})
}

// If the Pods cannot be listed, the verdict must come from the operator's status. The test uses the status during a
// replacement, which lists one name twice.
func TestVerdictWhenPodsCannotBeListed(t *testing.T) {
	w := newFakeKube()
	w.viewer = true
	w.cluster.Status.Members = append(w.cluster.Status.Members, api.MemberStatus{Name: "demo-2", ID: "old"})

	c := w.open(t)
	c.client.Objects = interceptor.NewClient(c.client.Objects.(client.WithWatch), interceptor.Funcs{
		List: func(context.Context, client.WithWatch, client.ObjectList, ...client.ListOption) error { return io.EOF },
	})
	if v := c.Inspect(t.Context()).Verdict; v.Source != status.SourceOperator {
		t.Errorf("source of the verdict %q = %s, want %s", v, v.Source, status.SourceOperator)
	}
}

// statusCase changes the healthy cluster, and specifies the resulting status.
type statusCase struct {
	change   func(*fakeKube)
	wantText string // a regular expression that the output must match
	wantExit error  // nil for exit code 0, which also means that there is no warning
}

// runStatusCases checks the output and the exit code of each case, and that the output refers only to existing
// runbooks. The user has the "view" role, which cannot read Secrets and therefore cannot query the members, so the
// status depends only on Kubernetes objects.
func runStatusCases(t *testing.T, cases map[string]statusCase) {
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			w := newFakeKube()
			w.viewer = true
			test.change(w)
			s := w.open(t).Inspect(t.Context())

			var text strings.Builder
			s.Write(&text)
			if !regexp.MustCompile(test.wantText).MatchString(text.String()) {
				t.Errorf("status output:\n%s\nwant a match for %#q", &text, test.wantText)
			}
			if got := status.Exit(s); !errors.Is(got, test.wantExit) {
				t.Errorf("Exit = %v, want %v; output:\n%s", got, test.wantExit, &text)
			}

			for _, check := range s.Checks {
				if check.Runbook != "" && !slices.Contains(api.Runbooks(), check.Runbook) {
					t.Errorf("check %q: runbook = %q, want one from api.Runbooks", check.Message, check.Runbook)
				}
			}
		})
	}
}

// As nodes fail, the verdict follows the readiness of the Pods, even though the operator still reports Available.
func TestStatusVerdictForUserWithViewRole(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"a note explains why the members were not queried": {
			change:   func(*fakeKube) {},
			wantText: `note +the members were not queried: .* get the Secret demo-metrics`,
		},
		"one node is lost": {
			change:   func(w *fakeKube) { w.loseNode(1) },
			wantText: `(?s)^demo +Available \(according to the Pods.*node-demo-1 is not ready +runbook: NodeNotReady`,
			wantExit: status.ExitWarning,
		},
		"one node is lost, and the operator has reported that": {
			change: func(w *fakeKube) {
				w.loseNode(1)
				w.cluster.Status.FailureTolerance = new(int32(0))
			},
			wantText: `^demo +Available; another failure would stop it`,
			wantExit: status.ExitWarning,
		},
		"the node of a member and the operator is lost": {
			change: func(w *fakeKube) {
				w.loseNode(1)
				w.loseNode(operatorPod)
			},
			wantText: `(?s)^demo +Available \(according to the Pods\)\n.*no operator Pod is ready`,
			wantExit: status.ExitWarning,
		},
		"two nodes are lost": {
			change: func(w *fakeKube) {
				w.loseNode(1)
				w.loseNode(2)
			},
			wantText: `(?s)^demo +Unknown: .*unknown +Unknown: 1 of 3 members are ready`,
			wantExit: status.ExitUnknown,
		},
		"all nodes are lost": {
			change: func(w *fakeKube) {
				w.loseNode(0)
				w.loseNode(1)
				w.loseNode(2)
			},
			wantText: `(?s)^demo +Unavailable: 0 of 3 members are ready.*still reports Available`,
			wantExit: status.ExitFailed,
		},
		"the Pods are ready, but the operator reports a restore": {
			change: func(w *fakeKube) {
				available := meta.FindStatusCondition(w.cluster.Status.Conditions, api.ConditionAvailable)
				available.Status = metav1.ConditionFalse
				available.Reason = api.ReasonRestoring
			},
			wantText: `failed +Unavailable: Restoring \(according to the operator\)\n`,
			wantExit: status.ExitFailed,
		},
	})
}

// During an upgrade, the output explains until when a rollback is possible.
func TestStatusOfUpgrade(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"finalization is scheduled": {
			change: func(w *fakeKube) {
				w.addUpgrade().FinalizationTime = metav1.Unix(24*3600, 0)
			},
			wantText: `roll back until the operator finalizes it, which is due at 1970-01-02T`,
		},
		"finalization has no time yet": {
			change:   func(w *fakeKube) { w.addUpgrade() },
			wantText: `is not scheduled yet`,
		},
		"a problem prevents finalization": {
			change:   func(w *fakeKube) { w.addUpgrade().Problem = "it is too new" },
			wantText: `still roll back, because it is too new`,
		},
		"finalization has begun": {
			change:   func(w *fakeKube) { w.addUpgrade().Finalizing = true },
			wantText: `can no longer roll back`,
		},
		"the user has requested finalization": {
			change: func(w *fakeKube) {
				w.cluster.Annotations = map[string]string{api.AnnotationFinalizeUpgrade: w.addUpgrade().TargetVersion}
			},
			wantText: `at any moment`,
		},
		"automatic finalization is disabled": {
			change: func(w *fakeKube) {
				w.addUpgrade()
				w.cluster.Spec.AutoFinalize.Enabled = new(false)
			},
			wantText: `until you run kubectl raft finalize-upgrade -n default demo`,
		},
	})
}

// addPrunedArchive adds an archive at revision 7, and a schedule that prunes it.
func TestStatusOfArchive(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"an archive without a status causes no warning": {
			change:   func(w *fakeKube) { w.cluster.Spec.Backup = &api.BackupSpec{} },
			wantText: `Available`,
		},
		"pruning has failed": {
			change: func(w *fakeKube) {
				w.cluster.Spec.Backup = &api.BackupSpec{}
				w.cluster.Status.Archive = &api.ArchiveStatus{PruneProblem: "denied"}
			},
			wantText: `could not prune the archive: denied`,
			wantExit: status.ExitWarning,
		},
		"a verified backup has found damage": {
			change: func(w *fakeKube) {
				w.addPrunedArchive()
				w.cluster.Status.Conditions = append(w.cluster.Status.Conditions,
					metav1.Condition{Type: api.ArchiveUnproven, Status: metav1.ConditionTrue, Message: "a bad delta"})
			},
			wantText: `a bad delta +runbook: ArchiveUnproven`,
			wantExit: status.ExitWarning,
		},
		"the leader has not noticed that backup yet": {
			change: func(w *fakeKube) {
				w.addPrunedArchive()
				backup := &api.RaftBackup{ObjectMeta: object("verified"), Spec: api.RaftBackupSpec{ClusterName: "demo"}}
				backup.Status.Conditions = []metav1.Condition{
					{Type: api.ArchiveUnproven, Message: "a delta is bad", LastTransitionTime: metav1.Now()},
				}
				w.others = append(w.others, backup)
			},
			wantText: `RaftBackup verified is complete, but a delta is bad`,
			wantExit: status.ExitWarning,
		},
		"no backup was verified": {
			change:   func(w *fakeKube) { w.addPrunedArchive() },
			wantText: `proof +unchecked`,
		},
		"a restore needs no RaftBackup": {
			change:   func(w *fakeKube) { w.addPrunedArchive() },
			wantText: `has its own base backup; no RaftBackup is complete`,
		},
		"the replay size is unknown": {
			change:   func(w *fakeKube) { w.addPrunedArchive() },
			wantText: `revision 7\n`,
		},
		"the replay size is known": {
			change: func(w *fakeKube) {
				w.addPrunedArchive()
				w.cluster.Status.Archive.ReplaySize = new(resource.MustParse("3Mi"))
			},
			wantText: `revision 7; a restore replays up to 3.0 MiB`,
		},
	})
}

// A schedule prunes the archive only if it runs, limits the number of backups, and writes to the archive's location.
// addPrunedArchive returns the spec of such a schedule, and addPrunedArchiveInAzure returns its target.
func TestStatusWarnsIfNoSchedulePrunesTheArchive(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"the schedule prunes the archive": {
			change:   func(w *fakeKube) { w.addPrunedArchive() },
			wantText: `Available`,
		},
		"the schedule has other credentials for the same location": {
			change:   func(w *fakeKube) { w.addPrunedArchiveInAzure().CredentialsSecretName = "other" },
			wantText: `Available`,
		},
		"the schedule is deleted": {
			change: func(w *fakeKube) {
				w.addPrunedArchive()
				w.others = nil
			},
			wantText: `grows without limit`,
			wantExit: status.ExitWarning,
		},
		"the schedule is suspended": {
			change:   func(w *fakeKube) { w.addPrunedArchive().Suspend = true },
			wantText: `grows without limit`,
			wantExit: status.ExitWarning,
		},
		"the schedule waits for a promotion": {
			change: func(w *fakeKube) {
				w.cluster.Spec.Standby = true
				w.addSchedule("nightly", "backups").Status.Conditions = []metav1.Condition{{
					Type:    api.ScheduleBackingUp,
					Status:  metav1.ConditionFalse,
					Reason:  api.ScheduleReasonSuspended,
					Message: "the cluster is a standby",
				}}
			},
			wantText: `note +RaftBackupSchedule nightly: the cluster is a standby`,
		},
		"the schedule explicitly keeps everything": {
			change:   func(w *fakeKube) { w.addPrunedArchive().Keep = api.KeepSpec{All: true} },
			wantText: `Available`,
		},
		"the schedule has failed to prune": {
			change: func(w *fakeKube) {
				failed := metav1.Condition{Type: api.PruningFailed, Status: metav1.ConditionTrue, Message: "denied"}
				w.addSchedule("nightly", "claim").Status.Conditions = []metav1.Condition{failed}
			},
			wantText: `RaftBackupSchedule nightly: denied`,
			wantExit: status.ExitWarning,
		},
		"the schedule keeps all backups": {
			change:   func(w *fakeKube) { w.addPrunedArchive().Keep.Count = 0 },
			wantText: `grows without limit`,
			wantExit: status.ExitWarning,
		},
		"the schedule writes to another bucket": {
			change: func(w *fakeKube) {
				w.addPrunedArchive().Backup.Target = &api.Location{S3: &api.S3Location{Bucket: "other"}}
			},
			wantText: `grows without limit`,
			wantExit: status.ExitWarning,
		},
		"the schedule writes to another storage account": {
			change: func(w *fakeKube) {
				w.addPrunedArchiveInAzure().StorageAccount = "other"
			},
			wantText: `grows without limit`,
			wantExit: status.ExitWarning,
		},
	})
}

// A deleted schedule causes no warning if the leader reports that it will prune the archive instead.
func TestStatusOfArchiveThatTheLeaderWillPrune(t *testing.T) {
	w := newFakeKube()
	w.addPrunedArchive()
	c := w.open(t)

	for _, hasLimits := range []bool{false, true} {
		leader := &admin.Status{Archive: &admin.Archive{SchedulesHaveLimits: hasLimits}}
		s := &status.Cluster{Members: []status.Member{{Report: leader}}}
		c.checkArchive(s, readResult[[]api.RaftBackupSchedule]{})

		if last := s.Checks[len(s.Checks)-1]; (last.Result == status.Warning) == hasLimits {
			t.Errorf("with SchedulesHaveLimits = %t: last check = %+v", hasLimits, last)
		}
	}
}

// Doubts about restored data are only notes, and do not change the exit code.
func TestStatusOfRestoredData(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"the signatures were not verified": {
			change: func(w *fakeKube) {
				w.cluster.Status.Restore = &api.RestoreStatus{Phase: api.PhaseComplete, SignaturesVerified: new(false)}
			},
			wantText: `note +.*restored without verifying signatures`,
		},
		"the backup was salvaged": {
			change: func(w *fakeKube) {
				w.cluster.Status.Restore = &api.RestoreStatus{
					Phase:   api.PhaseComplete,
					Salvage: "backup b was salvaged",
				}
			},
			wantText: `note +.*the restored backup b was salvaged`,
		},
	})
}

func TestStatusWarnsOfMissingOperator(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"the operator's node is lost": {
			change:   func(w *fakeKube) { w.loseNode(operatorPod) },
			wantText: `no operator Pod is ready`,
			wantExit: status.ExitWarning,
		},
		"the annotation specifies a namespace without an operator": {
			change: func(w *fakeKube) {
				w.cluster.Annotations = map[string]string{api.AnnotationOperatorNamespace: "mistyped"}
			},
			wantText: `no operator in namespace mistyped`,
			wantExit: status.ExitWarning,
		},
		"the operator that managed the cluster is uninstalled": {
			change: func(w *fakeKube) {
				w.cluster.Status.OperatorNamespace = "uninstalled"
			},
			wantText: `no operator Pod is ready in namespace uninstalled`,
			wantExit: status.ExitWarning,
		},
	})
}

func TestStatusWarnsOfProblemsInObjects(t *testing.T) {
	runStatusCases(t, map[string]statusCase{
		"a member has no Pod": {
			change:   func(w *fakeKube) { w.pods = w.pods[1:] },
			wantText: `demo-0: it has no Pod`,
			wantExit: status.ExitWarning,
		},
		"a finalizer holds up the deletion": {
			change: func(w *fakeKube) {
				w.cluster.DeletionTimestamp = new(metav1.Now())
				w.cluster.Finalizers = []string{"example.com/hold"}
			},
			wantText: `being deleted.*example.com/hold`,
			wantExit: status.ExitWarning,
		},
		"a certificate has expired": {
			change: func(w *fakeKube) {
				w.cluster.Status.TLS.CertificateExpirationTime = new(metav1.NewTime(time.Now().Add(-time.Hour)))
			},
			wantText: `a certificate expired \S+ ago`,
			wantExit: status.ExitWarning,
		},
		"a scheduled backup has failed": {
			change: func(w *fakeKube) {
				failed := metav1.Condition{
					Type:    api.ScheduleBackingUp,
					Status:  metav1.ConditionFalse,
					Message: "denied",
				}
				w.addSchedule("nightly", "a").Status.Conditions = []metav1.Condition{failed}
			},
			wantText: `nightly: denied +runbook: BackupFailed`,
			wantExit: status.ExitWarning,
		},
		"a truncated condition message is completed from status.details": {
			change: func(w *fakeKube) {
				w.cluster.Status.Details = []api.ConditionDetails{
					{Types: []string{api.ConditionStalled}, Message: "the whole text"},
				}
				w.cluster.Status.Conditions = append(w.cluster.Status.Conditions, metav1.Condition{
					Type:    api.ConditionStalled,
					Status:  metav1.ConditionTrue,
					Reason:  api.ReasonInvalidSpec,
					Message: "the whole" + api.DetailsMarker + api.RunbookMarker + api.ReasonInvalidSpec,
				})
			},
			wantText: `warning +the whole text +runbook: InvalidSpec`,
			wantExit: status.ExitWarning,
		},
	})
}

// The status lists demo-0 twice, because its Pod has a new, empty volume. Only demo-1 still has its data.
func TestMembersAfterLostVolumes(t *testing.T) {
	c := Cluster{RaftCluster: &api.RaftCluster{}}
	c.Status.Members = []api.MemberStatus{
		{Name: "demo-0", Role: api.RoleUnknown},
		{Name: "demo-0", Role: api.RoleUnjoined},
		{Name: "demo-1", Role: api.RoleVoter},
		{Name: "demo-2", Role: api.RoleUnknown},
	}

	members := c.members(t.Context(), readResult[[]corev1.Pod]{err: errors.New("forbidden")})
	if len(members) != 3 {
		t.Errorf("members = %+v, want 3, one for each Pod", members)
	}
	if best := bestMember(members, status.RoleLeader); best != "demo-1" {
		t.Errorf("bestMember = %q, want the survivor demo-1", best)
	}
}

// In each case, the Pod of demo-2 is missing. That causes no warning only as long as the operator
// reports that it is starting or removing this member.
func TestMemberThatTheOperatorStartsOrRemovesIsNoFailure(t *testing.T) {
	for name, test := range map[string]struct {
		change   func(*api.RaftCluster)
		wantText string
		wantExit error
	}{
		"rolling update": {
			change:   func(*api.RaftCluster) {},
			wantText: `note +demo-2: the operator is starting it\n`,
		},
		"scale-in": {
			change: func(c *api.RaftCluster) {
				c.Spec.Replicas = new(int32(1))
				c.Status.Operation.Type = api.OperationScaleIn
				c.Status.Operation.StartingMembers = nil
			},
			wantText: `note +demo-2: the operator is removing it\n`,
		},
		"another member is starting": {
			change:   func(c *api.RaftCluster) { c.Status.Operation.StartingMembers = []string{"demo-1"} },
			wantText: `warning +demo-2: it has no Pod`,
			wantExit: status.ExitWarning,
		},
		"the start has failed": {
			change: func(c *api.RaftCluster) {
				degraded := meta.FindStatusCondition(c.Status.Conditions, api.ConditionDegraded)
				degraded.Status = metav1.ConditionTrue
				degraded.Reason = api.ReasonMemberUnhealthy
			},
			wantText: `warning +demo-2: it has no Pod`,
			wantExit: status.ExitWarning,
		},
		"the operator has stopped updating the status": {
			change: func(c *api.RaftCluster) {
				c.Status.Operation.LastProgressTime = metav1.NewTime(time.Now().Add(-time.Hour))
			},
			wantText: `warning +demo-2: it has no Pod`,
			wantExit: status.ExitWarning,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeKube()
			w.viewer = true
			w.pods = slices.Delete(w.pods, 2, 3)
			w.cluster.Status.Operation = &api.Operation{
				Type:             api.OperationRollingUpdate,
				StartingMembers:  []string{"demo-2"},
				LastProgressTime: metav1.Now(),
			}
			meta.SetStatusCondition(&w.cluster.Status.Conditions, metav1.Condition{
				Type:   api.ConditionDegraded,
				Status: metav1.ConditionFalse,
				Reason: api.ReasonMemberStarting,
			})
			test.change(w.cluster)

			s := w.open(t).Inspect(t.Context())

			var text strings.Builder
			s.Write(&text)
			if !regexp.MustCompile(test.wantText).MatchString(text.String()) {
				t.Errorf("status output:\n%s\nwant a match for %#q", &text, test.wantText)
			}
			if got := status.Exit(s); !errors.Is(got, test.wantExit) {
				t.Errorf("Exit = %v, want %v; output:\n%s", got, test.wantExit, &text)
			}
		})
	}
}

// A hibernated cluster, and one that is waking up, cause no warning about the schedule or about the operator.
func TestHibernationCausesNoWarning(t *testing.T) {
	for name, test := range map[string]struct {
		reason   string
		pods     int
		wantExit error
	}{
		"hibernated":                 {api.ReasonHibernated, 0, nil},
		"waking up":                  {api.ReasonMemberStarting, 0, status.ExitFailed},
		"the Pods are ready already": {api.ReasonMemberStarting, 3, nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeKube()
			w.viewer = true
			w.pods = slices.Delete(w.pods, test.pods, operatorPod)
			w.addSchedule("nightly", "backups").Status.Conditions = []metav1.Condition{{
				Type:   api.ScheduleBackingUp,
				Status: metav1.ConditionFalse,
				Reason: api.ScheduleReasonClusterUnavailable,
			}}

			recorded := &w.cluster.Status
			recorded.Members = nil
			recorded.Conditions = []metav1.Condition{
				{Type: api.ConditionAvailable, Status: metav1.ConditionFalse, Reason: test.reason},
				{Type: api.ConditionDegraded, Status: metav1.ConditionFalse, Reason: test.reason},
			}
			if test.reason == api.ReasonMemberStarting {
				recorded.Operation = &api.Operation{Type: api.OperationResume, LastProgressTime: metav1.Now()}
			}

			s := w.open(t).Inspect(t.Context())
			var text strings.Builder
			s.Write(&text)
			if got := status.Exit(s); !errors.Is(got, test.wantExit) || strings.Contains(text.String(), "warning") {
				t.Errorf("Exit = %v, want %v and no warning; output:\n%s", got, test.wantExit, &text)
			}
		})
	}
}

// All members are ready, so only the operator knows that a member is about to lose its data.
func TestStatusWarnsAboutADeletedClaim(t *testing.T) {
	const problem = "volume claim data-demo-0 is being deleted"
	w := newFakeKube()
	w.viewer = true
	meta.SetStatusCondition(&w.cluster.Status.Conditions, metav1.Condition{
		Type:    api.ConditionDegraded,
		Status:  metav1.ConditionTrue,
		Reason:  api.ReasonMemberUnhealthy,
		Message: problem,
	})

	s := w.open(t).Inspect(t.Context())

	var text strings.Builder
	s.Write(&text)
	if !strings.Contains(text.String(), problem) {
		t.Errorf("status output:\n%s\nwant it to contain %q", &text, problem)
	}
	if got := status.Exit(s); !errors.Is(got, status.ExitWarning) {
		t.Errorf("Exit = %v, want %v", got, status.ExitWarning)
	}
}
