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

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

// These tests cover Inspect, which collects the output of `kubectl raft status`. newFakeKube returns a healthy
// RaftCluster named demo, with three members that never respond.

// The first lines of the status must be available immediately, even if no member responds.
func TestHeaderDoesNotWaitForUnresponsiveMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeKube().open(t)
		began := time.Now()

		// The clock is virtual, so no time has passed if the header arrives before Inspect waits for anything.
		var head strings.Builder
		s := c.Inspect(t.Context(), func(s *status.Cluster) {
			if time.Since(began) == 0 {
				s.WriteHead(&head)
			}
		})

		const wantHead = "Available; survives 1 failure (according to the operator)"
		if !strings.Contains(head.String(), wantHead) {
			t.Errorf("immediate output = %q, want it to contain %q", &head, wantHead)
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
		c.Inspect(t.Context(), nil)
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
	if v := c.Inspect(t.Context(), nil).Verdict; v.Source != status.SourceOperator {
		t.Errorf("source of the verdict %q = %s, want %s", v, v.Source, status.SourceOperator)
	}
}

// Each case changes the healthy cluster, and checks the status output and exit code for a user who may not read Secrets
// and therefore cannot query the members.
func TestStatusForUserWithViewRole(t *testing.T) {
	tests := []struct {
		want   string // a regular expression that the output must match
		exit   error
		change func(*fakeKube)
	}{
		{`note +the members were not queried: .* get the Secret demo-metrics`, nil, func(*fakeKube) {}},

		// As nodes fail, the verdict follows the readiness of the Pods, even though the operator still reports
		// Available.
		{`(?s)node-demo-1 is not ready +runbook: NodeNotReady.*Available \(according to the Pods`,
			status.ExitWarning, func(w *fakeKube) { w.loseNode(1) }},
		{`unknown +Unknown: 1 of 3 members are ready`, status.ExitUnknown, func(w *fakeKube) {
			w.loseNode(1)
			w.loseNode(2)
		}},
		{`(?s)Unavailable: 0 of 3 members are ready.*still reports Available`, status.ExitFailed, func(w *fakeKube) {
			w.loseNode(0)
			w.loseNode(1)
			w.loseNode(2)
		}},
		{`failed +Unavailable: Restoring \(according to the operator\)\n`, status.ExitFailed, func(w *fakeKube) {
			w.cluster.Status.Conditions[0].Status = metav1.ConditionFalse
			w.cluster.Status.Conditions[0].Reason = api.ReasonRestoring
		}},

		// During an upgrade, the output explains until when a rollback is possible.
		{`roll back until the operator finalizes it, which is due at 1970-01-02T`, nil, func(w *fakeKube) {
			w.addUpgrade().FinalizationTime = metav1.Unix(24*3600, 0)
		}},
		{`is not scheduled yet`, nil, func(w *fakeKube) { w.addUpgrade() }},
		{`still roll back, because it is too new`, nil, func(w *fakeKube) { w.addUpgrade().Problem = "it is too new" }},
		{`can no longer roll back`, nil, func(w *fakeKube) { w.addUpgrade().Finalizing = true }},
		{`at any moment`, nil, func(w *fakeKube) {
			w.cluster.Annotations = map[string]string{api.AnnotationFinalizeUpgrade: w.addUpgrade().TargetVersion}
		}},
		{`until you run kubectl raft finalize-upgrade -n default demo`, nil, func(w *fakeKube) {
			w.addUpgrade()
			w.cluster.Spec.AutoFinalize.Enabled = new(false)
		}},

		// The archive and its pruning. addPrunedArchive adds an archive at revision 7 with a schedule that prunes it,
		// and returns the schedule's spec. A case that wants only "Available" checks, by its exit code, that there is
		// no warning.
		{`Available`, nil, func(w *fakeKube) { w.cluster.Spec.Backup = &api.BackupSpec{} }},
		{`could not prune the archive: denied`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.Spec.Backup = &api.BackupSpec{}
			w.cluster.Status.Archive = &api.ArchiveStatus{PruneProblem: "denied"}
		}},
		{`has its own base backup; no RaftBackup is complete`, nil, func(w *fakeKube) { w.addPrunedArchive() }},
		{`revision 7\n`, nil, func(w *fakeKube) { w.addPrunedArchive() }},
		{`revision 7; a restore replays up to 3.0 MiB`, nil, func(w *fakeKube) {
			w.addPrunedArchive()
			w.cluster.Status.Archive.ReplaySize = new(resource.MustParse("3Mi"))
		}},

		// A schedule does not prune the archive if it is deleted, is suspended, keeps everything, or writes elsewhere.
		// Different credentials for the same location make no difference.
		{`grows without limit`, status.ExitWarning, func(w *fakeKube) {
			w.addPrunedArchive()
			w.others = nil // the schedule is deleted
		}},
		{`grows without limit`, status.ExitWarning, func(w *fakeKube) { w.addPrunedArchive().Suspend = true }},
		{`grows without limit`, status.ExitWarning, func(w *fakeKube) { w.addPrunedArchive().Keep.Count = 0 }},
		{`grows without limit`, status.ExitWarning, func(w *fakeKube) {
			w.addPrunedArchive().Backup.Target = &api.Location{S3: &api.S3Location{Bucket: "other"}}
		}},
		{`grows without limit`, status.ExitWarning, func(w *fakeKube) {
			w.addPrunedArchiveInAzure().StorageAccount = "other"
		}},
		{`Available`, nil, func(w *fakeKube) { w.addPrunedArchiveInAzure().CredentialsSecretName = "other" }},
		{`Available`, nil, func(w *fakeKube) { w.addPrunedArchive() }},

		// Doubts about restored data are only notes.
		{`note +.*restored without verifying signatures`, nil, func(w *fakeKube) {
			w.cluster.Status.Restore = &api.RestoreStatus{Phase: api.PhaseComplete, SignaturesVerified: new(false)}
		}},
		{`note +.*the restored backup b was salvaged`, nil, func(w *fakeKube) {
			w.cluster.Status.Restore = &api.RestoreStatus{Phase: api.PhaseComplete, Salvage: "backup b was salvaged"}
		}},

		// Problems with Pods, the operator, certificates and schedules.
		{`demo-0: it has no Pod`, status.ExitWarning, func(w *fakeKube) { w.pods = w.pods[1:] }},
		{`no operator Pod is ready`, status.ExitWarning, func(w *fakeKube) { w.loseNode(operatorPod) }},
		{`no operator in namespace mistyped`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.Annotations = map[string]string{api.AnnotationOperatorNamespace: "mistyped"}
		}},
		{`being deleted.*example.com/hold`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.DeletionTimestamp = new(metav1.Now())
			w.cluster.Finalizers = []string{"example.com/hold"}
		}},
		{`no operator Pod is ready in namespace uninstalled`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.Status.OperatorNamespace = "uninstalled"
		}},
		{`a certificate expired \S+ ago`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.Status.TLS.CertificateExpirationTime = new(metav1.NewTime(time.Now().Add(-time.Hour)))
		}},
		{`nightly: denied +runbook: BackupFailed`, status.ExitWarning, func(w *fakeKube) {
			failed := metav1.Condition{Type: api.ScheduleBackingUp, Status: metav1.ConditionFalse, Message: "denied"}
			w.addSchedule("nightly", "a").Status.Conditions = []metav1.Condition{failed}
		}},

		// If a condition's message is truncated, the full text comes from status.details.
		{`warning +the whole text +runbook: InvalidSpec`, status.ExitWarning, func(w *fakeKube) {
			w.cluster.Status.Details = []api.ConditionDetails{
				{Types: []string{api.ConditionStalled}, Message: "the whole text"},
			}
			w.cluster.Status.Conditions = append(w.cluster.Status.Conditions, metav1.Condition{
				Type:    api.ConditionStalled,
				Status:  metav1.ConditionTrue,
				Reason:  api.ReasonInvalidSpec,
				Message: "the whole" + api.DetailsMarker + api.RunbookMarker + api.ReasonInvalidSpec,
			})
		}},
	}

	for _, test := range tests {
		w := newFakeKube()
		w.viewer = true
		test.change(w)
		s := w.open(t).Inspect(t.Context(), nil)

		var text strings.Builder
		s.Write(&text)
		if !regexp.MustCompile(test.want).MatchString(text.String()) {
			t.Errorf("status output:\n%s\nwant a match for %#q", &text, test.want)
		}
		if got := status.Exit(s); !errors.Is(got, test.exit) {
			t.Errorf("case %#q: Exit = %v, want %v; output:\n%s", test.want, got, test.exit, &text)
		}

		for _, check := range s.Checks {
			if check.Runbook != "" && !slices.Contains(api.Runbooks(), check.Runbook) {
				t.Errorf("check %q: runbook = %q, want one from api.Runbooks", check.Message, check.Runbook)
			}
		}
	}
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

// In each case, the Pod of demo-2 is missing. That is routine only as long as the operator vouches for it.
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

			s := w.open(t).Inspect(t.Context(), nil)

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
