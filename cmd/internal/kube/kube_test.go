package kube

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/streaming/pkg/httpstream"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

// fakeKube describes a fake Kubernetes cluster that contains a healthy three-member RaftCluster named demo. Tests
// modify it and then call open. Connections to the members hang until the test ends.
type fakeKube struct {
	cluster *api.RaftCluster
	pods    []*corev1.Pod // the three member Pods, followed by the operator Pod
	others  []client.Object
	// viewer restricts the client like the "view" ClusterRole, which cannot read Secrets or nodes.
	viewer bool
	logs   map[string]string // log contents by Pod name
}

func newFakeKube() *fakeKube {
	w := &fakeKube{cluster: &api.RaftCluster{ObjectMeta: object("demo")}}
	s := &w.cluster.Status
	s.Leader, s.VotingMembers = "demo-0", 3
	s.FailureTolerance = new(int32(1))
	s.TLS.Clients = api.TLSAllow
	s.Conditions = []metav1.Condition{
		{Type: api.ConditionAvailable, Status: metav1.ConditionTrue},
		{Type: api.ConditionReady, Status: metav1.ConditionTrue},
	}

	for i, role := range []api.MemberRole{api.RoleLeader, api.RoleVoter, api.RoleVoter} {
		name := fmt.Sprint("demo-", i)
		s.Members = append(s.Members, api.MemberStatus{
			Name:  name,
			ID:    fmt.Sprint("id", i),
			Role:  role,
			Ready: true,
			Lag:   api.LagNone,
		})
		w.addPod(name, map[string]string{api.LabelCluster: "demo"})
	}
	w.addPod("raftsman", map[string]string{api.LabelName: "raftsman", api.LabelComponent: "operator"})
	return w
}

func object(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: "default", Name: name}
}

func (w *fakeKube) addPod(name string, labels map[string]string) {
	pod := &corev1.Pod{ObjectMeta: object(name), Spec: corev1.PodSpec{NodeName: "node-" + name}}
	pod.Labels = labels
	pod.Status.Conditions = []corev1.PodCondition{
		{Type: corev1.PodReady, Status: corev1.ConditionTrue},
		{Type: corev1.ContainersReady, Status: corev1.ConditionTrue},
	}

	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: memberContainer, State: running}}
	w.pods = append(w.pods, pod)
}

// loseNode marks the Pod with the given index as not ready, as the node controller does when a node is lost.
func (w *fakeKube) loseNode(pod int) { w.pods[pod].Status.Conditions[0].Status = corev1.ConditionFalse }

func (w *fakeKube) addSchedule(name, claim string) *api.RaftBackupSchedule {
	schedule := &api.RaftBackupSchedule{ObjectMeta: object(name)}
	schedule.Spec.Backup.ClusterName = "demo"
	schedule.Spec.Backup.Target = &api.Location{Volume: &api.VolumeLocation{ClaimName: api.ObjectName(claim)}}
	w.others = append(w.others, schedule)
	return schedule
}

// addPrunedArchiveInAzure is like addPrunedArchive with an Azure target. It returns the schedule's copy of the target.
func (w *fakeKube) addPrunedArchiveInAzure() *api.AzureLocation {
	schedule := w.addPrunedArchive()
	w.cluster.Spec.Backup.Target = api.Location{Azure: &api.AzureLocation{StorageAccount: "a", Container: "own"}}
	schedule.Backup.Target = w.cluster.Spec.Backup.Target.DeepCopy()
	return schedule.Backup.Target.Azure
}

// addPrunedArchive enables archiving, adds a schedule that prunes the archive, and returns the schedule's spec.
func (w *fakeKube) addPrunedArchive() *api.RaftBackupScheduleSpec {
	w.cluster.Spec.Backup = &api.BackupSpec{Target: api.Location{S3: &api.S3Location{Bucket: "own"}}}
	w.cluster.Status.Archive = &api.ArchiveStatus{
		Schedule:             "nightly",
		Revision:             7,
		LatestRestorableTime: new(metav1.Now()),
	}
	spec := &w.addSchedule("nightly", "").Spec
	spec.Backup.Target = nil
	spec.Keep.Count = 7
	return spec
}

// upgrade adds an unfinalized upgrade to the status. Automatic finalization is enabled by default.
func (w *fakeKube) upgrade() *api.UpgradeStatus {
	w.cluster.Status.Upgrade = &api.UpgradeStatus{TargetVersion: "0.3"}
	return w.cluster.Status.Upgrade
}

