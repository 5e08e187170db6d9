package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	api "raftsman.dev/api/v1beta1"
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

// operatorPod is the index of the operator Pod in fakeKube.pods.
const operatorPod = 3

func newFakeKube() *fakeKube {
	w := &fakeKube{cluster: &api.RaftCluster{ObjectMeta: object("demo")}}
	s := &w.cluster.Status
	s.Leader, s.VotingMembers = "demo-0", 3
	s.FailureTolerance = new(int32(1))
	s.TLS.Clients = api.TLSAllow
	s.TLS.AnonymousMetrics = true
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

// addSchedule adds a RaftBackupSchedule that backs up demo to the named claim.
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

// addUpgrade adds an unfinalized upgrade to the status. Automatic finalization is enabled by default.
func (w *fakeKube) addUpgrade() *api.UpgradeStatus {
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
		w.cluster.Status.TLS.AnonymousMetrics = false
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