// open builds a fake client from w, and reads the RaftCluster through it.
func (w *fakeKube) open(t *testing.T) Cluster {
	t.Helper()
	scheme, err := newScheme()
	if err != nil {
		t.Fatal(err)
	}

	builder := fake.NewClientBuilder().WithScheme(scheme).WithObjects(append(w.others, w.cluster)...)
	for _, pod := range w.pods {
		builder.WithObjects(pod)
	}
	if w.viewer {
		w.cluster.Status.TLS.Clients = api.TLSRequire
		builder.WithInterceptorFuncs(interceptor.Funcs{Get: getAsViewer})
	}

	c := &Client{Namespace: "default", Objects: builder.Build()}
	c.Dial = func(context.Context, client.ObjectKey, int) (net.Conn, error) {
		<-t.Context().Done()
		return nil, net.ErrClosed
	}
	c.Logs = func(_ context.Context, pod client.ObjectKey, _ *corev1.PodLogOptions) (io.ReadCloser, error) {
		if log, exists := w.logs[pod.Name]; exists {
			return io.NopCloser(strings.NewReader(log)), nil
		}
		return nil, errors.New("no route to host")
	}

	cluster, err := c.Get(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	return cluster
}

// getAsViewer is a Get interceptor that denies access to Secrets and nodes.
func getAsViewer(
	ctx context.Context,
	c client.WithWatch,
	key client.ObjectKey,
	o client.Object,
	_ ...client.GetOption,
) error {
	switch o.(type) {
	case *corev1.Secret, *corev1.Node:
		return apierrors.NewForbidden(corev1.Resource("objects"), key.Name, errors.New("not with the role view"))
	}
	return c.Get(ctx, key, o)
}

// The first lines of the status must be available immediately, even if no member responds.
func TestHeaderDoesNotWaitForUnresponsiveMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeKube().open(t)
		began := time.Now()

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
func TestStatusWithTheRoleView(t *testing.T) {
	tests := []struct {
		want   string // a regular expression that the output must match
		exit   error
		change func(*fakeKube)
	}{
		{`note +the members were not queried: .* get the Secret demo-metrics`, nil, func(*fakeKube) {}},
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
		{`roll back until the operator finalizes it, which is due at 1970-01-02T`, nil, func(w *fakeKube) {
			w.upgrade().FinalizationTime = metav1.Unix(24*3600, 0)
		}},
		{`is not scheduled yet`, nil, func(w *fakeKube) { w.upgrade() }},
		{`still roll back, because it is too new`, nil, func(w *fakeKube) { w.upgrade().Problem = "it is too new" }},
		{`can no longer roll back`, nil, func(w *fakeKube) { w.upgrade().Finalizing = true }},
		{`at any moment`, nil, func(w *fakeKube) {
			w.cluster.Annotations = map[string]string{api.AnnotationFinalizeUpgrade: w.upgrade().TargetVersion}
		}},
		{`until you run kubectl raft finalize-upgrade -n default demo`, nil, func(w *fakeKube) {
			w.upgrade()
			w.cluster.Spec.AutoFinalize.Enabled = new(false)
		}},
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
		{`note +.*restored without verifying signatures`, nil, func(w *fakeKube) {
			w.cluster.Status.Restore = &api.RestoreStatus{Phase: api.PhaseComplete, SignaturesVerified: new(false)}
		}},
		{`note +.*the restored backup b was salvaged`, nil, func(w *fakeKube) {
			w.cluster.Status.Restore = &api.RestoreStatus{Phase: api.PhaseComplete, Salvage: "backup b was salvaged"}
		}},
		{`demo-0: it has no Pod`, status.ExitWarning, func(w *fakeKube) { w.pods = w.pods[1:] }},
		{`no operator Pod is ready`, status.ExitWarning, func(w *fakeKube) { w.loseNode(3) }},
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

func TestReplaceAnnotatesMemberID(t *testing.T) {
	c := newFakeKube().open(t)
	m, err := c.Replaceable("demo-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Replace(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if got, want := c.Annotations[api.AnnotationReplaceMember], "id1"; got != want {
		t.Fatalf("annotation = %q, want %q", got, want)
	}

	// A second request would overwrite the annotation, and so cancel the first one.
	const want = "demo-1 is still pending"
	if _, err := c.Replaceable("demo-2"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Replaceable(demo-2): error = %v, want one that contains %q", err, want)
	}
}

func TestBackupTarget(t *testing.T) {
	tests := []struct {
		schedules []string
		options   BackupOptions
		want      string // the target claim, "inherited" for spec.backup, or "" for an error
	}{
		{nil, BackupOptions{}, "inherited"},
		{nil, BackupOptions{Schedule: "a"}, ""},
		{[]string{"a"}, BackupOptions{}, "of-a"},
		{[]string{"a"}, BackupOptions{Claim: "own"}, "own"},
		{[]string{"a", "b"}, BackupOptions{}, ""},
		{[]string{"a", "b"}, BackupOptions{Schedule: "b"}, "of-b"},
	}

	for _, test := range tests {
		w := newFakeKube()
		w.cluster.Spec.Backup = &api.BackupSpec{}
		w.addSchedule("foreign", "of-another-cluster").Spec.Backup.ClusterName = "other"
		for _, name := range test.schedules {
			w.addSchedule(name, "of-"+name)
		}

		got := ""
		backup, err := w.open(t).CreateBackup(t.Context(), test.options, time.Now())
		switch {
		case err == nil && backup.Spec.Target == nil:
			got = "inherited"
		case err == nil:
			got = string(backup.Spec.Target.Volume.ClaimName)
		}
		if got != test.want {
			t.Errorf("schedules %q, options %+v: target = %q (error: %v), want %q",
				test.schedules, test.options, got, err, test.want)
		}
	}
}

func TestLogsAreMergedByTime(t *testing.T) {
	w := newFakeKube()
	w.logs = map[string]string{
		"demo-0": "2026-01-01T00:00:01Z one\n2026-01-01T00:00:04Z four\n",
		"demo-1": "2026-01-01T00:00:02.5Z two\n",
		"raftsman": `2026-01-01T00:00:03Z {"namespace":"default","name":"demo"}` + "\n" +
			`2026-01-01T00:00:03Z {"namespace":"other","name":"demo"}` + "\n",
	}

	var got []string
	emit := func(line LogLine) { got = append(got, line.Source+" "+line.Text) }
	err := w.open(t).Logs(t.Context(), LogOptions{}, emit, func(err error) { got = append(got, err.Error()) })

	want := []string{
		"read the log of Pod demo-2: no route to host",
		"demo-0 one",
		"demo-1 two",
		`operator {"namespace":"default","name":"demo"}`,
		"demo-0 four",
	}
	if err != nil {
		t.Errorf("Logs: error = %v, want nil", err)
	}
	if !slices.Equal(got, want) {
		t.Errorf("errors and lines = %q, want %q", got, want)
	}
}

// The test plants "secret" wherever a report must redact, and "visible-..." wherever it must not.
func TestReportHasNothingConfidential(t *testing.T) {
	const key = "secret\\\"\x00secret"
	line, err := json.Marshal(map[string]string{
		"error":   fmt.Sprintf("read key %q: row %x: visible-cause", key, "secret"),
		"request": `{"users":[{"permissions":[{"prefix":"secret/"}]}]}`,
		"target":  fmt.Sprintf("role READ %q", key),
	})
	if err != nil {
		t.Fatal(err)
	}

	w := newFakeKube()
	w.viewer = true
	w.logs = map[string]string{"demo-0": "2026-01-01T00:00:01Z " + string(line)}
	w.cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "visible-account", Prefixes: []string{"secret/"}}}
	w.cluster.Annotations = map[string]string{corev1.LastAppliedConfigAnnotation: "secret"}
	w.cluster.Status.Details = []api.ConditionDetails{{Message: fmt.Sprintf("the value of key %q is damaged", key)}}
	w.pods[0].Spec.Containers = []corev1.Container{{Env: []corev1.EnvVar{{Name: "visible-name", Value: "secret"}}}}

	var file bytes.Buffer
	if _, err := w.open(t).Report(t.Context(), &file, "1.2.3"); err != nil {
		t.Fatal(err)
	}
	all := unzip(t, file.Bytes())

	for _, text := range []string{"visible-cause", "visible-account", "visible-name", "1.2.3", "no route to host"} {
		if !strings.Contains(all, text) {
			t.Errorf("the report does not contain %q, want it included", text)
		}
	}
	if leak := regexp.MustCompile(fmt.Sprintf(".*(secret|%x).*", "secret")).FindString(all); leak != "" {
		t.Errorf("the report contains the line %q, want the secret redacted", leak)
	}
}

// unzip returns the concatenated contents of all files in a zip archive.
func unzip(t *testing.T, file []byte) string {
	t.Helper()
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}

	var all strings.Builder
	for _, entry := range archive.File {
		content, err := entry.Open()
		if err == nil {
			_, err = io.Copy(&all, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// While a node does not respond, dials must respect their own deadlines and share one attempt to open the tunnel. After
// that attempt fails, the next dial must start a new one.
func TestForwardingToUnresponsiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures := make(chan error)
		f := &forwarder{
			open:    func(client.ObjectKey) (httpstream.Connection, error) { return nil, <-failures },
			tunnels: map[client.ObjectKey]*tunnel{},
		}
		dial := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := f.dial(ctx, client.ObjectKey{Name: "demo-0"}, 1)
			return err
		}

		for range 2 {
			if err := dial(); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("dial while the node does not respond: error = %v, want DeadlineExceeded", err)
			}
		}
		// Fail the shared attempt.
		failures <- io.EOF
		synctest.Wait()

		go func() { failures <- net.ErrClosed }()
		if err := dial(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("dial after a failed attempt: error = %v, want %v from a new attempt", err, net.ErrClosed)
		}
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
